//! Tests the Cluster and Maintenance services with the `etcd-client` crate.

use etcd_client::{AlarmAction, AlarmType, Client};
use interop::{Cluster, wait_until};

#[tokio::test]
async fn member_list_status_hash_and_alarms_work_with_etcd_client() {
    let cluster = Cluster::up("upkeep", 3);
    let endpoints = cluster.endpoints();
    let mut client = Client::connect(&endpoints, None).await.expect("connect");
    // Wait for every member to publish its client URL.
    wait_until("all members have a client URL", async || {
        let members = client.clone().member_list().await;
        let has_client_url = |one: &etcd_client::Member| one.client_urls().len() == 1;
        members.is_ok_and(|all| all.members().iter().filter(|one| has_client_url(one)).count() == 3)
    })
    .await;
    let members = client.member_list().await.expect("list");
    let mut names: Vec<&str> = members.members().iter().map(|member| member.name()).collect();
    names.sort_unstable();
    assert_eq!(names, ["n1", "n2", "n3"]);
    assert!(members.members().iter().all(|member| !member.is_learner() && member.id() != 0));
    client.put("k", "v", None).await.expect("put");

    let mut leaders = Vec::new();
    let mut hashes = Vec::new();
    for endpoint in &endpoints {
        let mut one = Client::connect([endpoint], None).await.expect("connect");
        let status = one.status().await.expect("status");
        assert!(status.version().starts_with("3.") && status.db_size() > 0);
        assert!(status.raft_index() > 0 && status.raft_term() > 0 && status.errors().is_empty());
        leaders.push(status.leader());
        // A linearizable read ensures that this member has applied the put.
        assert_eq!(one.get("k", None).await.expect("get").count(), 1);
        let hash = one.hash_kv(0).await.expect("hash");
        hashes.push((hash.hash(), hash.hash_revision(), hash.compact_version()));
        let alarms = one.alarm(AlarmAction::Get, AlarmType::None, None).await.expect("alarms");
        assert!(alarms.alarms().is_empty());
        one.defragment().await.expect("defragment");
    }
    assert!(leaders.iter().all(|leader| *leader != 0 && Some(leader) == leaders.first()));
    assert!(hashes.iter().all(|hash| Some(hash) == hashes.first()), "{hashes:?}");

    let raised = client.alarm(AlarmAction::Activate, AlarmType::Nospace, None).await;
    assert_eq!(raised.expect("activate alarm").alarms().len(), 1);
    let rejected = client.put("k", "w", None).await.expect_err("put should fail during an alarm");
    assert!(rejected.to_string().contains("database space exceeded"), "{rejected}");
    let all = client.alarm(AlarmAction::Get, AlarmType::None, None).await.expect("alarms");
    let alarm = all.alarms().first().expect("alarm should be active");
    assert_eq!(alarm.alarm(), AlarmType::Nospace);
    let mut options = etcd_client::AlarmOptions::new();
    options.with_member(alarm.member_id());
    let off = client.alarm(AlarmAction::Deactivate, AlarmType::Nospace, Some(options)).await;
    assert_eq!(off.expect("deactivate alarm").alarms().len(), 1);
    client.put("k", "w", None).await.expect("put");
}
