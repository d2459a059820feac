//! Tests that a server does not start empty, open or in plaintext by mistake.

use super::assert_fails;
use crate::closed::Machine;
use crate::encryption::KeyFile;
use crate::harness::zookeeper::word;
use crate::harness::{Running, command, output, ports, text, wait_until};
use std::fs;
use std::process::Command;

fn server(machine: &Machine) -> Command {
    let mut server = command();
    server.current_dir(&machine.home).args(["server", "--listen-client-urls", &machine.url]);
    server
}

#[cfg(target_os = "linux")]
#[test]
fn a_sole_member_that_others_can_join_creates_its_cluster_only_with_init() {
    let machine = Machine::new("defaults-init");
    let reachable = || {
        let mut server = server(&machine);
        let port = machine.peer_port;
        server.args(["--data-dir=data", "--insecure"]);
        server.arg(format!("--listen-peer-urls=http://0.0.0.0:{port}"));
        server.arg(format!("--initial-advertise-peer-urls=http://127.0.0.1:{port}"));
        server
    };
    assert_fails(output(reachable(), &[]), "--init");
    assert!(!data_dir::has_node(&machine.home.join("data")));
    assert!(output(reachable(), &["--init"]).ok().contains("Initialized"));
    assert_fails(output(reachable(), &["--init"]), "already belongs to a cluster");
    let _node = Running::start(reachable());
    machine.as_stranger("status --wait").ok();
}

#[test]
fn an_unknown_variable_prevents_startup_and_is_reported_by_doctor() {
    let machine = Machine::new("defaults-variable");
    for words in [&["server"][..], &["doctor", "--", "server"]] {
        let mut program = command();
        program.current_dir(&machine.home).env("TRIMARAN_ROOT_PASSWORD", "x");
        let peer = format!("--listen-peer-urls=http://127.0.0.1:{}", machine.peer_port);
        let done =
            output(program, &[words, &["--listen-client-urls", &machine.url, &peer]].concat());
        let all = format!("{}{}", done.out, done.err);
        assert!(done.code != Some(0) && all.contains("TRIMARAN_ROOT_PASSWORD_FILE"), "{done:?}");
    }
}

#[test]
fn zookeeper_data_is_not_kept_beside_its_volume_or_served_empty() {
    let machine = Machine::new("defaults-zookeeper");
    let [port] = ports();
    let data = machine.home.join("zookeeper");
    let settings =
        format!("dataDir={}\nclientPort={port}\nclientPortAddress=127.0.0.1\n", text(&data));
    fs::write(machine.home.join("zoo.cfg"), settings).unwrap();
    let zookeeper = || {
        let mut server = server(&machine);
        server.arg(format!("--listen-peer-urls=http://127.0.0.1:{}", machine.peer_port));
        server.arg("--zookeeper-config=zoo.cfg");
        server
    };
    for directory in [&data, &machine.home.join("volume")] {
        fs::create_dir(directory).unwrap();
    }
    std::os::unix::fs::symlink("../volume", data.join("version-2")).unwrap();
    assert_fails(output(zookeeper(), &[]), "symlink");

    fs::remove_file(data.join("version-2")).unwrap();
    let node = Running::start(zookeeper());
    wait_until("the node is ready", || word(port, "srvr").is_ok_and(|it| it.contains("Mode")));
    drop(node);
    fs::remove_dir_all(data.join("trimaran")).unwrap();
    assert_fails(output(zookeeper(), &[]), "is gone");
}

#[test]
fn a_node_without_a_key_joins_an_encrypted_cluster_only_with_consent() {
    let [first, second, third] =
        ["a", "b", "c"].map(|it| Machine::new(&format!("defaults-key-{it}")));
    let _first = first.start(&[&KeyFile::new("defaults-key").flag()]);
    assert_eq!(second.spawn(&["--name=second", "--join", &first.url]).wait(), Some(1));
    assert!(second.log().contains("--allow-plaintext"), "{}", second.log());
    assert!(!data_dir::has_node(&second.home.join("data")));
    assert_eq!(first.as_stranger("ctl member list").ok().lines().count(), 1);
    let _second = second.start(&["--name=second", "--join", &first.url, "--allow-plaintext"]);
    // The cluster is no longer fully encrypted.
    let _third = third.start(&["--name=third", "--join", &first.url]);
}

#[test]
fn a_wiped_member_without_a_key_receives_no_data() {
    let machines = ["a", "b", "c"].map(|it| Machine::new(&format!("defaults-wiped-{it}")));
    let key = KeyFile::new("defaults-wiped");
    let url = |at: usize| format!("n{at}=http://127.0.0.1:{}", machines[at].peer_port);
    let members = format!("--initial-cluster={}", [0, 1, 2].map(url).join(","));
    let start = |at: usize, flags: &[&str]| {
        machines[at].spawn(&[&[&*format!("--name=n{at}"), &*members][..], flags].concat())
    };
    let mut nodes = Vec::from([0, 1, 2].map(|at| start(at, &[&key.flag()])));
    machines[0].as_stranger("status --wait").ok();
    drop(nodes.pop());
    let data = machines[2].home.join("data");
    for _ in 0..3 {
        wait_until("the write succeeds", || {
            machines[0].as_stranger("put k SECRET").code == Some(0)
        });
        fs::remove_dir_all(&data).unwrap();
        assert_eq!(start(2, &[]).wait(), Some(1));
        for file in fs::read_dir(data_dir::files_in(&data)).unwrap() {
            let bytes = fs::read(file.unwrap().path()).unwrap();
            assert!(!String::from_utf8_lossy(&bytes).contains("SECRET"));
        }
    }
}

#[test]
fn a_password_or_key_setting_that_would_be_ignored_prevents_startup() {
    let machine = Machine::new("defaults-ignored");
    let check = |variable: (&str, &str), file: &str, expected: &str| {
        fs::write(machine.home.join("etcd.yml"), file).unwrap();
        let mut program = command();
        program.current_dir(&machine.home).env(variable.0, variable.1);
        let done = output(program, &["doctor", "--", "server", "--config-file=etcd.yml"]);
        let all = format!("{}{}", done.out, done.err);
        assert!(done.code != Some(0) && all.contains(expected), "{done:?}");
    };
    check(("ETCD_ROOT_PASSWORD", "x"), "", "set ETCD_ROOT_PASSWORD_FILE");
    check(("TRIMARAN_ROOT_PASSWORD", ""), "", "set TRIMARAN_ROOT_PASSWORD_FILE");
    check(("ETCD_ROOT_PASSWORD_FILE", "file"), "", "rename it to TRIMARAN_ROOT_PASSWORD_FILE");
    for file in ["root-password: x", "encryption_key: k", "auth: {root-password-file: p}"] {
        check(("OTHER", ""), file, "at the top level");
    }
}
