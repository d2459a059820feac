//! Tests key-value operations and transactions with the `etcd-client` crate.

use etcd_client::{
    Client, CompactionOptions, Compare, CompareOp, DeleteOptions, GetOptions, PutOptions,
    SortOrder, SortTarget, Txn, TxnOp, TxnOpResponse,
};
use interop::Cluster;

/// Returns the key-value pairs in a response as strings.
fn pairs(response: &etcd_client::GetResponse) -> Vec<(String, String)> {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    response.kvs().iter().map(|kv| (text(kv.key()), text(kv.value()))).collect()
}

fn keys(response: &etcd_client::GetResponse) -> String {
    pairs(response).into_iter().map(|(key, _)| key).collect::<Vec<_>>().join(" ")
}

#[tokio::test]
async fn put_get_and_delete_options_work_with_etcd_client() {
    let cluster = Cluster::up("keys", 1);
    let mut client = Client::connect(cluster.endpoints(), None).await.expect("connect");
    assert!(client.put("a", "1", None).await.expect("put").prev_key().is_none());
    let options = PutOptions::new().with_prev_key();
    let response = client.put("a", "2", Some(options)).await.expect("put");
    let before = response.prev_key().expect("previous value");
    assert_eq!((before.value(), before.mod_revision(), before.version()), (&b"1"[..], 2, 1));
    let lease = client.lease_grant(60, None).await.expect("grant").id();
    let options = PutOptions::new().with_lease(lease).with_ignore_value();
    client.put("a", "", Some(options)).await.expect("put");
    client.put("a", "3", Some(PutOptions::new().with_ignore_lease())).await.expect("put");
    let response = client.get("a", None).await.expect("get");
    let kv = response.kvs().first().expect("key should exist");
    assert_eq!((kv.value(), kv.lease(), kv.version()), (&b"3"[..], lease, 4));
    assert_eq!((kv.create_revision(), kv.mod_revision()), (2, 5));
    let rejected = client.put("none", "", Some(PutOptions::new().with_ignore_value())).await;
    assert!(rejected.is_err_and(|why| why.to_string().contains("etcdserver: key not found")));

    for (key, value) in [("b", "2"), ("c", "1"), ("d", "0")] {
        client.put(key, value, None).await.expect("put");
    }
    let all = || GetOptions::new().with_all_keys();
    for (key, options, right) in [
        ("a", GetOptions::new().with_range("c"), "a b"),
        ("b", GetOptions::new().with_from_key(), "b c d"),
        ("", GetOptions::new().with_prefix(), "a b c d"),
        ("", all().with_sort(SortTarget::Value, SortOrder::Ascend), "d c b a"),
        ("", all().with_sort(SortTarget::Mod, SortOrder::Descend), "d c b a"),
        ("", all().with_sort(SortTarget::Version, SortOrder::Descend).with_limit(1), "a"),
        ("", all().with_sort(SortTarget::Create, SortOrder::Descend).with_limit(2), "d c"),
        ("", all().with_sort(SortTarget::Key, SortOrder::Descend), "d c b a"),
        ("", all().with_limit(2), "a b"),
        ("", all().with_revision(6), "a b"),
        ("", all().with_serializable(), "a b c d"),
        ("", all().with_min_mod_revision(7), "c d"),
        ("", all().with_max_mod_revision(6), "a b"),
        ("", all().with_min_create_revision(7), "c d"),
        ("", all().with_max_create_revision(2), "a"),
    ] {
        let response = client.get(key, Some(options.clone())).await.expect("get");
        assert_eq!(keys(&response), right, "{options:?}");
    }
    let response = client.get("", Some(all().with_limit(1))).await.expect("get");
    assert_eq!((response.more(), response.count()), (true, 4));
    let response = client.get("", Some(all().with_count_only())).await.expect("get");
    assert_eq!((response.kvs().len(), response.count()), (0, 4));
    let response = client.get("", Some(all().with_keys_only())).await.expect("get");
    assert!(response.kvs().iter().all(|kv| kv.value().is_empty()) && response.kvs().len() == 4);

    let options = DeleteOptions::new().with_range("c").with_prev_key();
    let response = client.delete("a", Some(options)).await.expect("delete");
    assert_eq!((response.deleted(), response.prev_kvs().len()), (2, 2));
    assert_eq!(client.delete("a", None).await.expect("delete").deleted(), 0);
    let response =
        client.get("", Some(all().with_revision(8))).await.expect("get at an old revision");
    assert_eq!(keys(&response), "a b c d");
    client.compact(9, Some(CompactionOptions::new().with_physical())).await.expect("compact");
    let gone = client.get("", Some(all().with_revision(8))).await.expect_err("request should fail");
    assert!(gone.to_string().contains("required revision has been compacted"), "{gone}");
    let options = DeleteOptions::new().with_all_keys();
    assert_eq!(client.delete("", Some(options)).await.expect("delete").deleted(), 2);
}

