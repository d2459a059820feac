//! Generates random requests. They use only a few znodes, so that they conflict and trigger each
//! other's watches.

use crate::check::zookeeper::Requested;
use base::prng::Prng;
use bytes::Bytes;
use zookeeper::{Acl, Mode, Op, Path, Read, WatchKind, permission};

/// The parent of the sequential znodes, which is never deleted.
pub(super) const QUEUE: &str = "/queue";

/// The znodes that clients repeatedly create and delete.
const PATHS: [&str; 5] = ["/a", "/a/x", "/a/y", "/b", "/c"];

pub(super) fn create(path: impl Into<Path>, mode: Mode, is_sequential: bool) -> Op {
    let acls = [Acl::world(permission::ALL)].into();
    Op::Create { path: path.into(), data: None, acls, mode, is_sequential }
}

/// Generates a random write. `created` is a znode that the write may delete.
pub(super) fn write(prng: &mut Prng, created: &mut Option<Bytes>) -> Requested {
    let count = if prng.chance(1, 5) { prng.between(2, 4) } else { 1 };
    Requested::Write((0..count).map(|_| op(prng, created)).collect())
}

fn op(prng: &mut Prng, created: &mut Option<Bytes>) -> Op {
    let mode = if prng.chance(1, 2) { Mode::Ephemeral } else { Mode::Persistent };
    let version = if prng.chance(1, 5) { prng.below(3) as i32 } else { -1 };
    let path = path(prng);
    match prng.below(16) {
        0 => create(QUEUE, Mode::Persistent, false),
        1..=3 => create(format!("{QUEUE}/"), mode, true),
        4..=7 => create(path, mode, false),
        8 | 9 => Op::Delete { path, version },
        10 | 11 => Op::Delete { path: created.take().map_or(path, Path::from), version: -1 },
        12 => Op::Check { path, version },
        _ => Op::SetData { path, data: Some(prng.next().to_string().into()), version },
    }
}

/// Generates a random read, a batch of reads, or a sync.
pub(super) fn read(prng: &mut Prng) -> Requested {
    let path = if prng.chance(1, 6) { QUEUE.into() } else { path(prng) };
    let watch = prng.chance(1, 2);
    let kind = if prng.chance(1, 2) { WatchKind::Persistent } else { WatchKind::Recursive };
    Requested::Read(match prng.below(16) {
        0 | 1 => return Requested::Sync,
        2 => vec![Read::Watch { path, kind, since: 0 }],
        3 | 4 => vec![Read::FindWatch { path, kinds: vec![kind], remove: true }],
        5 => PATHS.map(|it| Read::Data { path: it.into(), watch: false }).into(),
        6..=8 => vec![Read::Children { path, watch }],
        9..=11 => vec![Read::Exists { path, watch }],
        _ => vec![Read::Data { path, watch }],
    })
}

fn path(prng: &mut Prng) -> Path {
    prng.pick(&PATHS).copied().unwrap_or(QUEUE).into()
}
