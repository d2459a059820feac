//! Tests a real full disk, using a small file system that the test mounts.

use crate::world::consul::eventually;
use crate::world::{Node, World, any_ports, put, range, urls};
use journal::segment::file_name;
use proto::client::MaintenanceClient;
use proto::etcdserverpb as wire;
use server::{Listeners, Server, ServerConfig};
use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;
use tonic::Code;

const SEGMENT_BYTES: u64 = 1 << 20;

/// A small mounted file system, which is unmounted when dropped.
struct Mount(PathBuf);

impl Mount {
    fn new(name: &str, mib: u64) -> Self {
        let path = PathBuf::from(env!("CARGO_TARGET_TMPDIR")).join(name);
        // A test that was killed may have left it mounted.
        let _ = Command::new("umount").arg("--lazy").arg(&path).output();
        fs::create_dir_all(&path).unwrap();
        let size = format!("size={mib}m");
        let mut mount = Command::new("mount");
        let done = mount.args(["-t", "tmpfs", "-o", &size, "tmpfs"]).arg(&path).output().unwrap();
        assert!(done.status.success(), "{}", String::from_utf8_lossy(&done.stderr));
        Self(path)
    }
}

impl Drop for Mount {
    fn drop(&mut self) {
        let _ = Command::new("umount").arg("--lazy").arg(&self.0).output();
    }
}

/// Returns a cluster with one node per data directory. Each node is named after its directory.
fn nodes_at(data: &[PathBuf]) -> World {
    let sockets: Vec<Listeners> = data.iter().map(|_| any_ports()).collect();
    let name = |data: &PathBuf| data.file_name().unwrap().to_string_lossy().into_owned();
    let peer_urls = |it: &Listeners| urls(&it.peer_addresses());
    let member = |(data, it)| config::MemberSpec { name: name(data), peer_urls: peer_urls(it) };
    let members: Vec<_> = data.iter().zip(&sockets).map(member).collect();
    let start = |(data, sockets): (&PathBuf, Listeners)| {
        let config = ServerConfig {
            listen_client: sockets.client_addresses(),
            listen_peer: sockets.peer_addresses(),
            advertise_client_urls: urls(&sockets.client_addresses()),
            initial_advertise_peer_urls: peer_urls(&sockets),
            initial_cluster: members.clone(),
            heartbeat: Duration::from_millis(50),
            election: Duration::from_millis(500),
            segment_bytes: SEGMENT_BYTES,
            checkpoint_bytes: SEGMENT_BYTES,
            ..ServerConfig::new(&name(data), data)
        };
        let server = Server::start_on(&config, sockets).unwrap();
        Node { config, server: Some(server) }
    };
    let nodes = data.iter().zip(sockets).map(start).collect();
    let world = World { nodes, runtime: tokio::runtime::Runtime::new().unwrap(), _home: None };
    world.ready();
    world
}

/// Writes until a put is rejected. Returns the number of acknowledged puts and the error.
fn put_until_rejected(world: &World, from: usize, value: &str) -> (usize, tonic::Status) {
    world.run(async {
        let mut kv = world.kv(0);
        let mut count = from;
        loop {
            match kv.put(put(&format!("key {count}"), value)).await {
                Ok(_) => count += 1,
                Err(why) => return (count, why),
            }
        }
    })
}

fn errors(world: &World) -> Vec<String> {
    let mut client = MaintenanceClient::new(world.channel(0));
    let status = world.run(client.status(wire::StatusRequest {}));
    status.unwrap().into_inner().errors
}

fn alarms(world: &World) -> usize {
    let mut client = MaintenanceClient::new(world.channel(0));
    let listed = world.run(client.alarm(wire::AlarmRequest::default()));
    listed.unwrap().into_inner().alarms.len()
}

const FULL: &str = "the disk of this member is full";

