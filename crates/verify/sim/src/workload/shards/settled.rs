//! The last check of every run: all shard moves have finished, and every named keyspace accepts a
//! write on every member.

use crate::record::{Violation, name};
use crate::workload::pending::Pending;
use crate::workload::{Driver, Workload};
use crate::world::{Observed, World};
use bytes::Bytes;
use etcd::{Command, DeleteRange, KeyRange, Put};
use metadata::keyspace::{Keyspace, ServiceKind};
use model::contract::Response as _;
use node::event::{Body, Caller, Request, Response};

/// The deadline for each check, in election timeouts.
const ELECTIONS_MAX: u32 = 200;

/// The final check. It sends no requests until the other workloads have checked their histories.
#[derive(Debug, Default)]
pub(crate) struct SettledWorkload {
    pending: Pending<Keyspace>,
    /// The writes that still have to be sent or retried, each with its node.
    unsent: Vec<(usize, Keyspace)>,
}

impl Workload for SettledWorkload {
    fn on_observed(&mut self, observed: &Observed, _world: &mut World) {
        if let Observed::Response { id, response, .. } = observed
            && let Some(sent) = self.pending.take(*id)
            && is_failure(response)
        {
            self.unsent.push((sent.node, sent.kind));
        }
    }

    fn check_history(&mut self, driver: &mut Driver) {
        let election = driver.world.params.election_budget();
        let end = driver.world.now() + election * ELECTIONS_MAX;
        let is_still = |it: &Keyspace| it.shards.iter().all(|shard| !shard.moving);
        if !driver.run_until(self, end, |_, world| world.hosts.keyspaces().all(is_still)) {
            return fail(&mut driver.world, "a shard move is still unfinished");
        }
        for node in driver.world.up() {
            self.unsent.extend(driver.world.hosts.keyspaces().map(|it| (node, it.clone())));
        }
        let end = driver.world.now() + election * ELECTIONS_MAX;
        while let Some((node, keyspace)) =
            self.unsent.first().filter(|_| driver.world.violations.is_empty())
        {
            let what =
                format!("keyspace {} still rejects writes on {}", keyspace.name, name(*node));
            for (node, keyspace) in core::mem::take(&mut self.unsent) {
                let request = write(&keyspace, node, driver.world.params.may_exceed_quota());
                self.pending.send(node, node, keyspace, request, &mut driver.world);
            }
            if !driver.run_until(self, end, |it, _| it.pending.is_empty()) {
                return fail(&mut driver.world, &what);
            }
            let again = driver.world.now() + election;
            driver.run_until(self, again, |it, _| it.unsent.is_empty());
        }
    }
}

fn is_failure(response: &Response) -> bool {
    match response {
        Response::Service(response) => !response.is_ok(),
        other => matches!(other, Response::Error(_)),
    }
}

fn fail(world: &mut World, what: &str) {
    let what = format!("{what} after {ELECTIONS_MAX} election timeouts{}", world.hosts.shards());
    world.violations.push(Violation::new("settled", what));
}

/// Builds a write that needs space, or a no-op write if the keyspace `may_be_full`. In a sharded
/// keyspace, each node writes to a different shard.
fn write(keyspace: &Keyspace, node: usize, may_be_full: bool) -> Request {
    let key = Bytes::from(format!("settled-{node}"));
    let value = Bytes::from_static(b"value");
    let body = match keyspace.service {
        ServiceKind::Etcd if may_be_full => {
            let range = KeyRange::One(key);
            Body::Write(Command::DeleteRange(DeleteRange { range, want_previous: false }).into())
        }
        ServiceKind::Etcd => {
            let put = Put { key, value: Some(value), lease: Some(0), want_previous: false };
            Body::Write(Command::Put(put).into())
        }
        ServiceKind::Consul if !may_be_full => {
            let pair = consul::Target::Pair {
                key: format!("settled-{node}"),
                value,
                flags: 0,
                session: None,
            };
            let ops = vec![consul::Op::new(consul::Verb::Set, pair)];
            Body::Write(
                consul::Command::from(consul::Action::Txn { ops, wants_rows: false }).into(),
            )
        }
        ServiceKind::ZooKeeper if !may_be_full => {
            let connect = zookeeper::Command::Connect {
                id: 0,
                secret: value,
                timeout_ms: 10_000,
                seen: 0,
                source: 0,
            };
            Body::Write(connect.into())
        }
        _ => Body::Fence(0),
    };
    Request::new(Caller::Node, keyspace.id, body)
}
