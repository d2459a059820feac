//! Tests that an etcd keyspace keeps serving its clients while it is reshaped.
//!
//! The links have a delay, so that the copy takes simulated time and interleaves with the writes.

use super::driver::KEY;
use super::rebuild::{await_end, change, groups, plan, read, try_begin};
use super::site::site_options;
use super::{Client, History, Keyspace, Site, rows};
use crate::harness::links::Links;
use crate::harness::pair;
use crate::scaling::metadata;
use base::{Revision, WatchKey};
use metadata::keyspace::KeyspaceChange;
use metadata::rebuild::{CancelReason, Rebuild, RebuildKind, RebuildStage, RebuildUpdate};
use metadata::version::{Supported, Version};
use model::contract::Response as _;
use node::event::{Body, Caller, Event, Events, KeyRange, Request, WatchEvent, WatchOpen};
use node::lane::boot::BootOptions;
use std::collections::BTreeMap;
use std::time::Duration;

rows!(writes_and_watches_continue_during_a_reshape);

const DELAY: Duration = Duration::from_millis(1);

fn newest(site: &Site) -> &Rebuild {
    metadata(&site.cluster).rebuilds().newest().unwrap()
}

fn set_delay(site: &mut Site, delay: Duration) {
    site.cluster.links.get_or_insert_with(|| Links::new(delay, 1 << 30)).delay = delay;
}

fn begin(site: &mut Site, keyspace: Keyspace) {
    set_delay(site, DELAY);
    try_begin(site, keyspace, plan(site, keyspace, RebuildKind::Reshape)).unwrap();
}

/// Writes `count` keys, and returns their names and values.
fn fill(site: &mut Site, client: Client, count: usize) -> BTreeMap<String, Option<String>> {
    let quota = KeyspaceChange::SetQuota { keyspace: client.keyspace.id(), quota: Some(1 << 24) };
    change(site, quota).unwrap();
    let mut keys = BTreeMap::new();
    for number in 0..count {
        let (key, value) = (format!("/{number}"), "v".repeat(200));
        client.write(site, &key, &value).unwrap();
        keys.insert(key, Some(value));
    }
    keys
}

fn watch(site: &mut Site, client: Client, from: Option<Revision>, credit: u32) -> WatchKey {
    let range = KeyRange::One(KEY.into());
    let filter = etcd::WatchFilter { range, no_put: false, no_delete: false, want_previous: false };
    let keyspace = client.keyspace.id();
    let open = WatchOpen {
        caller: Caller::Anonymous,
        keyspace,
        shard: None,
        filter: filter.into(),
        from,
        credit,
    };
    let key = WatchKey(site.cluster.watched.len() as u64 + 1);
    site.cluster.step(client.at, Event::Watch { key, open });
    site.cluster.run(|it| it.watched.iter().any(|(watch, _)| *watch == key));
    key
}

/// Returns the revisions that a watch has received, and the event that ended it.
fn received(site: &Site, watch: WatchKey) -> (Vec<Revision>, Option<&WatchEvent>) {
    let mut revisions = Vec::new();
    for (_, event) in site.cluster.watched.iter().filter(|it| it.0 == watch) {
        match event {
            WatchEvent::Opened { .. } if revisions.is_empty() => {}
            WatchEvent::Moved { revision } => assert!(revisions.last() <= Some(revision)),
            WatchEvent::Changes { changes: Events::Etcd(all), .. } => {
                revisions.extend(all.iter().map(|it| it.revision));
            }
            other => return (revisions, Some(other)),
        }
    }
    (revisions, None)
}

fn write_key(site: &mut Site, client: Client) -> Revision {
    let request = client.write_request(site, KEY, "watched").unwrap();
    client.send(site, request).unwrap().revision()
}

