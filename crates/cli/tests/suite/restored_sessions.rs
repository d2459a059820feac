//! Tests sessions that started before a restore: in the proxy, in the client library and in a
//! session file.

use crate::harness::proxy::proxy;
use crate::harness::{Running, TIMEOUT, command, directory, output, ports, run, text, wait_until};
use client::{Client, Level};
use proto::client::KvClient;
use proto::etcdserverpb::RangeRequest;
use std::process::{Command, Stdio};
use tonic::transport::Channel;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Restore {
    /// The restored cluster has a different ID.
    FromBackup,
    /// The restored cluster has the same ID and a shorter log.
    FromCopyOfDirectory,
}

/// Regression test: session reads failed forever, because their tokens referred to log positions in
/// the old cluster.
fn sessions_go_on_after_a_restore(name: &str, restore: Restore) {
    let home = directory(name);
    std::fs::create_dir_all(&home).unwrap();
    let [old, new, backup, session] = ["old", "new", "backup", "session"].map(|it| home.join(it));
    let [at, peer] = ports().map(|port| format!("http://127.0.0.1:{port}"));
    let cli = |words: &[&str]| run(&[&["--endpoints", &at], words].concat());
    let identity = |dir| ["--data-dir", text(dir), "--initial-advertise-peer-urls", &peer];
    let start = |flags: &[&str]| {
        let mut server = command();
        server.arg("server").args(flags).stderr(Stdio::null());
        server.args(["--listen-client-urls", &at, "--listen-peer-urls", &peer]);
        let server = Running::start(server);
        wait_until("the server accepts requests", || cli(&["get", "k"]).code == Some(0));
        server
    };
    let mut server = start(&identity(&old));
    cli(&["put", "k", "saved"]).ok();
    if restore == Restore::FromBackup {
        cli(&["snapshot", "save", text(&backup)]).ok();
        run(&[&["recover", "cluster", "--bump-revision=0", text(&backup)], &identity(&new)[..]]
            .concat())
        .ok();
    } else {
        drop(server);
        output(Command::new("cp"), &["-a", text(&old), text(&new)]).ok();
        server = start(&identity(&old));
    }

    let runtime = tokio::runtime::Runtime::new().unwrap();
    let _entered = runtime.enter();
    let (_proxy, url) = proxy(&[format!("--endpoints={at}"), "--consistency=session".into()]);
    let proxied = KvClient::new(Channel::from_shared(url).unwrap().connect_lazy());
    let library = Client::builder([&at]).timeout(TIMEOUT).consistency(Level::Session);
    let library = library.build().unwrap();
    let with_file = ["get", "k", "--consistency=session", "--session-file", text(&session)];
    // Returns whether the library and the command were served at the `session` consistency level.
    let assert_all_read = |value: &str| {
        let range = RangeRequest { key: "k".into(), ..Default::default() };
        let mut result = None;
        wait_until("the proxy reaches the member", || {
            let result = result.insert(runtime.block_on(proxied.clone().range(range.clone())));
            !result.as_ref().is_err_and(|it| it.code() == tonic::Code::Unavailable)
        });
        assert_eq!(result.unwrap().unwrap().get_ref().kvs[0].value, value);
        let found = runtime.block_on(library.get("k").into_future()).unwrap();
        assert_eq!(found.value_text().as_deref(), Some(value));
        let printed = cli(&with_file);
        assert_eq!(printed.out, format!("k\n{value}\n"), "{printed:?}");
        [found.served.level == Level::Session, printed.err.starts_with("served as session")]
    };
    for _ in 0..30 {
        runtime.block_on(library.put("k", "lost").into_future()).unwrap();
    }
    assert_all_read("lost");

    drop(server);
    let _server = start(&identity(&new));
    assert_eq!(assert_all_read("saved"), [false; 2], "the first read is linearizable");
    assert_eq!(assert_all_read("saved"), [true; 2]);
}

#[test]
#[ignore = "long"]
fn sessions_continue_in_a_restored_cluster_with_another_id() {
    sessions_go_on_after_a_restore("sessions-other-id", Restore::FromBackup);
}

#[test]
#[ignore = "long"]
fn sessions_continue_in_a_restored_cluster_with_the_same_id() {
    sessions_go_on_after_a_restore("sessions-same-id", Restore::FromCopyOfDirectory);
}
