//! Workloads that list, count, delete and compact many keys.

use super::measure::{check, with_clients};
use crate::harness::sample::{Sample, count};
use crate::load::error::CallError;
use crate::load::request::template::key;
use crate::load::request::workload::{all_keys, range, scattered};
use crate::load::stats::timing::Timing;
use crate::load::worker::clients::{Clients, Turn, Until, check_count};
use crate::scenario::workloads::flags::Flags;
use crate::scenario::workloads::side::Side;
use client::wire::{CompactionRequest, DeleteRangeRequest, RangeRequest};
use std::time::Duration;
use tokio::time::sleep;
use xtask::Result;

/// The page size used by Kubernetes clients.
const PAGE: i64 = 500;
const KEYS_PER_RANGE: u64 = 100;
/// The number of times each key is written before the compaction.
const VERSIONS: u64 = 10;
/// How long to wait for followers to apply the setup writes, so that this work does not distort a
/// short run.
const SETTLE: Duration = Duration::from_millis(300);
/// The gRPC status code returned for a compacted revision.
const OUT_OF_RANGE: u16 = 11;

pub(super) fn lists_in_pages(flags: &Flags, side: &mut Side) -> Result<Sample> {
    lists(flags, side, PAGE, &format!("in pages of {PAGE}"))
}

pub(super) fn lists_at_once(flags: &Flags, side: &mut Side) -> Result<Sample> {
    lists(flags, side, 0, "at once")
}

/// Measures lists of all keys. Each list reads all pages at the revision of the first page. A
/// `limit` of 0 disables pagination.
fn lists(flags: &Flags, side: &Side, limit: i64, how: &str) -> Result<Sample> {
    with_clients(flags, side, &flags.list()?, async |clients| {
        clients.fill().await?;
        let keys: Vec<_> = (0..clients.plan.keys).map(key).collect();
        let list = async |Turn { channel, .. }: Turn<'_>| {
            let mut request = RangeRequest { limit, ..all_keys() };
            let mut expected = keys.iter();
            loop {
                let page = channel.call(&request).await?;
                let is_right = page.kvs.iter().all(|it| {
                    expected.next().is_some_and(|key| it.key == key)
                        && it.value.len() == clients.plan.val_size
                });
                check(is_right, "a list returned the wrong key or value")?;
                let Some(last) = page.kvs.last().filter(|_| page.more) else { break };
                check(
                    page.kvs.len() as i64 == limit,
                    "a page other than the last one is not full",
                )?;
                request.key = [&last.key[..], b"\0"].concat().into();
                if request.revision == 0 {
                    request.revision =
                        page.header.ok_or("response is missing its header")?.revision;
                }
            }
            check(expected.next().is_none(), "a list is missing keys")
        };
        let name = format!("list of {} keys {how}", count(clients.plan.keys));
        Ok(Sample::throughput(name, clients.measure(list).await?))
    })
}

pub(super) fn counts(flags: &Flags, side: &mut Side) -> Result<Sample> {
    with_clients(flags, side, &flags.list()?, async |clients| {
        clients.fill().await?;
        let keys = clients.plan.keys;
        let timing = clients.measure(async |turn| check_count(turn.channel, keys).await.map(drop));
        Ok(Sample::throughput(format!("count of {} keys", count(keys)), timing.await?))
    })
}

pub(super) fn single_deletes(flags: &Flags, side: &mut Side) -> Result<Sample> {
    with_clients(flags, side, &format!("--keys {}", flags.keys(10)?), async |clients| {
        Ok(Sample::throughput("delete of one key", delete_all(clients, 1).await?))
    })
}

pub(super) fn range_deletes(flags: &Flags, side: &mut Side) -> Result<Sample> {
    let row = format!("--clients 4 --conns 4 --keys {}", flags.keys(2)?);
    with_clients(flags, side, &row, async |clients| {
        let timing = delete_all(clients, KEYS_PER_RANGE).await?;
        Ok(Sample::throughput(format!("delete of a range of {KEYS_PER_RANGE} keys"), timing))
    })
}

/// Writes the plan's keys, then measures deleting them in ranges of `width` keys.
async fn delete_all(clients: &Clients, width: u64) -> Result<Timing> {
    clients.fill().await?;
    sleep(SETTLE).await;
    let ranges = clients.plan.keys / width;
    let delete = async |Turn { channel, number, .. }: Turn<'_>| {
        let first = scattered(number, ranges) * width;
        let end = if width > 1 { key(first + width) } else { Vec::new() };
        let request =
            DeleteRangeRequest { key: key(first).into(), range_end: end.into(), prev_kv: false };
        check(
            channel.call(&request).await?.deleted == width as i64,
            "a delete removed the wrong number of keys",
        )
    };
    let timing = clients.run(Until::Count(ranges), delete).await?;
    check_count(clients.channel()?, 0).await?;
    Ok(timing)
}

/// Measures a single physical compaction, which only returns once the old versions have been
/// removed.
pub(super) fn compaction(flags: &Flags, side: &mut Side) -> Result<Sample> {
    with_clients(flags, side, &flags.list()?, async |clients| {
        for _ in 0..VERSIONS {
            clients.fill().await?;
        }
        let channel = clients.channel()?;
        let keys = clients.plan.keys;
        let revision = check_count(channel, keys).await?;
        sleep(SETTLE).await;
        let request = CompactionRequest { revision, physical: true };
        let compact = async |turn: Turn<'_>| Ok(turn.channel.call(&request).await.map(drop)?);
        let timing = clients.run(Until::Count(1), compact).await?;
        let old = channel.call(&RangeRequest { revision: revision - 1, ..range(0, false) }).await;
        check(
            old.err() == Some(CallError::Status(OUT_OF_RANGE)),
            "an old revision is still readable after compaction",
        )?;
        check_count(channel, keys).await?;
        let name = format!("compaction of {} keys with {VERSIONS} versions each", count(keys));
        Ok(Sample::latency(name, timing))
    })
}