fn writes_and_watches_continue_during_a_reshape(site: &mut Site) {
    for keyspace in [Keyspace::OneShard, Keyspace::ManyShards] {
        let clients: Vec<_> =
            site.running().into_iter().map(|at| Client { keyspace, at }).collect();
        let mut keys = fill(site, clients[0], 100);
        let watches: Vec<_> = clients.iter().map(|it| watch(site, *it, None, u32::MAX)).collect();
        begin(site, keyspace);

        let mut revisions = Vec::new();
        let mut during_copy = 0;
        for (number, client) in clients.iter().copied().cycle().enumerate() {
            let is_done = !newest(site).is_running();
            during_copy += usize::from(
                newest(site).stage == RebuildStage::Syncing && newest(site).progress.total > 0,
            );
            revisions.push(write_key(site, client));
            if is_done {
                break;
            }
            let key = format!("/{}", number * 7 % 120);
            let value = (number % 3 > 0).then(|| number.to_string());
            match &value {
                Some(value) => client.write(site, &key, value).unwrap(),
                None => client.delete(site, &key).unwrap(),
            }
            keys.insert(key, value);
        }
        assert_eq!(newest(site).stage, RebuildStage::Done);
        assert!(
            during_copy > 1 && revisions.is_sorted_by(|a, b| a < b),
            "{during_copy}: {revisions:?}"
        );

        site.wait(Duration::from_secs(1));
        revisions.push(write_key(site, clients[0]));
        site.wait(Duration::from_secs(1));
        for watch in watches {
            assert_eq!(received(site, watch), (revisions.clone(), None), "{keyspace:?}");
        }
        for (key, value) in keys {
            assert_eq!(read(site, clients[0], &key), value, "{key}");
        }
    }
}

#[test]
fn a_watch_that_has_missed_an_event_is_told_that_it_was_compacted() {
    let site = &mut Site::new(History::Bootstrapped);
    let keyspace = Keyspace::OneShard;
    let clients: Vec<_> = site.running().into_iter().map(|at| Client { keyspace, at }).collect();
    let watches: Vec<_> = clients.iter().map(|it| watch(site, *it, None, 1)).collect();
    let delivered = write_key(site, clients[0]);
    site.wait(Duration::from_secs(1));
    let missed = write_key(site, clients[0]);
    begin(site, keyspace);
    assert_eq!(await_end(site), RebuildStage::Done);

    let reopened: Vec<_> = clients.iter().map(|it| watch(site, *it, Some(missed), 1)).collect();
    site.wait(Duration::from_secs(1));
    let compacted = WatchEvent::NotRetained { oldest: missed.next() };
    for watch in watches {
        assert_eq!(received(site, watch), (vec![delivered], Some(&compacted)));
    }
    for watch in reopened {
        assert_eq!(received(site, watch), (vec![], Some(&compacted)));
    }
}

#[test]
fn a_compaction_or_a_restart_during_the_copy_loses_no_change() {
    let site = &mut Site::bootstrapped(3);
    let client = Client { keyspace: Keyspace::OneShard, at: 0 };
    fill(site, client, 400);
    begin(site, client.keyspace);
    site.cluster.run(|it| metadata(it).rebuilds().newest().unwrap().progress.total > 0);
    site.wait(Duration::from_millis(30));
    client.delete(site, "/0").unwrap();
    client.write(site, "/1", "changed").unwrap();
    let revision = write_key(site, client);
    client
        .run(site, etcd::Command::Compact(etcd::Compact { revision, physical: true }).into())
        .unwrap();
    assert_eq!(newest(site).online.as_ref().unwrap().round, 0);
    (0..3).for_each(|at| site.cluster.kill(at));
    (0..3).for_each(|at| site.cluster.start(at));
    site.wait(Duration::from_secs(2));

    assert_eq!(await_end(site), RebuildStage::Done);
    assert_eq!(read(site, client, "/0"), None);
    assert_eq!(read(site, client, "/1").as_deref(), Some("changed"));
}

