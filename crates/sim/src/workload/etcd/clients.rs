//! Drives the simulated clients. Each sends one request at a time to a random node, and records the outcome in the
//! history.

use crate::check::etcd::replay;
use crate::params::LoadParams;
use crate::record::Violation;
use crate::record::history::{History, Op, Operation, Outcome};
use crate::workload::etcd::client_model::{ClientModel, SharedClientState};
use crate::workload::etcd::wire;
use crate::workload::etcd::wire::connection::ClientConnection;
use crate::workload::generate;
use crate::world::script::ScriptAction;
use crate::world::{Timer, World};
use base::RequestId;
use base::prng::Prng;
use core::time::Duration;
use kv::command::{Command, DeleteRange, KeyRange, Put};
use node::event::{RequestError, Response};
use std::collections::BTreeMap;

/// All simulated clients.
#[derive(Debug)]
pub struct SimClients {
    common: SharedClientState,
    clients: Vec<ClientModel>,
    connection: ClientConnection,
    timeout: Duration,
    /// The history index of each pending request.
    waiting: BTreeMap<RequestId, usize>,
    /// Whether clients have stopped starting new operations.
    stopped: bool,
}

impl SimClients {
    /// Creates the clients and schedules their first requests.
    pub fn new(params: LoadParams, quota: bool, prng: Prng, world: &mut World) -> Self {
        let (count, timeout) = (params.clients + params.holders, params.timeout);
        let mut common = SharedClientState::new(params, prng, quota);
        let clients: Vec<ClientModel> =
            (0..count).map(|it| ClientModel::new(it, &mut common)).collect();
        for (caller, client_model) in clients.iter().enumerate() {
            world.set_timer(client_model.pause(&mut common), Timer::Caller(caller));
        }
        let (connection, waiting) = (ClientConnection::new(), BTreeMap::new());
        Self { common, clients, connection, timeout, waiting, stopped: false }
    }

    /// Stops starting new operations. Pending ones run to completion.
    pub const fn stop(&mut self) {
        self.stopped = true;
    }

    /// Makes future values distinct from those that a script writes.
    pub(crate) const fn number_apart(&mut self) {
        self.common.values = 1 << 40;
    }

    /// Whether no request is pending and no numbered write needs a retry.
    #[must_use]
    pub fn idle(&self) -> bool {
        self.waiting.is_empty() && !self.clients.iter().any(ClientModel::needs_retry)
    }

    /// Whether this request is under way.
    #[must_use]
    pub fn waits(&self, id: RequestId) -> bool {
        self.waiting.contains_key(&id)
    }

    /// Sends a client's next request after its think time.
    pub fn on_timer(&mut self, caller: usize, world: &mut World, history: &mut History) {
        let Self { common, clients, stopped, .. } = self;
        let Some(client_model) = clients.get_mut(caller) else { return };
        if *stopped && !client_model.needs_retry() {
            return;
        }
        let node = common.prng.pick(&world.up()).copied();
        let what = client_model.next_request(common);
        if node.and_then(|node| self.ask(caller, node, what, world, history)).is_none() {
            self.schedule_with_backoff(caller, world);
        }
    }

    /// Sends a probe write to `node`, independently of the workload. Under a quota it is a delete, which needs no
    /// space.
    pub fn send_probe(
        &mut self,
        caller: usize,
        node: usize,
        world: &mut World,
        history: &mut History,
    ) -> Option<RequestId> {
        let key = format!("k{node}").into();
        let command = if self.common.quota {
            Command::DeleteRange(DeleteRange { range: KeyRange::One(key), want_previous: false })
        } else {
            let value = self.common.value();
            Command::Put(generate::put(&mut self.common.prng, key, &value))
        };
        self.ask(caller, node, Operation::Write(command, None), world, history)
    }

    /// Asks a node for a write of several kilobytes.
    pub fn fill_log(
        &mut self,
        node: usize,
        world: &mut World,
        history: &mut History,
    ) -> Option<RequestId> {
        let value = self.common.value() + &"-".repeat(5_000);
        let (key, lease) = ("k0".into(), Some(0));
        let put = Put { key, value: Some(value.into()), lease, want_previous: false };
        self.ask(usize::MAX, node, Operation::Write(Command::Put(put), None), world, history)
    }

