//! Tests monitoring of the ZooKeeper keyspace: four-letter words, metrics, readiness and the
//! dashboard.

use super::{Client, get, int, string};
use crate::world::http1::send;
use crate::world::{LONG, World};
use base64::prelude::{BASE64_STANDARD, Engine};
use config::ZOOKEEPER_WORDS;
use proto::client::AuthClient;
use proto::etcdserverpb as wire;
use serde_json::{Value, json};
use server::{Listeners, Server};
use std::net::SocketAddr;
use std::time::{Duration, Instant};

const WORLD: [&str; 2] = ["world", "anyone"];
const DIGEST: [&str; 2] = ["digest", "kafka:aGFzaA=="];
const EPHEMERAL: i32 = 1;

/// Restarts the nodes with the dashboard and all four-letter words enabled. Returns their ZooKeeper
/// client ports.
fn listen(world: &mut World) -> Vec<SocketAddr> {
    let restart = |node: &mut crate::world::Node| {
        node.kill();
        let config = &mut node.config;
        config.zookeeper.listen = vec![SocketAddr::from(([127, 0, 0, 1], 0)).into()];
        config.access.is_open = true;
        config.zookeeper.settings.words = ZOOKEEPER_WORDS.map(String::from).into();
        // These clients send no pings.
        config.zookeeper.settings.session_timeout_min = 10 * LONG;
        config.zookeeper.settings.session_timeout_max = 10 * LONG;
        config.dashboard = Some(Default::default());
        config.has_gateway = true;
        config.password_cost = 4;
        let listeners = Listeners::bind(config).unwrap();
        let address = listeners.zookeeper_addresses()[0].address.tcp().unwrap();
        node.server = Some(Server::start_on(config, listeners).unwrap());
        address
    };
    let ports = world.nodes.iter_mut().map(restart).collect();
    world.put(0, "ready", "");
    ports
}

fn create(client: &mut Client, path: &str, [scheme, id]: [&str; 2], flags: i32) {
    let [path, data, scheme, id] = [path, "data", scheme, id].map(|it| string(it.as_bytes()));
    assert_eq!(
        client.error_of(1, &[path, data, int(1), int(31), scheme, id, int(flags)].concat()),
        0
    );
}

fn word(address: SocketAddr, word: &str) -> String {
    Client::open(address, word.as_bytes()).rest()
}

fn until(what: &str, holds: impl Fn() -> bool) {
    let begun = Instant::now();
    while !holds() {
        assert!(begun.elapsed() < LONG, "{what}");
        std::thread::sleep(Duration::from_millis(20));
    }
}

/// Fetches a dashboard view, and returns its status and JSON.
fn view(world: &World, target: &str, token: &str) -> (u16, Value) {
    let login =
        if token.is_empty() { String::new() } else { format!("authorization: {token}\r\n") };
    let address = world.nodes[0].config.listen_client[0].address.tcp().unwrap();
    let line = format!("GET /ui/api/view/zookeeper/{target}");
    let response = send(address, &line, &format!("trimaran-dashboard: 1\r\n{login}"), "").respond();
    (response.status, serde_json::from_str(&response.body).unwrap())
}

fn at(route: &str, path: &str) -> String {
    format!("{route}?path={}", BASE64_STANDARD.encode(path))
}