#[test]
fn the_pause_does_not_depend_on_the_number_of_keys_leases_or_clients() {
    let pause_ms = |count: usize| {
        let site = &mut Site::bootstrapped(3);
        let client = Client { keyspace: Keyspace::OneShard, at: 0 };
        fill(site, client, count);
        for id in 1..=count as u64 {
            let grant = etcd::LeaseGrant { id: id.cast_signed(), ttl_s: 600 };
            let request = client.request(Body::Write(etcd::Command::LeaseGrant(grant).into()));
            client.send(site, Request { sequence: Some((id, 1)), ..request }).unwrap();
        }
        begin(site, client.keyspace);
        assert_eq!(await_end(site), RebuildStage::Done);
        newest(site).online.as_ref().unwrap().pause_ms.unwrap()
    };
    let (small, large) = (pause_ms(1), pause_ms(500));
    assert!(small > 0 && large <= small + small / 4, "{small} ms and {large} ms");
}

/// The write is rejected by a sealed shard, and must not wait for a heartbeat to be retried.
#[test]
fn a_paused_write_resumes_as_soon_as_the_keyspace_has_switched() {
    let site = &mut Site::bootstrapped(3);
    let client = Client { keyspace: Keyspace::OneShard, at: 0 };
    begin(site, client.keyspace);
    let mut slowest = Duration::ZERO;
    while newest(site).is_running() {
        let sent_at = site.cluster.now;
        write_key(site, client);
        slowest = slowest.max(site.cluster.now.since(sent_at));
    }
    let pause = Duration::from_millis(newest(site).online.as_ref().unwrap().pause_ms.unwrap());
    assert!(pause / 2 < slowest && slowest <= pause + DELAY * 8, "{slowest:?} and {pause:?}");
}

#[test]
fn a_rebuild_that_would_pause_writes_for_too_long_is_cancelled() {
    for stage in [RebuildStage::Syncing, RebuildStage::Copying] {
        let site = &mut Site::bootstrapped_with(3, |name, seed| BootOptions {
            request_timeout: Duration::from_secs(1),
            ..site_options(name, seed)
        });
        let client = Client { keyspace: Keyspace::OneShard, at: 0 };
        let old = groups(site, client.keyspace);
        begin(site, client.keyspace);
        site.cluster.run(|it| metadata(it).rebuilds().newest().unwrap().stage == stage);
        set_delay(site, Duration::from_millis(100));
        assert_eq!(await_end(site), RebuildStage::Cancelled(CancelReason::PauseTooLong));
        set_delay(site, DELAY);
        assert_eq!(groups(site, client.keyspace), old);
        site.assert_serves();
    }
}

#[test]
fn a_cancelled_copy_frees_its_recorded_changes_and_does_not_extend_leases() {
    let site = &mut Site::bootstrapped(3);
    let client = Client { keyspace: Keyspace::OneShard, at: 0 };
    fill(site, client, 400);
    client
        .run(site, etcd::Command::LeaseGrant(etcd::LeaseGrant { id: 5, ttl_s: 8 }).into())
        .unwrap();
    client
        .run(site, etcd::Command::Put(etcd::Put { lease: Some(5), ..pair("leased", "v") }).into())
        .unwrap();
    site.wait(Duration::from_secs(5));
    begin(site, client.keyspace);
    site.cluster.run(|it| metadata(it).rebuilds().newest().unwrap().progress.total > 0);
    let tracked =
        |site: &mut Site| super::rebuild::leader_state(site, client.keyspace).tracked_rebuild();
    let id = newest(site).id;
    assert_eq!(tracked(site), Some(id));

    change(site, KeyspaceChange::UpdateRebuild(id, RebuildUpdate::Cancel(CancelReason::Operator)))
        .unwrap();
    site.wait(Duration::from_secs(4));
    assert_eq!(tracked(site), None);
    assert_eq!(read(site, client, "leased"), None);
}

#[test]
fn a_cluster_at_version_2_pauses_writes_for_the_whole_copy() {
    let site = &mut Site::bootstrapped_with(3, |name, seed| BootOptions {
        supported: Supported { oldest: Version::V2, newest: Version::V2 },
        ..site_options(name, seed)
    });
    begin(site, Keyspace::ManyShards);
    assert_eq!((newest(site).stage, &newest(site).online), (RebuildStage::Copying, &None));
    assert_eq!(await_end(site), RebuildStage::Done);
    assert_eq!(site.cluster.unsupported, []);
    site.assert_serves();
}
