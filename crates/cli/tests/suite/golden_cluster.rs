//! Tests that the binary opens a three-member cluster that was written by each release.
//!
//! A fixture is encrypted, and has users, a sharded keyspace and data in all three APIs. Its members
//! were killed, so their newest writes are only in the log. To create a missing fixture, set
//! `MAKE_GOLDEN_WITH` to the binary of its release.

use crate::as_etcd::words;
use crate::consul::served;
use crate::golden::copy;
use crate::harness::zookeeper::Client;
use crate::harness::{
    Output, Running, directory, output, ports, program, text, wait_until, with_clean_env,
};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

const MEMBERS: [usize; 3] = [0, 1, 2];
/// The keys that are written through each API before and after the last restart. Each key's value
/// is its name.
const KEYS: [&str; 2] = ["checkpointed", "logged"];

/// The directories of a cluster, and the binary that runs it.
struct Site {
    release: u8,
    program: String,
    dir: PathBuf,
    client_ports: [u16; 3],
    zookeeper_ports: [u16; 3],
}

impl Site {
    fn new(release: u8, program: String, name: &str) -> Self {
        let dir = directory(&format!("golden-cluster-{name}-{release}"));
        Self { release, program, dir, client_ports: ports(), zookeeper_ports: ports() }
    }

    fn command(&self) -> Command {
        with_clean_env(Command::new(&self.program))
    }

    fn at(&self, member: usize) -> String {
        format!("127.0.0.1:{}", self.client_ports[member])
    }

    fn cli(&self, member: usize, line: &str) -> Output {
        let line = format!("--endpoints {} --command-timeout=60s {line}", self.at(member));
        output(self.command(), &words(&line))
    }

    /// Returns a member's command. The peer URLs are part of the fixture, so they cannot vary.
    fn server(&self, member: usize, flags: &str) -> Command {
        let url = |member: usize| format!("http://127.89.{}.{}:2380", self.release, member + 1);
        let line = format!(
            "server --name=n{member} --data-dir=n{member} --encryption-key-file=key \
             --listen-client-urls=http://{} --listen-zookeeper-urls=tcp://127.0.0.1:{} \
             --listen-consul-urls=http://127.0.0.1:0 --listen-peer-urls={} --initial-cluster={} \
             --bcrypt-cost=4 --segment-bytes=65536 {flags}",
            self.at(member),
            self.zookeeper_ports[member],
            url(member),
            MEMBERS.map(|it| format!("n{it}={}", url(it))).join(","),
        );
        let mut server = self.command();
        server.args(line.split_whitespace()).current_dir(&self.dir);
        // Otherwise the other APIs would close the cluster to anonymous etcd clients.
        server.env("TRIMARAN_OPEN", "true").env_remove("TRIMARAN_PROTOCOL");
        server
    }

    fn start(&self, members: &[usize], flags: &str) -> Vec<Running> {
        let start = |member: &usize| {
            let mut server = self.server(*member, flags);
            server.stderr(Stdio::null());
            Running::start(server)
        };
        let running = members.iter().map(start).collect();
        for member in members {
            wait_until("the member serves", || {
                let read = self.cli(*member, "get any");
                read.code == Some(0) || read.err.contains("user name is empty")
            });
        }
        running
    }

    fn zookeeper(&self, member: usize) -> Client {
        Client::connect(self.zookeeper_ports[member], 0, None)
    }

    fn write(&self, key: &str) {
        self.cli(0, &format!("put {key} {key}")).ok();
        self.cli(1, &format!("--keyspace orders put {key} {key}")).ok();
        served(&self.at(2), &format!("PUT /v1/kv/{key}"), key);
        self.zookeeper(0).create(&format!("/{key}"), key, 0).unwrap();
    }

    fn assert_data(&self, member: usize) {
        for key in KEYS {
            for keyspace in ["default", "orders"] {
                let get = format!("--keyspace {keyspace} get {key} --print-value-only");
                assert_eq!(self.cli(member, &get).ok().trim_end(), key);
            }
            assert_eq!(served(&self.at(member), &format!("GET /v1/kv/{key}?raw"), "").body, key);
            assert_eq!(self.zookeeper(member).text(&format!("/{key}")).as_deref(), Ok(key));
        }
    }
}

fn make(site: &Site, fixture: &Path) {
    fs::create_dir_all(&site.dir).unwrap();
    output(site.command(), &["encryption", "keygen", text(&site.dir.join("key"))]).ok();
    let running = site.start(&MEMBERS, "--checkpoint-bytes=1");
    site.cli(0, "keyspace create orders --shards 2").ok();
    site.write(KEYS[0]);
    site.cli(0, "status --wait").ok();
    drop(running);
    let running = site.start(&MEMBERS, "");
    site.write(KEYS[1]);
    for line in [
        "user add root:secret",
        "user grant-role root root",
        "role add reader",
        "role grant-permission reader read logged",
        "user add ann:hers",
        "user grant-role ann reader",
        "auth enable",
    ] {
        site.cli(0, &format!("{}{line}", if site.release > 2 { "ctl " } else { "" })).ok();
    }
    drop(running);
    for member in MEMBERS.map(|it| site.dir.join(format!("n{it}/member"))) {
        // Neither holds data, and the node recreates them at startup. Release 0.1 may have neither.
        for file in ["snap/db/.reserve", "trimaran.sock"] {
            let _ = fs::remove_file(member.join(file));
        }
    }
    copy(&site.dir, fixture);
}

/// Starts two members of release `0.RELEASE`, and then the third. `consent` is the flag that they
/// need.
fn assert_opens(release: u8, consent: &str, version: u8) {
    let fixture = format!("{}/../../tests/golden/0.{release}/cluster", env!("CARGO_MANIFEST_DIR"));
    let fixture = Path::new(&fixture);
    if let Some(old) = std::env::var("MAKE_GOLDEN_WITH").ok().filter(|_| !fixture.exists()) {
        make(&Site::new(release, old, "make"), fixture);
    }
    let site = Site::new(release, program(), "open");
    fs::create_dir_all(site.dir.parent().unwrap()).unwrap();
    copy(fixture, &site.dir);
    if !consent.is_empty() {
        let rejected = output(site.server(0, ""), &[]);
        assert!(rejected.code == Some(1) && rejected.err.contains("MIGRATE_DATA"), "{rejected:?}");
    }

    let majority = site.start(&[0, 1], consent);
    assert_eq!(site.cli(1, "--user ann:hers get logged").ok(), "logged\nlogged\n");
    for denied in ["get logged", "--user ann:hers get checkpointed"] {
        assert_ne!(site.cli(1, denied).code, Some(0), "{denied}");
    }
    site.cli(0, "--user root:secret ctl auth disable").ok();
    site.cli(0, "--user root:secret put late write").ok();
    let last = site.start(&[2], consent);
    drop((majority, last));

    let _running = site.start(&MEMBERS, "");
    for member in MEMBERS {
        site.assert_data(member);
        assert_eq!(site.cli(member, "get late").ok(), "late\nwrite\n");
    }
    assert!(site.cli(2, "upgrade status").ok().starts_with(&format!("cluster version {version}")));
}

#[test]
#[ignore = "long"]
fn a_cluster_of_release_0_1_is_migrated_whole() {
    assert_opens(1, "--migrate-data", 4);
}

#[test]
#[ignore = "long"]
fn a_cluster_of_release_0_2_is_migrated_whole() {
    assert_opens(2, "--migrate-data", 4);
}

#[test]
#[ignore = "long"]
fn a_cluster_of_release_0_3_opens_whole_and_keeps_its_version() {
    assert_opens(3, "", 3);
}
