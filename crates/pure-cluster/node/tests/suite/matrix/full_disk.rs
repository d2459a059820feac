//! Tests that a full disk is reported, blocks only the operations that need space, and can be freed
//! by deleting keys.

use super::driver::KEY;
use super::{Client, EntryPoint, Keyspace, Site, rows};
use model::{RequestError, Unavailable};
use node::event::{Consistency, Response, ServiceResponse};
use std::time::Duration;

rows!(one_full_disk_stops_no_write, deleting_keys_frees_completely_full_disks);

/// A disk size that is far larger than any row needs.
const DISK_BYTES: u64 = 100 << 20;

/// The number of keys that nearly fills a keyspace's quota.
const KEYS: usize = 18;
const VALUE_BYTES: usize = 4_000;

/// Enough time to measure free space and propagate the result to all nodes.
const MOMENT: Duration = Duration::from_secs(3);

pub(super) fn enlarge_all(site: &mut Site) {
    for disk in &mut site.cluster.disks {
        disk.limit(Some(DISK_BYTES));
    }
    site.wait(MOMENT);
}

/// Simulates another program that takes every free byte on these disks, including the log space
/// that the nodes then free.
pub(super) fn fill(site: &mut Site, nodes: &[usize]) {
    for _ in 0..3 {
        for &at in nodes {
            let disk = &mut site.cluster.disks[at];
            disk.limit(Some(disk.used()));
        }
        site.wait(MOMENT);
    }
    for &at in nodes {
        assert!(site.cluster.has_no_space(at), "{at}: {:?}", site.cluster.disks[at].usage());
    }
}

fn one_full_disk_stops_no_write(site: &mut Site) {
    enlarge_all(site);
    let full = site.nodes(Keyspace::ZooKeeper, EntryPoint::Leader)[0];
    fill(site, &[full]);
    site.settle();
    site.assert_serves();
    assert!(site.cluster.has_no_space(full));
    enlarge_all(site);
    // A failed checkpoint is retried after up to eight election timeouts.
    site.wait(MOMENT * 3 / 2);
    assert!(!site.cluster.has_no_space(full));
}

fn deleting_keys_frees_completely_full_disks(site: &mut Site) {
    enlarge_all(site);
    let keys: Vec<_> = (0..KEYS).map(|number| format!("/fill-{number}")).collect();
    let value = "v".repeat(VALUE_BYTES);
    for keyspace in Keyspace::ALL {
        for key in &keys {
            Client { keyspace, at: 0 }.write(site, key, &format!("{key}{value}")).unwrap();
        }
    }
    fill(site, &site.running());

    let rejection = Err(Response::Error(RequestError::Unavailable(Unavailable::NoSpace)));
    for client in site.clients() {
        assert_eq!(client.write(site, "/more", &value), rejection, "{client:?}");
        let read = client.read(site, KEY, Consistency::LINEARIZABLE);
        assert_eq!(read, Ok(Some("first".into())), "{client:?}");
    }
    for keyspace in Keyspace::ALL {
        let clients: Vec<_> =
            EntryPoint::ALL.into_iter().filter_map(|way| site.client(keyspace, way)).collect();
        for (key, client) in keys.iter().zip(clients.iter().cycle()) {
            assert_eq!(client.delete(site, key), Ok(()), "{client:?}");
        }
        if matches!(keyspace, Keyspace::Default | Keyspace::OneShard) {
            compact(site, clients[0]);
        }
    }
    site.wait(MOMENT * 5);
    site.assert_serves();
}

fn compact(site: &mut Site, client: Client) {
    let range = etcd::KeyRange::One("/none".into());
    let delete = etcd::Command::DeleteRange(etcd::DeleteRange { range, want_previous: false });
    let Ok(ServiceResponse::Etcd(response)) = client.run(site, delete.into()) else {
        panic!("{client:?} takes no deletion")
    };
    let compact = etcd::Compact { revision: response.revision, physical: true };
    client.run(site, etcd::Command::Compact(compact).into()).unwrap();
}