/// Enables authentication. Returns tokens for root, for a user who may read all paths, and for a
/// user without roles.
fn enable_users(world: &World) -> [String; 3] {
    let mut auth = AuthClient::new(world.channel(0));
    world.run(async {
        for name in ["root", "reader", "nobody"].map(String::from) {
            let user = wire::AuthUserAddRequest {
                name: name.clone(),
                password: "pw".into(),
                ..Default::default()
            };
            auth.user_add(user).await.unwrap();
            auth.role_add(wire::AuthRoleAddRequest { name: name.clone() }).await.unwrap();
            auth.user_grant_role(wire::AuthUserGrantRoleRequest { user: name.clone(), role: name })
                .await
                .unwrap();
        }
        let perm = proto::authpb::Permission {
            key: "/".into(),
            range_end: "0".into(),
            ..Default::default()
        };
        let mut grant = tonic::Request::new(wire::AuthRoleGrantPermissionRequest {
            name: "reader".into(),
            perm: Some(perm),
        });
        grant.metadata_mut().insert(proto::metadata::KEYSPACE, "zookeeper".parse().unwrap());
        auth.role_grant_permission(grant).await.unwrap();
        auth.auth_enable(wire::AuthEnableRequest {}).await.unwrap();
    });
    ["root", "reader", "nobody"].map(|name| {
        let login = wire::AuthenticateRequest { name: name.into(), password: "pw".into() };
        world.run(auth.authenticate(login)).unwrap().into_inner().token
    })
}

#[test]
fn four_letter_words_and_metrics_describe_clients_until_auth_is_enabled() {
    let mut world = World::new("zookeeper-words", 1);
    assert!(!world.get_page("/metrics").1.contains("num_alive_connections"));
    assert!(!world.get_page("/readyz?verbose").1.contains("zookeeper"));
    let port = listen(&mut world)[0];
    let metrics = world.get_page("/metrics").1;
    assert!(metrics.contains("\nnum_alive_connections 0.0\n") && !metrics.contains("znode_count"));
    let mut first = Client::connect(port);
    let mut second = Client::connect(port);
    create(&mut first, "/lock", WORLD, EPHEMERAL);
    assert_eq!(first.error_of(4, &get("/lock", true)), 0);
    for path in ["/", "/lock"] {
        assert_eq!(second.error_of(4, &get(path, true)), 0);
    }

    let cons = word(port, "cons");
    let ids: Vec<_> = cons.split("sid=").skip(1).map(|it| it.split(',').next().unwrap()).collect();
    let [one, two] = ids[..] else { panic!("{cons}") };
    let from = first.0.local_addr().unwrap();
    assert!(cons.starts_with(&format!(" /{from}[1](queued=0,recved=3,sent=3,sid={one},lop=GETD,")));
    assert!(word(port, "dump").ends_with(&format!("Ephemerals (1):\n{one}:\n\t/lock\n")));
    assert_eq!(word(port, "wchs"), "2 connections watching 2 paths\nTotal watches:3\n");
    assert_eq!(word(port, "wchp"), format!("/\n\t{two}\n/lock\n\t{one}\n\t{two}\n\n"));
    assert_eq!(word(port, "wchc"), format!("{one}\n\t/lock\n{two}\n\t/\n\t/lock\n\n"));
    assert!(word(port, "stat").contains(&from.to_string()));
    assert!(!word(port, "dirs").ends_with("logdir_size: 0\n"));

    let mntr = word(port, "mntr");
    let metrics = world.get_page("/metrics").1;
    let counts = [
        ("znode_count", 5),
        ("ephemerals_count", 1),
        ("watch_count", 3),
        ("global_sessions", 2),
        ("packets_received", 6),
    ];
    for (name, count) in counts {
        assert!(mntr.contains(&format!("\nzk_{name}\t{count}\n")), "{name} in {mntr}");
        assert!(metrics.contains(&format!("\n{name} {count}.0\n")), "{name}");
    }
    assert!(!mntr.contains("zk_avg_latency\t0.000"), "{mntr}");
    drop(second);
    until("the watches end", || word(port, "wchs").starts_with("1 connections watching 1 paths"));
    assert_eq!(word(port, "crst"), "Connection stats reset.\n");
    assert!(
        word(port, "stat").contains("recved=0,sent=0)") && word(port, "srvr").contains("Sent: 6\n")
    );
    assert_eq!(word(port, "srst"), "Server stats reset.\n");
    assert!(word(port, "srvr").contains("Latency min/avg/max: 0/0.000/0\nReceived: 0\n"));

    enable_users(&world);
    let _client = Client::connect(port);
    for restricted in ["cons", "crst", "dump", "srst", "wchc", "wchp"] {
        assert!(word(port, restricted).ends_with("a user with the root role.\n"), "{restricted}");
    }
    let stat = word(port, "stat");
    assert!(stat.contains("Mode: standalone") && !stat.contains("127.0.0.1"), "{stat}");
}