    /// Handles a response and returns the history index of its request.
    pub fn on_answer(
        &mut self,
        id: RequestId,
        (answer, whole): (Response, bool),
        world: &mut World,
        history: &mut History,
    ) -> Option<usize> {
        let place = self.waiting.remove(&id)?;
        let op = history.ops.get_mut(place)?;
        op.process = op.process.filter(|_| !whole);
        let outcome =
            wire::translate_response(&mut self.connection, &op.what, answer, world.id(op.node));
        let client = op.client;
        if self.record_outcome(place, outcome, world, history) {
            self.schedule_with_backoff(client, world)
        } else {
            self.schedule_next(client, world)
        }
        Some(place)
    }

    /// Records the outcome of a request and returns whether it failed.
    fn record_outcome(
        &mut self,
        place: usize,
        outcome: Result<Outcome, String>,
        world: &mut World,
        history: &mut History,
    ) -> bool {
        let Some(op) = history.ops.get_mut(place) else { return false };
        op.outcome = outcome.unwrap_or_else(|what| {
            world.violations.push(Violation::new("api", what));
            Outcome::Unknown
        });
        match &op.outcome {
            Outcome::Ok(_) => world.counts.ok += 1,
            Outcome::Failed(RequestError::NoSpace) => world.counts.no_space += 1,
            Outcome::Failed(_) => world.counts.failed += 1,
            Outcome::Unknown => world.counts.unknown += 1,
        }
        if op.outcome != Outcome::Unknown {
            op.complete = Some(world.at());
            op.applied_then = world.applied();
        }
        if let Some(client_model) = self.clients.get_mut(op.client) {
            client_model.on_outcome(op, &mut self.common);
        }
        matches!(op.outcome, Outcome::Failed(_))
    }

    /// Handles a client timeout. The request may still take effect.
    pub fn on_timeout(&mut self, id: RequestId, world: &mut World, history: &History) {
        if let Some(op) = self.waiting.remove(&id).and_then(|place| history.ops.get(place)) {
            world.counts.unknown += 1;
            world.forget(op.node, id);
            self.schedule_next(op.client, world);
        }
    }

    /// Handles a node crash: the outcomes of its pending requests stay unknown.
    pub fn on_gone(&mut self, node: usize, world: &mut World, history: &History) {
        let at_node = |place: &usize| history.ops.get(*place).is_some_and(|op| op.node == node);
        let lost: Vec<(RequestId, usize)> = self
            .waiting
            .iter()
            .filter(|(_, place)| at_node(place))
            .map(|(id, place)| (*id, *place))
            .collect();
        for (id, place) in lost {
            self.waiting.remove(&id);
            world.counts.unknown += 1;
            if let Some(op) = history.ops.get(place) {
                self.schedule_next(op.client, world);
            }
        }
    }

    fn schedule_next(&mut self, caller: usize, world: &mut World) {
        if let Some(client_model) = self.clients.get(caller) {
            world.set_timer(client_model.pause(&mut self.common), Timer::Caller(caller));
        }
    }

    /// Adds a backoff, so that immediate errors do not cause a busy loop.
    fn schedule_with_backoff(&mut self, caller: usize, world: &mut World) {
        if let Some(client_model) = self.clients.get(caller) {
            let longer = self.common.prng.span(Duration::ZERO, self.timeout / 8);
            world.set_timer(client_model.pause(&mut self.common) + longer, Timer::Caller(caller));
        }
    }

    /// Sends a request to `node`. Returns `None` if the node is down or the API layer rejects the request.
    pub fn ask(
        &mut self,
        client: usize,
        node: usize,
        what: Operation,
        world: &mut World,
        history: &mut History,
    ) -> Option<RequestId> {
        let place = history.ops.len();
        let asked = wire::translate_request(&mut self.connection, &what, replay::tag(place));
        let (invoke, process, outcome) = (world.at(), Some(world.process(node)), Outcome::Unknown);
        let op = |what| Op {
            client,
            node,
            process,
            what,
            invoke,
            complete: None,
            applied_then: 0,
            outcome,
        };
        let request = match asked {
            Ok(request) => request,
            Err(why) => {
                history.ops.push(op(what));
                self.record_outcome(place, wire::refused(&why), world, history);
                return None;
            }
        };
        let id = world.ask(node, request)?;
        world.done(|| ScriptAction::Call { client, node, what: what.clone() });
        world.set_timer(self.timeout, Timer::ClientTimeout(id));
        self.waiting.insert(id, place);
        history.ops.push(op(what));
        Some(id)
    }
}
