//! Tests the limits on the cost, response size and retained state of a Consul API request.

use super::{Site, text_of};
use api::consul::Call;
use base::KeyspaceId;
use consul::{Action, Check, Data, Health, Op, Read, Rejection, Response, Service, Target, Verb};
use model::Envelope;
use model::contract::{DataModel, Response as _};
use model::machine::entry;
use model::machine::snapshot::Frozen;
use serde_json::json;

fn txn(ops: impl IntoIterator<Item = Op>) -> consul::Command {
    Action::Txn { ops: ops.into_iter().collect(), wants_rows: false }.into()
}

fn set_check(id: usize, service_id: &str, status: Health) -> Op {
    let check = Check {
        node: "n".into(),
        id: id.to_string(),
        service_id: service_id.into(),
        status,
        notes: "x".repeat(4096),
        output: "x".repeat(4096),
        ..Check::default()
    };
    Op::new(Verb::Set, Target::Check(check.into()))
}

fn set_instance(id: usize, name: &str) -> Op {
    let service =
        Service { node: "n".into(), id: id.to_string(), name: name.into(), ..Service::default() };
    Op::new(Verb::Set, Target::Service(service.into()))
}

fn pair(verb: Verb, key: String, value: Vec<u8>) -> Op {
    Op::new(verb, Target::Pair { key, value: value.into(), flags: 0, session: None })
}

