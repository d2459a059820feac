//! Measures the key-value store alone: `cargo run --profile dist -p bench --bin store`.
//!
//! Prints the nanoseconds per operation, including encoding and decoding, and the resident memory per key, with
//! 100,000 and 1,000,000 keys.

#![expect(clippy::unwrap_used, reason = "in a benchmark a panic is the message")]

use base::KeyspaceId;
use base::prng::Prng;
use bytes::Bytes;
use etcd::Machine;
use etcd::{Command, KeyRange, Put, RangeQuery};
use model::Envelope;
use model::contract::DataModel;
use model::machine::entry::{decode, encode};
use model::machine::snapshot::{Frozen, Restore};
use std::hint::black_box;
use std::time::Instant;

const VALUE_BYTES: usize = 256;

fn main() {
    // Keep all machines, because reused memory would not show as growth.
    let mut machines = Vec::new();
    for keys in [100_000, 1_000_000] {
        let resident = resident_bytes();
        let mut machine = Machine::new(KeyspaceId(0));
        println!("{keys} keys, values of {VALUE_BYTES} bytes");
        measure("  first put in random order", keys, |at| put(&mut machine, scatter(at, keys)));
        let taken = resident_bytes().saturating_sub(resident);
        println!("  {:<44} {:>8}", "resident bytes a key", taken / keys);
        println!("  {:<44} {:>8}", "counted bytes a key", machine.bytes_held() / keys);
        reads(&machine, keys);
        writes(&mut machine, keys);
        machines.push(machine.clone());
        machines.push(snapshots(&machine, keys));
    }
}

fn reads(machine: &Machine, keys: u64) {
    let mut prng = Prng::new(1);
    measure("  get", 200_000, |_| {
        let query = query(KeyRange::One(key(prng.below(keys))), 0);
        black_box(machine.query(&etcd::Query::Range(query)));
    });
    measure("  page of 500 with the count of all", 200, |_| {
        black_box(
            machine
                .query(&etcd::Query::Range(query(KeyRange::From(Bytes::from_static(b"\0")), 500))),
        );
    });
    measure("  page of 500 with the count of half", 200, |_| {
        let start = key(keys / 4);
        let end = key(keys / 4 * 3);
        black_box(machine.query(&etcd::Query::Range(query(KeyRange::Span { start, end }, 500))));
    });
    measure("  count of half", 200, |_| {
        let start = key(keys / 4);
        let end = key(keys / 4 * 3);
        let range = KeyRange::Span { start, end };
        black_box(
            machine.query(&etcd::Query::Range(RangeQuery { count_only: true, ..query(range, 0) })),
        );
    });
}

fn writes(machine: &mut Machine, keys: u64) {
    let mut prng = Prng::new(2);
    let puts = 200_000;
    measure("  put over a key", puts, |_| put(machine, prng.below(keys)));
    let snapshot = machine.clone();
    measure("  put over a key, a snapshot alive", puts, |_| put(machine, prng.below(keys)));
    drop(snapshot);
    measure("  encode and decode alone", puts, |_| {
        let body = body(prng.below(keys));
        black_box(decode::<etcd::Data>(body).unwrap());
    });
}

fn snapshots(machine: &Machine, keys: u64) -> Machine {
    // As a checkpoint does it: each chunk is gone before the next is made.
    let start = Instant::now();
    let mut frozen = Frozen::of(machine);
    let bytes: usize = std::iter::from_fn(|| Some(frozen.next_chunk()?.len())).sum();
    let taken = start.elapsed();
    let mut frozen = Frozen::of(machine);
    let chunks: Vec<Bytes> = std::iter::from_fn(|| frozen.next_chunk()).collect();
    println!("  freeze: {taken:?}, {bytes} bytes in {} chunks", chunks.len());
    let start = Instant::now();
    let resident = resident_bytes();
    let mut restore = Restore::<etcd::Data>::new(KeyspaceId(0));
    chunks.iter().for_each(|chunk| restore.add(chunk).unwrap());
    let added = start.elapsed();
    let restored = restore.finish().unwrap();
    let taken = resident_bytes().saturating_sub(resident);
    println!("  restore: {added:?} to add, {:?} in all", start.elapsed());
    println!("  {:<44} {:>8}", "resident bytes a key after the restore", taken / keys);
    let start = Instant::now();
    let other = restored.clone();
    drop(restored);
    println!("  dropping a share of it: {:?}", start.elapsed());
    other
}

fn put(machine: &mut Machine, number: u64) {
    let body = body(number);
    black_box(machine.apply(machine.applied().next(), 0, &body, &|| true).unwrap().unwrap());
}

fn body(number: u64) -> Bytes {
    static VALUE: [u8; VALUE_BYTES] = [b'v'; VALUE_BYTES];
    let value = Some(Bytes::from_static(&VALUE));
    let put = Put { key: key(number), value, lease: Some(0), want_previous: false };
    encode::<etcd::Data>(&Envelope::default(), &Command::Put(put))
}

/// 24 bytes, as a short path would have.
fn key(number: u64) -> Bytes {
    Bytes::from(format!("/bench/keys/{number:012}"))
}

/// Visits each number below `keys` once, in an order that jumps.
fn scatter(at: u64, keys: u64) -> u64 {
    at.wrapping_mul(7_368_787) % keys
}

fn query(range: KeyRange, limit: u64) -> RangeQuery {
    RangeQuery { limit, ..RangeQuery::of(range) }
}

fn measure(what: &str, times: u64, mut run: impl FnMut(u64)) {
    let start = Instant::now();
    for at in 0..times {
        run(at);
    }
    println!("{what:<46} {:>8} ns", start.elapsed().as_nanos() / u128::from(times));
}

/// The resident memory of this process, or 0 if it is unknown.
fn resident_bytes() -> u64 {
    let pages = std::fs::read_to_string("/proc/self/statm").ok();
    let pages = pages.and_then(|it| it.split(' ').nth(1)?.parse::<u64>().ok());
    pages.unwrap_or(0) * 4096
}