#[test]
fn readiness_needs_a_quorum_of_the_keyspace_once_it_exists() {
    let mut world = World::new("zookeeper-ready", 3);
    let ports = listen(&mut world);
    until("it is ready", || world.get_page("/readyz?verbose").1.ends_with("[+]zookeeper ok\nok\n"));
    assert!(!world.get_page("/metrics").1.contains("znode_count"), "a probe has created it");
    until("a leader has both followers", || {
        ports.iter().any(|it| {
            word(*it, "mntr")
                .ends_with("zk_quorum_size\t3\nzk_learners\t2\nzk_synced_followers\t2\n")
        })
    });
    until("it is ready", || world.get_page("/readyz/zookeeper").1 == "ok\n");
    world.nodes[1..].iter_mut().for_each(|node| node.kill());
    until("it is not ready", || {
        world.get_page("/readyz/zookeeper").1.starts_with("[-]zookeeper failed")
    });
}

#[test]
fn dashboard_shows_world_readable_znodes_to_users_and_all_to_root() {
    let mut world = World::new("zookeeper-dashboard", 1);
    let mut client = Client::connect(listen(&mut world)[0]);
    create(&mut client, "/app", WORLD, 0);
    create(&mut client, "/app/open", WORLD, EPHEMERAL);
    create(&mut client, "/app/secret", DIGEST, EPHEMERAL);
    (0..100).for_each(|number| create(&mut client, &format!("/app/z{number:02}"), WORLD, 0));
    let encoded = |text: &str| json!(BASE64_STANDARD.encode(text));

    let page = view(&world, &at("children", "/app"), "").1;
    assert_eq!((&page["total"], &page["next"]), (&json!(102), &encoded("z98")));
    assert_eq!(page["children"][1], json!({ "name": encoded("secret"), "stat": null }));
    let rest = format!("{}&from={}", at("children", "/app"), page["next"].as_str().unwrap());
    let rest = view(&world, &rest, "").1;
    assert_eq!((rest["children"].as_array().unwrap().len(), &rest["next"]), (2, &Value::Null));
    assert_eq!(view(&world, &at("children", "/"), "").1["children"][0]["name"], encoded("app"));
    assert_eq!(view(&world, &at("znode", "/none"), ""), (200, Value::Null));
    assert_eq!(view(&world, "znode?path=%", "").0, 400);
    let listed = &view(&world, "sessions", "").1["sessions"][0];
    assert_eq!((&listed["ephemerals"], &listed["timeout_ms"]), (&json!(2), &json!(600_000)));
    let session = format!("session?id={}", listed["id"].as_str().unwrap());
    let secret = at("znode", "/app/secret");
    let sees_only_the_open_znode = |token: &str| {
        assert_eq!(view(&world, &at("znode", "/app/open"), token).1["data"], encoded("data"));
        assert_eq!(view(&world, &secret, token).0, 403);
        assert_eq!(view(&world, &session, token).1["paths"], json!([encoded("/app/open")]));
    };
    sees_only_the_open_znode("");

    let [root, reader, nobody] = enable_users(&world);
    sees_only_the_open_znode(&reader);
    for target in [&at("znode", "/app/open"), &at("children", "/app"), &session, "sessions"] {
        assert_eq!([view(&world, target, "").0, view(&world, target, &nobody).0], [401, 403]);
    }
    let znode = view(&world, &secret, &root).1;
    assert_eq!(znode["data"], encoded("data"));
    assert_eq!(znode["acl"], json!([{ "scheme": "digest", "id": "kafka", "permissions": 31 }]));
    assert_eq!(view(&world, &session, &root).1["paths"][1], encoded("/app/secret"));
}