/// Returns a site with one node that has 128 checks of 8 KiB each, and `instances` instances of the
/// service `web`.
fn crowded_node(instances: usize) -> Site {
    let mut site = Site::new();
    site.put("catalog/register", r#"{"Node":"n","Address":"n"}"#);
    assert!(site.apply(&txn((0..128).map(|it| set_check(it, "", Health::Passing)))).is_ok());
    for id in 0..instances {
        assert!(site.apply(&txn([set_instance(id, "web")])).is_ok());
    }
    site
}

/// Returns the response that a replica would encode for a member without a replica.
fn forwarded(site: &Site, path: &str) -> Response {
    let Ok(Call::Read { query, .. }) = site.route("GET", path, "") else { panic!("{path}") };
    site.machine.query(&query)
}

/// Regression test: the state machine's response included all of a node's checks for each instance,
/// which took 2 GB.
#[test]
fn a_list_of_instances_has_only_the_checks_that_it_shows() {
    let mut site = crowded_node(2000);
    for path in ["catalog/service/web", "health/checks/web"] {
        assert!(forwarded(&site, path).bytes() < 2 << 20, "{path}");
    }
    assert_eq!(site.get("catalog/service/web").as_array().unwrap().len(), 2000);
    assert_eq!(site.get("health/checks/web"), json!([]));
    assert!(forwarded(&site, "health/service/web").bytes() < 1 << 10);
    assert_eq!(site.call("GET", "health/service/web", "").status, 413);
}

#[test]
fn dns_gets_the_worst_check_of_each_instance() {
    let mut site = crowded_node(2000);
    site.apply(&txn([set_check(7, "", Health::Warning), set_check(200, "0", Health::Critical)]));
    let response =
        site.machine.query(&Read::InstancesUnless("web".into(), Default::default()).into());
    let count = |status| response.instances().filter(|it| it.status() == status).count();
    assert_eq!([Health::Warning, Health::Critical].map(count), [1999, 1]);
    assert!(response.rows.len() <= 4 * 2000);
}

#[test]
fn keys_are_listed_regardless_of_the_size_of_their_values() {
    let mut site = Site::new();
    for number in 0..130 {
        site.apply(&txn([pair(Verb::Set, number.to_string(), vec![0; 512 << 10])]));
    }
    assert!(forwarded(&site, "kv/?keys").bytes() < 1 << 20);
    assert_eq!(site.get("kv/?keys").as_array().unwrap().len(), 130);
    assert_eq!(forwarded(&site, "kv/?recurse").rejection(), Some(&Rejection::TooLarge));
}

/// Regression test: a control character takes six bytes in JSON. Only arrays had a size limit, and
/// it was only checked between items.
#[test]
#[ignore = "long"]
fn json_is_bounded_where_it_is_larger_than_the_rows() {
    let mut site = Site::with_hosts(1);
    let meta: serde_json::Value = (0..64).map(|it| (it.to_string(), "\u{1}".repeat(512))).collect();
    for id in 0..400 {
        site.register(&json!({ "ID": id.to_string(), "Name": "a", "Meta": meta }));
    }
    for path in [
        "agent/services",
        "agent/health/service/name/a",
        "catalog/node/h1",
        "catalog/node-services/h1",
    ] {
        assert_eq!(site.call("GET", path, "").status, 413, "{path}");
    }
}

/// Regression test: each of the 128 operations visited every instance twice.
#[test]
fn many_changes_to_a_node_visit_its_instances_once() {
    let mut site = crowded_node(2000);
    let status = |it: usize| [Health::Warning, Health::Passing][it % 2];
    assert!(site.apply(&txn((0..128).map(|it| set_check(0, "", status(it))))).is_ok());
    assert!(site.machine.last_work() < 8 << 20, "{}", site.machine.last_work());
    assert_eq!(forwarded(&site, "catalog/service/web").index, site.machine.revision());
}

/// Renaming a service rewrites all its checks.
#[test]
fn a_transaction_over_the_work_limit_is_rejected_and_changes_nothing() {
    let mut site = crowded_node(1);
    assert!(site.apply(&txn((200..328).map(|it| set_check(it, "0", Health::Passing)))).is_ok());
    let before = Data::hash(&site.machine);
    let rename = |it: usize| json!({ "Service": { "Verb": "set", "Node": "n", "Service": { "ID": "0", "Service": it.to_string() } } });
    let reply =
        site.call("PUT", "txn", &json!((0..128).map(rename).collect::<Vec<_>>()).to_string());
    assert_eq!(
        (reply.status, text_of(&reply).as_str()),
        (413, "The request reads or writes too many rows")
    );
    assert_eq!(Data::hash(&site.machine), before);
}

#[test]
fn a_large_deletion_leaves_budget_for_the_rest_of_its_transaction() {
    let mut site = Site::new();
    for number in 0..20_000 {
        site.apply(&txn([pair(Verb::Set, format!("old/{number}"), Vec::new())]));
    }
    let ops = [
        pair(Verb::DeleteTree, "old/".into(), Vec::new()),
        pair(Verb::Set, "new".into(), Vec::new()),
    ];
    assert!(site.apply(&txn(ops)).is_ok());
    assert!(site.machine.last_work() > base::limits::TXN_READ_BYTES + (8 << 20));
}

/// Regression test: deletions were exempt from the limit even if they were rolled back, so a
/// 90-byte request could repeatedly cost every replica half a second.
#[test]
#[ignore = "long"]
fn a_deletion_that_may_be_undone_counts_towards_the_limit() {
    let mut site = crowded_node(20_000);
    for number in 0..40_000 {
        site.apply(&txn([pair(Verb::Set, format!("old/{number}"), Vec::new())]));
    }
    let before = Data::hash(&site.machine);
    let work_max = base::limits::TXN_READ_BYTES + site.machine.stored_bytes() + (1 << 20);
    let missing = || pair(Verb::Get, "missing".into(), Vec::new());
    let node = Target::Node(consul::Node { name: "n".into(), ..Default::default() }.into());
    for deletion in [pair(Verb::DeleteTree, "old/".into(), Vec::new()), Op::new(Verb::Delete, node)]
    {
        // After a failure, a key deletion is not even started.
        let after_failure = if deletion.verb == Verb::DeleteTree {
            Rejection::Missing
        } else {
            Rejection::TooCostly
        };
        for (ops, rejection) in [
            ([deletion.clone(), missing()], Rejection::TooCostly),
            ([missing(), deletion], after_failure),
        ] {
            assert_eq!(site.apply(&txn(ops)).rejection(), Some(&rejection));
            assert!(site.machine.last_work() < work_max, "{}", site.machine.last_work());
            assert_eq!(Data::hash(&site.machine), before);
        }
    }
}

/// Regression test: each requested tag was compared with each tag of each instance, which took a
/// second of CPU time per request.
#[test]
fn the_number_of_filters_per_request_is_limited() {
    let mut site = crowded_node(1);
    for name in ["tag", "node-meta"] {
        let path = |count| format!("catalog/service/web?{}", format!("{name}=a&").repeat(count));
        assert_eq!([32, 33].map(|count| site.call("GET", &path(count), "").status), [200, 400]);
    }
}

/// Regression test: error messages were not counted, so 330 rejected transactions produced a 261 MB
/// backup.
#[test]
fn cached_rejections_use_no_more_memory_than_is_counted() {
    let mut site = crowded_node(0);
    for client in 1..=32 {
        let command =
            txn((0..4 * client).map(|it| set_check(it, &"\u{1}".repeat(1024), Health::Passing)));
        let envelope = Envelope {
            keyspace: KeyspaceId(2),
            sequence: Some((client as u64, 1)),
            ..Envelope::default()
        };
        let body = entry::encode::<Data>(&envelope, &command);
        let applied = site.machine.apply(site.machine.applied().next(), 0, &body, &|| true);
        assert!(!applied.unwrap().unwrap().unwrap().is_ok());
    }
    let mut frozen = Frozen::of(&site.machine);
    let written: usize = std::iter::from_fn(|| frozen.next_chunk()).map(|it| it.len()).sum();
    assert!(written as u64 <= site.machine.summary().bytes, "{written}");
    site.restart();
}