#[test]
#[ignore = "needs the right to mount"]
fn a_full_disk_rejects_writes_and_loses_nothing() {
    let mount = Mount::new("full_disk", 24);
    let mut world = nodes_at(&[mount.0.join("n1")]);
    let value = "x".repeat(4096);
    let first = world.put(0, "first", "kept");
    assert!(first > 0);
    // Fill the disk with another file, leaving less than one segment free.
    let ballast = mount.0.join("ballast");
    fs::write(&ballast, vec![1; 16 << 20]).unwrap();

    let (acknowledged, why) = put_until_rejected(&world, 0, &value);
    assert_eq!(
        (why.code(), why.message()),
        (Code::ResourceExhausted, "etcdserver: mvcc: database space exceeded")
    );
    assert!(acknowledged > 0);
    assert_eq!(world.get(0, "first").unwrap(), "kept");
    // The cause must be reported in every place where an operator might look.
    let told = errors(&world);
    assert!(told.len() == 2 && told[0] == FULL && told[1].ends_with(" alarm:NOSPACE"), "{told:?}");
    assert_eq!(alarms(&world), 1);
    let (line, page) = world.get_page("/readyz");
    assert_eq!(line, "HTTP/1.1 503 Service Unavailable");
    assert!(page.contains("[-]disk_space failed: "), "{page}");
    assert!(world.get_page("/health").1.contains("ALARM NOSPACE"));
    assert_eq!(world.get_page("/livez").1, "ok\n");
    let delete = wire::DeleteRangeRequest { key: "first".into(), ..Default::default() };
    let deleted = world.run(async { world.kv(0).delete_range(delete).await });
    assert_eq!(deleted.unwrap().into_inner().deleted, 1, "what frees space is taken");

    world.nodes[0].kill();
    world.nodes[0].start();
    world.ready();
    for key in 0..acknowledged {
        assert_eq!(world.get(0, &format!("key {key}")).as_ref(), Some(&value), "key {key}");
    }
    assert_eq!(world.get(0, "first"), None);
    let (more, why) = put_until_rejected(&world, acknowledged, &value);
    assert_eq!(why.code(), Code::ResourceExhausted);

    fs::remove_file(&ballast).unwrap();
    let revision = world.put(0, "after", "taken");
    assert!(revision > i64::try_from(more).unwrap());
    assert_eq!(errors(&world), Vec::<String>::new());
    assert_eq!((alarms(&world), world.get_page("/readyz").1), (0, "ok\n".into()));
    let all = wire::RangeRequest { range_end: "key ~".into(), count_only: true, ..range("key ") };
    let all = world.run(async { world.kv(0).range(all).await });
    assert_eq!(all.unwrap().into_inner().count, i64::try_from(more).unwrap());
}

/// Regression test: the member's clients got "database space exceeded", although the other members
/// could have stored their writes.
#[test]
#[ignore = "needs the right to mount"]
fn a_member_with_a_full_disk_serves_through_the_others() {
    let mount = Mount::new("full_member", 24);
    let elsewhere = PathBuf::from(env!("CARGO_TARGET_TMPDIR")).join("full_member_others");
    let _ = fs::remove_dir_all(&elsewhere);
    let world = nodes_at(&[mount.0.join("n1"), elsewhere.join("n2"), elsewhere.join("n3")]);
    fs::write(mount.0.join("ballast"), vec![1; 16 << 20]).unwrap();
    let value = "x".repeat(4096);
    let mut count = 0;
    let mut put = || {
        count += 1;
        world.put(0, &format!("key {}", count % 100), &value)
    };
    while errors(&world).is_empty() {
        put();
    }
    // Write more than the remaining space in the member's log.
    let before = (0..1000).map(|_| put()).last();
    assert!(world.put(0, "last", "taken") > before.unwrap());
    assert_eq!(world.get(0, "last").unwrap(), "taken");
    // Whenever the member is too far behind to count toward a quorum, it also reports that and is
    // not ready.
    assert_eq!((errors(&world).first(), alarms(&world)), (Some(&FULL.into()), 0));

    fs::remove_file(mount.0.join("ballast")).unwrap();
    eventually("the member is ready again", || world.get_page("/readyz").1 == "ok\n");
}

/// Regression test: up to eight deleted 64 MiB log segments stayed open, and kept using space on a
/// full disk.
#[test]
fn no_deleted_file_stays_open() {
    let data = PathBuf::from(env!("CARGO_TARGET_TMPDIR")).join("removed").join("n1");
    let _ = fs::remove_dir_all(&data);
    let world = nodes_at(std::slice::from_ref(&data));
    let value = "x".repeat(64 << 10);
    let segment = |number: u64| data.join("member/snap/db").join(file_name(0, number));
    assert!(segment(1).exists());
    for key in 0.. {
        world.put(0, &format!("key {}", key % 10), &value);
        if (1..8).all(|number| !segment(number).exists()) {
            break;
        }
    }
    let open = fs::read_dir("/proc/self/fd").unwrap();
    let open = open.filter_map(|entry| fs::read_link(entry.unwrap().path()).ok());
    let removed =
        |path: &PathBuf| path.starts_with(&data) && path.to_string_lossy().ends_with(" (deleted)");
    assert_eq!(open.filter(removed).collect::<Vec<_>>(), Vec::<PathBuf>::new());
}