#[tokio::test]
async fn nested_transaction_commits_at_one_revision() {
    let cluster = Cluster::up("txn", 3);
    let mut client = Client::connect(cluster.endpoints(), None).await.expect("connect");
    client.put("k", "v", None).await.expect("put");
    let inner = Txn::new()
        .when([
            Compare::value("k", CompareOp::Equal, "v"),
            Compare::version("x", CompareOp::Equal, 0),
        ])
        .and_then([TxnOp::put("x", "inner", None), TxnOp::get("k", None)])
        .or_else([TxnOp::put("x", "never", None)]);
    let outer = Txn::new()
        .when([
            Compare::mod_revision("k", CompareOp::Less, 3),
            Compare::create_revision("k", CompareOp::Greater, 1),
            Compare::version("k", CompareOp::NotEqual, 2),
            Compare::lease("k", CompareOp::Equal, 0),
            Compare::version("k", CompareOp::Greater, 0).with_prefix(),
        ])
        .and_then([
            TxnOp::put("k", "w", Some(PutOptions::new().with_prev_key())),
            TxnOp::txn(inner),
            TxnOp::delete("none", None),
        ]);
    let response = client.txn(outer).await.expect("txn");
    assert!(response.succeeded());
    let responses = response.op_responses();
    let [TxnOpResponse::Put(put), TxnOpResponse::Txn(inner), TxnOpResponse::Delete(delete)] =
        responses.as_slice()
    else {
        panic!("expected three responses, got {responses:?}");
    };
    assert_eq!(put.prev_key().map(|kv| kv.value()), Some(&b"v"[..]));
    assert_eq!(delete.deleted(), 0);
    // Comparisons see the state before the transaction, while operations see the effects of earlier
    // operations.
    assert!(inner.succeeded());
    let responses = inner.op_responses();
    let [TxnOpResponse::Put(_), TxnOpResponse::Get(get)] = responses.as_slice() else {
        panic!("expected two responses, got {responses:?}");
    };
    assert_eq!(pairs(get), [("k".to_owned(), "w".to_owned())]);
    let response = client.get("", Some(GetOptions::new().with_all_keys())).await.expect("get");
    assert!(
        response.kvs().iter().all(|kv| kv.mod_revision() == 3),
        "all writes should have the same revision"
    );

    let failing = Txn::new()
        .when([Compare::value("k", CompareOp::Equal, "v")])
        .or_else([TxnOp::get("k", None)]);
    let response = client.txn(failing).await.expect("txn");
    assert!(!response.succeeded() && response.op_responses().len() == 1);
    let twice = Txn::new().and_then([TxnOp::put("k", "1", None), TxnOp::put("k", "2", None)]);
    let rejected = client.txn(twice).await.expect_err("duplicate puts should fail");
    assert!(rejected.to_string().contains("duplicate key given in txn request"), "{rejected}");
}
