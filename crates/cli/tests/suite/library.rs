//! Tests the client library against real clusters.

use crate::harness::{Cluster, TIMEOUT};
use crate::scenes::{self, block_on, connect};
use client::own::CreateKeyspaceRequest;
use client::wire::AuthUserAddRequest;
use client::{Client, Error, Level, Policy};

#[test]
#[ignore = "needs the built examples"]
fn client_examples_work() {
    let cluster = Cluster::up("library-examples", 3);
    scenes::examples(&cluster.endpoints().join(","));
}

#[test]
fn client_calls_work_and_lock_and_watch_survive_a_failover() {
    let cluster = Cluster::up("library", 3);
    let endpoints = cluster.endpoints().join(",");
    scenes::calls(&endpoints);
    let leader = cluster.leader();
    block_on(async {
        // List the leader first, so that the watch is opened on it.
        let client = connect(&format!("{},{endpoints}", leader.endpoint));
        let lock = client.lock("failover").ttl(TIMEOUT).await?;
        let mut watch = client.watch("f").await?;
        client.put("f", "before").await?;
        cluster.dev(&["kill", &leader.name]).ok();
        assert!(client.put("f", "after").when(lock.held()).await?.succeeded);
        assert_eq!(watch.next().await?.entry().value, "before");
        assert_eq!(watch.next().await?.entry().value, "after");
        lock.release().await
    });
}

#[test]
fn the_builder_sets_tls_user_keyspace_and_consistency() {
    let cluster = Cluster::up_with("library-secure", 1, &["--secure"]);
    let file = |name| cluster.dir.join("certs").join(name);
    let builder = Client::builder(cluster.endpoints()).timeout(TIMEOUT).ca_file(file("ca.crt"));
    let builder = builder.certificate(file("root.crt"), file("root.key"));
    let missing = builder.clone().ca_file("nowhere.crt").build().expect_err("CA file is missing");
    assert!(matches!(&missing, Error::BadSetting { text } if text.contains("nowhere.crt")));
    block_on(async {
        let root = builder.clone().build()?;
        let name = "ann".to_owned();
        let password = "secret".to_owned();
        root.send(AuthUserAddRequest { name, password, ..Default::default() }).await?;
        let ann = builder.clone().user("ann", "secret");
        assert!(!format!("{ann:?}").contains("secret"));
        assert!(ann.build()?.get("k").await.expect_err("user has no role").is_denied());
        let wrong = builder.clone().user("ann", "guess").build()?.get("k").await;
        assert!(matches!(wrong, Err(Error::Login { .. })), "{wrong:?}");

        let shop = CreateKeyspaceRequest { name: "shop".into(), shards: 1, ..Default::default() };
        root.send(shop).await?;
        let shop = builder.keyspace("shop").consistency(Level::Session).policy(Policy::Random);
        let shop = shop.build()?;
        shop.put("k", "v").await?;
        assert_eq!(root.get("k").await?.value(), None);
        let found = shop.get("k").await?;
        assert_eq!((found.value_text(), found.served.level), (Some("v".into()), Level::Session));
        let served = shop.txn().then(shop.get("k")).await?.served;
        assert_eq!(served.map(|it| it.level), Some(Level::Linearizable));

        // An invalid token only affects the session that resumes it.
        let guest = root.new_session();
        guest.resume_session(shop.session_token().expect("session token"));
        let foreign = guest.get("k").consistency(Level::Session).await;
        assert!(matches!(foreign, Err(Error::Rejected { .. })), "{foreign:?}");
        root.get("k").consistency(Level::Session).await.map(drop)
    });
}
