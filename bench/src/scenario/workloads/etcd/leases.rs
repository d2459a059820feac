//! Lease and lock workloads.

use super::measure::{check, measure_writes, with_clients};
use crate::harness::sample::Sample;
use crate::load::request::workload::{put, value};
use crate::load::worker::channel::Channel;
use crate::load::worker::clients::{Clients, Turn};
use crate::scenario::workloads::flags::Flags;
use crate::scenario::workloads::side::Side;
use client::wire::{LeaseGrantRequest, LeaseKeepAliveRequest};
use futures_util::future::try_join_all;
use proto::v3lockpb::{LockRequest, UnlockRequest};
use std::cell::Cell;
use xtask::Result;

/// The lease TTL, which is long enough that no lease expires during a run.
const TTL_SECONDS: i64 = 3600;
const CONTENDERS: usize = 32;

pub(super) fn grants(flags: &Flags, side: &mut Side) -> Result<Sample> {
    with_clients(flags, side, "", async |clients| {
        let operation = async |turn: Turn<'_>| grant(turn.channel).await.map(drop);
        let (timing, memory_mib) = measure_writes(side, clients, 2000, operation).await?;
        Ok(Sample::throughput("grant of a lease", timing).with_memory(memory_mib))
    })
}

/// Measures keep-alives. Each one opens a new stream and sends a single request, like
/// `KeepAliveOnce` in the etcd client.
pub(super) fn keep_alives(flags: &Flags, side: &mut Side) -> Result<Sample> {
    with_clients(flags, side, "", async |clients| {
        let leases = Leases::grant(clients).await?;
        let renew = async |turn: Turn<'_>| {
            let id = leases.of(turn)?;
            let response = turn.channel.call(&LeaseKeepAliveRequest { id }).await?;
            check(response.id == id && response.ttl == TTL_SECONDS, "failed to renew a lease")
        };
        Ok(Sample::throughput("keep-alive on a new stream", clients.measure(renew).await?))
    })
}

/// Measures a contended lock. Each client acquires the lock through the Lock service, writes a key,
/// and releases the lock.
pub(super) fn contended_lock(flags: &Flags, side: &mut Side) -> Result<Sample> {
    with_clients(flags, side, &format!("--clients {CONTENDERS} --conns 16"), async |clients| {
        let leases = Leases::grant(clients).await?;
        let is_held = Cell::new(false);
        let write = put(0, &value(clients.plan.val_size, false));
        let hold = async |turn: Turn<'_>| {
            let lock = LockRequest { name: "lock".into(), lease: leases.of(turn)? };
            let key = turn.channel.call(&lock).await?.key;
            check(!is_held.replace(true), "two clients hold the lock at the same time")?;
            turn.channel.put(&write).await?;
            is_held.set(false);
            Ok(turn.channel.call(&UnlockRequest { key }).await.map(drop)?)
        };
        let name = format!("lock, put and unlock, {CONTENDERS} contenders");
        Ok(Sample::throughput(name, clients.measure(hold).await?))
    })
}

/// One lease for each client.
struct Leases(Vec<i64>);

impl Leases {
    async fn grant(clients: &Clients) -> Result<Self> {
        let channel = clients.channel()?;
        Ok(Self(try_join_all((0..clients.plan.clients).map(|_| grant(channel))).await?))
    }

    fn of(&self, turn: Turn<'_>) -> Result<i64> {
        Ok(*self.0.get(turn.client as usize).ok_or("no lease found for client")?)
    }
}

async fn grant(channel: &Channel) -> Result<i64> {
    let lease = channel.call(&LeaseGrantRequest { ttl: TTL_SECONDS, id: 0 }).await?;
    check(lease.id != 0 && lease.ttl == TTL_SECONDS, "failed to grant a lease")?;
    Ok(lease.id)
}
