//! Tests that secrets stay secret, and that changed credentials take effect.

use super::assert_fails;
use crate::closed::Machine;
use crate::harness::agent::Agent;
use crate::harness::consul::Response;
use crate::harness::http::Request;
use crate::harness::zookeeper::{Client, string};
use crate::harness::{Running, command, ports, run, text, wait_until};
use std::fs;
use std::process::Stdio;

const NO_AUTH: i32 = -102;

/// Sends a Consul request with a token.
fn consul(port: u16, token: &str, line: &str, body: &str) -> Response {
    let headers = &format!("host: localhost\r\nx-consul-token: {token}\r\n");
    let request = Request { headers, body, ..Request::new(line) };
    request.send(&format!("127.0.0.1:{port}")).and_then(Response::read).unwrap()
}

fn login_token(machine: &Machine, name: &str) -> String {
    let body = &format!(r#"{{"name":"{name}","password":"pw"}}"#);
    let request = Request { body, ..Request::new("POST /v3/auth/authenticate") };
    let response = request.send(&machine.url).and_then(Response::read).unwrap();
    response.json()["token"].as_str().unwrap().to_owned()
}

fn set_root_password(machine: &Machine, password: &str) {
    let socket = data_dir::admin_socket(&machine.home.join("data"));
    let mut program = command();
    program.arg(format!("--endpoints=unix://{}", text(&socket)));
    program.args(["auth", "user", "passwd", "root", "--interactive=false"]);
    program.stdin(Stdio::piped());
    let mut program = Running::start(program);
    program.tell(password);
    assert_eq!(program.wait(), Some(0));
}

fn log_in(port: u16, credentials: &str) -> Client {
    let mut client = Client::connect(port, 0, None);
    client.call(100, &[&[0; 4], &string("digest"), &string(credentials)]).unwrap();
    client
}

/// Returns an ACL that only admits the caller's own identities.
fn own_acl() -> Vec<u8> {
    [vec![0, 0, 0, 1, 0, 0, 0, 31], string("auth"), string("")].concat()
}

fn create_private(client: &mut Client, path: &str, data: &str) {
    client.call(1, &[&string(path), &string(data), &own_acl(), &[0; 4]]).unwrap();
}

#[test]
fn a_changed_password_file_takes_effect_unless_it_was_outdated() {
    let machine = Machine::new("defaults-password-file");
    let file = machine.home.join("password");
    let record =
        data_dir::admin_socket(&machine.home.join("data")).with_file_name("root-password.id");
    let start = |password: &str| {
        fs::write(&file, password).unwrap();
        machine.start_protected(&["--root-password-file", text(&file)])
    };
    let logs_in = |password: &str| {
        machine.as_stranger(&format!("--user=root:{password} get k")).code == Some(0)
    };
    let node = start("one");
    wait_until("the member has checked its file", || record.exists());
    drop(node);
    let node = start("two");
    wait_until("the new password is valid", || logs_in("two"));
    assert!(!logs_in("one"));

    set_root_password(&machine, "three");
    drop(node);
    for outdated in ["two", "four"] {
        let _node = start(outdated);
        wait_until("doctor reports the file", || {
            let report = machine.as_administrator("doctor");
            report.code != Some(0) && report.out.contains("passwd root")
        });
        assert!(logs_in("three") && !logs_in(outdated));
    }
}

#[test]
fn setting_the_same_password_keeps_tokens_and_a_new_one_makes_watches_log_in_again() {
    let machine = Machine::new("defaults-same-password");
    let _node = machine.start_protected(&[]);
    machine.enable_users();
    let headers = &format!("authorization: {}\r\n", login_token(&machine, "root"));
    let read = || {
        let request =
            Request { headers, body: r#"{"key":"YQ=="}"#, ..Request::new("POST /v3/kv/range") };
        request.send(&machine.url).and_then(Response::read).unwrap().status
    };
    let mut watch = command();
    watch.env("TRIMARAN_SOCKET", "off");
    watch.args(["--endpoints", &machine.url, "--user=root:pw", "watch", "ready", "--rev=1"]);
    let mut watch = Running::start(watch);
    watch.until("ready");
    set_root_password(&machine, "pw");
    assert_eq!(read(), 200);

    // The user is the same by the time that the client logs in again, but its token is not valid.
    machine.as_administrator("auth disable").ok();
    set_root_password(&machine, "other");
    set_root_password(&machine, "pw");
    machine.as_administrator("auth enable").ok();
    machine.as_administrator("put ready resumed").ok();
    assert_eq!(read(), 401);
    watch.until("resumed");
}

/// Enables authentication, with a user `shop` who may write the catalog, sessions and its own keys.
/// Returns the login tokens of `root` and `shop`.
fn enable_shop(machine: &Machine) -> [String; 2] {
    for line in ["ctl user add shop:pw", "ctl role add shop", "ctl user grant-role shop shop"] {
        machine.as_administrator(line).ok();
    }
    for prefix in ["key/shop/", "session/", "catalog/"] {
        let grant =
            format!("--keyspace=consul ctl role grant-permission shop readwrite {prefix} --prefix");
        machine.as_administrator(&grant).ok();
    }
    machine.enable_users();
    ["root", "shop"].map(|it| login_token(machine, it))
}

/// The agent would remove these services again, and with them the checks of `bank`'s session.
fn assert_cannot_reassign_checks(port: u16, root: &str, shop: &str) {
    let node = consul(port, root, "GET /v1/agent/self", "").json()["Config"]["NodeName"].clone();
    for rows in [
        r#""Service":{"Service":"ghost"},"Check":{"CheckID":"serfHealth","Name":"x","Status":"passing","ServiceID":"ghost"}"#,
        r#""Service":{"ID":"bank","Service":"renamed"}"#,
    ] {
        let body =
            format!(r#"{{"Node":{node},"Address":"127.0.0.1","SkipNodeUpdate":true,{rows}}}"#);
        assert_eq!(consul(port, shop, "PUT /v1/catalog/register", &body).status, 403, "{rows}");
    }
}

#[test]
fn a_user_cannot_borrow_the_permissions_of_an_agent() {
    let machine = Machine::new("defaults-agents");
    let [port] = ports();
    let _node =
        machine.start_protected(&[&format!("--listen-consul-urls=http://127.0.0.1:{port}")]);
    machine.as_administrator("keyspace create consul").ok();
    let [root, shop] = enable_shop(&machine);
    let management = consul(port, &root, "PUT /v1/acl/bootstrap", "").json();
    let mut agent = Agent::new("defaults-agents", &machine.url);
    let tokens = format!("acl {{ tokens {{ agent = {} }} }}", management["SecretID"]);
    agent.write("conf/acl.hcl", &tokens);
    agent.start();

    for port in [port, agent.http] {
        let status = |token: &str, path: &str, body: &str| {
            consul(port, token, &format!("PUT /v1/agent/{path}"), body).status
        };
        for (token, name) in [(&root, "bank"), (&shop, "shop")] {
            let check = r#"{"TTL":"1h","Status":"passing"}"#;
            let service = format!(r#"{{"Name":"{name}","Check":{check}}}"#);
            assert_eq!(status(token, "service/register", &service), 200);
            let session = format!(r#"{{"ServiceChecks":[{{"ID":"service:{name}"}}]}}"#);
            let id = consul(port, token, "PUT /v1/session/create", &session).json()["ID"].clone();
            let lock = format!("PUT /v1/kv/{name}/{port}?acquire={}", id.as_str().unwrap());
            assert_eq!(consul(port, token, &lock, "").json(), true);
        }
        let db = r#"{"Name":"db","Check":{"TTL":"1h","Status":"passing"}}"#;
        assert_eq!(status(&root, "service/register", db), 200);
        let alias =
            r#"{"Name":"mirror","ServiceID":"bank","AliasService":"db","Status":"passing"}"#;
        assert_eq!(status(&root, "check/register", alias), 200);
        assert_cannot_reassign_checks(port, &root, &shop);
        for (path, body) in [
            ("check/fail/service:bank", ""),
            ("check/update/service:bank", r#"{"Status":"critical"}"#),
            ("check/deregister/service:bank", ""),
            ("service/deregister/bank", ""),
            ("service/register?replace-existing-checks=true", r#"{"Name":"bank"}"#),
            ("check/register", r#"{"Name":"x","ID":"service:bank","TTL":"1s"}"#),
            (
                "check/register",
                r#"{"Name":"x","ServiceID":"bank","TTL":"1s","DeregisterCriticalServiceAfter":"1m"}"#,
            ),
            ("check/fail/service:db", ""),
            ("service/deregister/db", ""),
            ("service/maintenance/db?enable=true", ""),
            ("maintenance?enable=true", ""),
            ("leave", ""),
            ("token/default", r#"{"Token":"x"}"#),
        ] {
            assert_eq!(status(&shop, path, body), 403, "{path} {body}");
        }
        let is_held = |name| {
            let pairs = consul(port, &root, &format!("GET /v1/kv/{name}/{port}"), "").json();
            pairs[0]["Session"].is_string()
        };
        assert_eq!(status(&shop, "check/pass/service:bank", ""), 200);
        assert_eq!(status(&shop, "check/fail/service:shop", ""), 200);
        wait_until("the user's own session has ended", || !is_held("shop"));
        assert!(is_held("bank"));
        assert_eq!(status(&root, "reload", ""), 200);
        assert_eq!(status(&root, "service/deregister/bank", ""), 200);
        wait_until("root has ended its session", || !is_held("bank"));
    }
}

#[test]
fn an_agent_with_a_users_token_can_restart_without_ending_the_sessions_of_others() {
    let machine = Machine::new("defaults-agent-restart");
    let [port] = ports();
    let _node =
        machine.start_protected(&[&format!("--listen-consul-urls=http://127.0.0.1:{port}")]);
    machine.as_administrator("keyspace create consul").ok();
    let [root, shop] = enable_shop(&machine);
    let mut agent = Agent::new("defaults-agent-restart", &machine.url);
    agent.write("token", &shop);
    agent.add_flags(&["--token-file", text(&agent.path("token"))]);
    agent.start();
    let http = agent.http;
    let create = || consul(http, &root, "PUT /v1/session/create", "").json()["ID"].clone();
    let lock = format!("PUT /v1/kv/bank/leader?acquire={}", create().as_str().unwrap());
    assert_eq!(consul(port, &root, &lock, "").json(), true);
    agent.stop(rustix::process::Signal::KILL);
    agent.start();
    // A session can only be created once the servers have accepted the agent.
    assert!(create().is_string());
    assert!(consul(port, &root, "GET /v1/kv/bank/leader", "").json()[0]["Session"].is_string());
}

#[test]
fn a_user_cannot_end_a_session_whose_keys_it_cannot_write() {
    let machine = Machine::new("defaults-sessions");
    let [port] = ports();
    let listen = format!("--listen-consul-urls=http://127.0.0.1:{port}");
    let _node = machine.start_protected(&[&listen, "--open"]);
    consul(
        port,
        "",
        "PUT /v1/catalog/register",
        r#"{"Node":"host","Address":"127.0.0.1","Check":{"CheckID":"up","Name":"up","Status":"passing"}}"#,
    );
    let [root, shop] = enable_shop(&machine);
    let lock = |token: &str, key: &str| {
        let session = r#"{"Node":"host","Checks":["up"],"NodeChecks":["up"],"Behavior":"delete"}"#;
        let id = consul(port, token, "PUT /v1/session/create", session).json()["ID"]
            .as_str()
            .unwrap()
            .to_owned();
        assert_eq!(consul(port, token, &format!("PUT /v1/kv/{key}?acquire={id}"), "").json(), true);
        format!("PUT /v1/session/destroy/{id}")
    };
    let (foreign, own) = (lock(&root, "bank/leader"), lock(&shop, "shop/leader"));
    assert_eq!(consul(port, &shop, &own, "").status, 200);
    let attach = foreign.replace("session/destroy/", "kv/shop/x?acquire=");
    assert_eq!(consul(port, &shop, &attach, "").status, 403);
    for (line, body) in [
        (foreign.as_str(), ""),
        ("PUT /v1/catalog/deregister", r#"{"Node":"host"}"#),
        ("PUT /v1/catalog/deregister", r#"{"Node":"host","CheckID":"up"}"#),
        (
            "PUT /v1/catalog/register",
            r#"{"Node":"host","Address":"127.0.0.1","Check":{"CheckID":"up","Name":"up","Status":"critical"}}"#,
        ),
    ] {
        assert_eq!(consul(port, &shop, line, body).status, 403, "{line} {body}");
    }
    assert_eq!(consul(port, &root, "GET /v1/kv/bank/leader", "").status, 200);
    assert_eq!(consul(port, &root, &foreign, "").status, 200);
}

#[test]
fn a_token_secret_that_is_used_as_an_id_is_not_logged() {
    let machine = Machine::new("defaults-audit");
    let [port] = ports();
    let audit = machine.home.join("audit");
    let listen = format!("--listen-consul-urls=http://127.0.0.1:{port}");
    let _node = machine.start_protected(&[&listen, "--open", "--audit-log", text(&audit)]);
    let field = |token: &serde_json::Value, name: &str| token[name].as_str().unwrap().to_owned();
    let root = field(&consul(port, "", "PUT /v1/acl/bootstrap", "").json(), "SecretID");
    let token = consul(port, &root, "PUT /v1/acl/token", "{}").json();
    let (secret, accessor) = (field(&token, "SecretID"), field(&token, "AccessorID"));
    for (method, suffix) in [("DELETE", ""), ("PUT", ""), ("PUT", "/clone")] {
        let response =
            consul(port, &root, &format!("{method} /v1/acl/token/{secret}{suffix}"), "{}");
        assert_ne!(response.status, 200);
    }
    consul(port, &root, &format!("GET /v1/acl/token/{secret}"), "");
    assert_eq!(consul(port, &root, &format!("DELETE /v1/acl/token/{accessor}"), "").status, 200);
    let lines = || fs::read_to_string(&audit).unwrap();
    wait_until("the deletion is logged", || {
        lines().lines().any(|it| it.contains("Delete") && it.contains(&accessor))
    });
    assert!(!lines().contains(&secret));
}

#[test]
fn the_password_of_a_cluster_user_never_appears_in_an_acl() {
    let machine = Machine::new("defaults-digest");
    let [port] = ports();
    let _node =
        machine.start_protected(&[&format!("--listen-zookeeper-urls=tcp://127.0.0.1:{port}")]);
    create_private(&mut log_in(port, "root:pw"), "/earlier", "");
    machine.enable_users();
    let mut root = log_in(port, "root:pw");
    create_private(&mut root, "/shared", "1");
    let acl = root.call(6, &[&string("/shared")]).unwrap();
    assert!(!String::from_utf8_lossy(&acl).contains("digest"), "{acl:?}");
    let mut again = log_in(port, "root:pw");
    assert_eq!(again.text("/shared"), Ok("1".into()));
    assert_eq!(again.text("/earlier"), Ok(String::new()));
}

#[test]
fn the_digest_of_a_cluster_user_is_only_stored_if_an_acl_lists_it() {
    // The SHA-1 of `root:pw`.
    const DIGEST: &str = "root:qScoE+LkbrbWBh/au3OD5Aq2Yx0=";
    let machine = Machine::new("defaults-digest-log");
    let [port] = ports();
    let _node =
        machine.start_protected(&[&format!("--listen-zookeeper-urls=tcp://127.0.0.1:{port}")]);
    Client::connect(port, 0, None).create("/first", "", 0).unwrap();
    machine.enable_users();
    let is_stored = || {
        let mut search = std::process::Command::new("grep");
        search.args(["-rqF", "-D", "skip", DIGEST]).arg(machine.home.join("data"));
        search.status().unwrap().success()
    };
    let mut root = log_in(port, "root:pw");
    create_private(&mut root, "/own", "");
    assert!(!is_stored());
    let mut create = |path: &str, id: &str| {
        let acl = [vec![0, 0, 0, 1, 0, 0, 0, 31], string("digest"), string(id)].concat();
        root.call(1, &[&string(path), &string(""), &acl, &[0; 4]]).unwrap();
        log_in(port, "root:pw").create(&format!("{path}/child"), "", 0).map(drop)
    };
    assert_eq!(create("/other", "root:AAAAAAAAAAAAAAAAAAAAAAAAAAA="), Err(NO_AUTH));
    assert_eq!(create("/listed", DIGEST), Ok(()));
    assert!(is_stored());
}

#[test]
fn a_password_stays_out_of_acls_before_authentication_is_enabled() {
    let machine = Machine::new("defaults-digest-staged");
    let [port] = ports();
    let _node =
        machine.start_protected(&[&format!("--listen-zookeeper-urls=tcp://127.0.0.1:{port}")]);
    machine.as_administrator("auth user add shop:pw").ok();
    for (path, credentials, has_digest) in [("/own", "shop:pw", false), ("/other", "shop:x", true)]
    {
        create_private(&mut log_in(port, credentials), path, "1");
        let acl = log_in(port, credentials).call(6, &[&string(path)]).unwrap();
        assert_eq!(String::from_utf8_lossy(&acl).contains("digest"), has_digest, "{acl:?}");
    }
    assert_eq!(log_in(port, "shop:x").text("/own"), Err(NO_AUTH));
}

#[test]
fn under_a_protected_root_only_an_early_quota_of_its_administrator_binds_the_owner() {
    let machine = Machine::new("defaults-zookeeper-root");
    let [port] = ports();
    let _node =
        machine.start_protected(&[&format!("--listen-zookeeper-urls=tcp://127.0.0.1:{port}")]);
    let limits = |name| format!("/zookeeper/quota/{name}/zookeeper_limits");
    for name in ["stranger", "operator"] {
        let mut client = log_in(port, &format!("{name}:x"));
        create_private(&mut client, &format!("/zookeeper/quota/{name}"), "");
        create_private(&mut client, &limits(name), "count=-1,bytes=-1=;countHardLimit=1");
    }
    let mut owner = log_in(port, "owner:y");
    for path in ["/stranger", "/operator"] {
        create_private(&mut owner, path, "");
    }
    let any_version = (-1_i32).to_be_bytes();
    log_in(port, "operator:x").call(7, &[&string("/"), &own_acl(), &any_version]).unwrap();
    let mut lift = |name| owner.call(2, &[&string(limits(name)), &any_version]).map(drop);
    assert_eq!([lift("stranger"), lift("operator")], [Ok(()), Err(NO_AUTH)]);
}

#[test]
fn the_owner_of_a_subtree_can_only_lift_a_quota_that_predates_it() {
    let machine = Machine::new("defaults-zookeeper-quota");
    let [port] = ports();
    let _node =
        machine.start_protected(&[&format!("--listen-zookeeper-urls=tcp://127.0.0.1:{port}")]);
    let (mut stranger, mut owner) = (log_in(port, "stranger:x"), log_in(port, "owner:y"));
    owner.create("/older", "", 0).unwrap();
    for name in ["kafka", "older"] {
        create_private(&mut stranger, &format!("/zookeeper/quota/{name}"), "");
        let limits = format!("/zookeeper/quota/{name}/zookeeper_limits");
        create_private(&mut stranger, &limits, "count=-1,bytes=-1=;countHardLimit=1");
    }
    stranger.call(7, &[&string("/zookeeper/quota"), &own_acl(), &(-1_i32).to_be_bytes()]).unwrap();
    create_private(&mut owner, "/kafka", "");
    assert!(owner.create("/kafka/topics", "", 0).is_err());
    let lift = |client: &mut Client, name: &str| {
        let limits = string(format!("/zookeeper/quota/{name}/zookeeper_limits"));
        client.call(2, &[&limits, &(-1_i32).to_be_bytes()]).map(drop)
    };
    assert_eq!(lift(&mut log_in(port, "other:z"), "kafka"), Err(NO_AUTH));
    assert_eq!(lift(&mut owner, "older"), Err(NO_AUTH));
    assert_eq!(lift(&mut owner, "kafka"), Ok(()));
    owner.create("/kafka/topics", "", 0).unwrap();
}

#[test]
fn node_metadata_is_only_shown_to_callers_who_may_read_it() {
    let machine = Machine::new("defaults-meta");
    let [port] = ports();
    fs::create_dir(machine.home.join("consul.d")).unwrap();
    fs::write(machine.home.join("consul.d/meta.hcl"), "node_meta { rack = \"r7\" }").unwrap();
    let listen = format!("--listen-consul-urls=http://127.0.0.1:{port}");
    let config = format!("--consul-config-dir={}", text(&machine.home.join("consul.d")));
    let flags = [&listen, "--consul-acl-default-policy=deny", &config];
    let _node = machine.start_protected(&flags);
    let token = consul(port, "", "PUT /v1/acl/bootstrap", "").json()["SecretID"].clone();
    let own = |token| consul(port, token, "GET /v1/agent/self", "").json();
    assert_eq!(own(token.as_str().unwrap())["Meta"]["rack"], "r7");
    assert!(own("")["Config"]["NodeName"].is_string() && own("")["Meta"]["rack"].is_null());
}

#[test]
fn status_and_doctor_report_a_member_that_has_not_loaded_the_revocation_list() {
    let [first, second] = ["a", "b"].map(|it| Machine::new(&format!("defaults-crl-{it}")));
    let certs = |line: &str| {
        let words =
            ["certs"].into_iter().chain(line.split(' ')).chain(["--dir", text(&first.home)]);
        run(&Vec::from_iter(words)).ok();
    };
    for line in ["init", "node a 127.0.0.1", "node b 127.0.0.1", "client app"] {
        certs(line);
    }
    let copy = |file: &str| fs::copy(first.home.join(file), second.home.join(file)).unwrap();
    for file in ["ca.crt", "crl.pem", "b.crt", "b.key"] {
        copy(file);
    }
    let peer_url = |it: &Machine| format!("https://127.0.0.1:{}", it.peer_port);
    let members = format!("--initial-cluster=a={},b={}", peer_url(&first), peer_url(&second));
    let _nodes = [("a", &first), ("b", &second)].map(|(name, it)| {
        let urls = it.url.replace("http:", "https:");
        let flags = ["--name", name, "--certs-dir", text(&it.home), "--listen-client-urls", &urls];
        it.spawn(&[&flags[..], &["--listen-peer-urls", &peer_url(it), &members]].concat())
    });
    let ask = |line: &str| {
        let endpoint = first.url.replace("http:", "https:");
        first.as_stranger(&format!(
            "--endpoints={endpoint} --cacert=ca.crt --cert=a.crt --key=a.key {line}"
        ))
    };
    wait_until("the cluster is healthy", || ask("status").out.contains("healthy"));
    certs("revoke app");
    wait_until("status reports it", || ask("status").out.contains("b may accept revoked client"));
    let report = ask("doctor");
    assert!(report.code != Some(0) && report.out.contains("b may accept revoked"), "{report:?}");
    copy("crl.pem");
    wait_until("the lists agree", || !ask("status").out.contains("revoked"));
    assert_fails(ask("--cert=app.crt --key=app.key get k"), "revoked");
}
