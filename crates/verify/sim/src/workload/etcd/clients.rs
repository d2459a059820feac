//! Drives the simulated clients. Each sends requests on its connection, and records their outcomes
//! in the history.

use crate::check::etcd::replay;
use crate::params::LoadParams;
use crate::record::Violation;
use crate::record::history::{History, Op, Operation, Outcome};
use crate::workload::etcd::client_model::{ClientModel, SharedClientState};
use crate::workload::etcd::connection::Connection;
use crate::workload::etcd::wire;
use crate::workload::etcd::wire::codec::Codec;
use crate::workload::{Signal, generate};
use crate::world::script::ScriptAction;
use crate::world::{Message, World};
use base::prng::Prng;
use base::{RequestId, Time};
use core::time::Duration;
use etcd::{Command, DeleteRange, KeyRange, Put};
use model::Unavailable;
use node::event::{Event, RequestError, Response};
use std::collections::{BTreeMap, VecDeque};

/// The client index used for probes and other requests that belong to no client.
const NO_CLIENT: usize = usize::MAX;

enum ClientTimer {
    /// A client's think time has ended.
    Next(usize),
    /// A request has timed out.
    Timeout(RequestId),
}

/// All simulated clients.
#[derive(Debug)]
pub(crate) struct SimClients {
    common: SharedClientState,
    clients: Vec<(ClientModel, Connection)>,
    codec: Codec,
    timeout: Duration,
    /// The history index of each pending request.
    waiting: BTreeMap<RequestId, usize>,
    /// Whether the clients have stopped starting new operations.
    stopped: bool,
    /// The upcoming recovery probes, if a script supplies them.
    scripted_probes: VecDeque<Operation>,
}

impl SimClients {
    /// Creates the clients and schedules their first requests.
    pub(crate) fn new(prng: Prng, world: &mut World) -> Self {
        let LoadParams { clients, holders, timeout, pipeline, .. } = world.params.load;
        let quota = world.params.may_exceed_quota();
        let mut common = SharedClientState::new(world.params.load.clone(), prng, quota);
        let client = |it| (ClientModel::new(it, &mut common), Connection::new(pipeline));
        let clients: Vec<_> = (0..clients + holders).map(client).collect();
        for (client, (model, _)) in clients.iter().enumerate() {
            world.set_timer(model.pause(&mut common), ClientTimer::Next(client));
        }
        Self {
            common,
            clients,
            codec: Codec::new(),
            timeout,
            waiting: BTreeMap::new(),
            stopped: false,
            scripted_probes: VecDeque::new(),
        }
    }

    /// Stops starting new operations. Pending operations run to completion.
    pub(crate) const fn stop(&mut self) {
        self.stopped = true;
    }

    /// Ensures that future values differ from those that a script writes.
    pub(crate) const fn separate_values(&mut self) {
        self.common.values = 1 << 40;
    }

    /// Returns true if no request is pending and no idempotent write needs a retry.
    pub(crate) fn idle(&self) -> bool {
        self.waiting.is_empty() && !self.clients.iter().any(|(model, _)| model.needs_retry())
    }

    /// Returns true if this request is still pending.
    pub(crate) fn waits(&self, id: RequestId) -> bool {
        self.waiting.contains_key(&id)
    }

    /// Handles the clients' timers, and the requests from a script.
    pub(crate) fn on_message(
        &mut self,
        message: &Message,
        world: &mut World,
        history: &mut History,
    ) {
        match message.get() {
            Some(ClientTimer::Next(client)) => self.send_next(*client, world, history),
            Some(ClientTimer::Timeout(id)) => self.give_up(*id, world, history),
            None => {}
        }
        match message.get() {
            Some(Signal::Perform(ScriptAction::Call { client, node, what })) => {
                self.send(*client, *node, what.clone(), world, history);
            }
            Some(Signal::Perform(ScriptAction::Probe(what))) => {
                self.scripted_probes.push_back(what.clone())
            }
            _ => {}
        }
    }

    /// Sends a client's next requests, until its pipeline is full.
    fn send_next(&mut self, client: usize, world: &mut World, history: &mut History) {
        while let Some((model, connection)) = self.clients.get_mut(client) {
            connection.end_pause();
            let must_wait = connection.is_full() || !connection.is_idle() && model.is_sequential();
            if must_wait || self.stopped && !model.needs_retry() {
                return;
            }
            let node = connection.connect(&world.up(), &mut self.common.prng);
            let what = model.next_request(&mut self.common);
            if node.and_then(|node| self.send(client, node, what, world, history)).is_none() {
                node.into_iter().for_each(|node| self.disconnect(client, node));
                return self.schedule_with_backoff(client, world);
            }
        }
    }

    fn disconnect(&mut self, client: usize, node: usize) {
        if let Some((_, connection)) = self.clients.get_mut(client) {
            connection.close(node);
        }
    }

    /// Stops waiting for a request, and returns its history index.
    fn complete(&mut self, id: RequestId, history: &History) -> Option<usize> {
        let index = self.waiting.remove(&id)?;
        if let Some((_, connection)) = self.clients.get_mut(history.ops.get(index)?.client) {
            connection.on_completed();
        }
        Some(index)
    }

    /// Sends a probe write to `node`, independently of the clients.
    pub(crate) fn send_probe(
        &mut self,
        node: usize,
        world: &mut World,
        history: &mut History,
    ) -> Option<RequestId> {
        let what = self.probe(node);
        self.send(NO_CLIENT, node, what, world, history)
    }

    /// Sends a request that a scenario spells out.
    pub(crate) fn send_manual(
        &mut self,
        node: usize,
        what: Operation,
        world: &mut World,
        history: &mut History,
    ) -> Option<RequestId> {
        self.send(NO_CLIENT, node, what, world, history)
    }

    /// Sends a probe for the recovery check. That check also runs during a script replay, where the
    /// script only supplies the writes.
    pub(crate) fn send_recovery_probe(
        &mut self,
        node: usize,
        world: &mut World,
        history: &mut History,
    ) -> Option<RequestId> {
        let what = self.scripted_probes.pop_front().unwrap_or_else(|| self.probe(node));
        world.record_step(|| ScriptAction::Probe(what.clone()));
        self.send_unrecorded(NO_CLIENT, node, what, world, history)
    }

    /// Returns a probe write for `node`. If there is a quota, the probe is a delete, which needs no
    /// space.
    fn probe(&mut self, node: usize) -> Operation {
        let key = format!("k{node}").into();
        let command = if self.common.quota {
            Command::DeleteRange(DeleteRange { range: KeyRange::One(key), want_previous: false })
        } else {
            let value = self.common.value();
            Command::Put(generate::put(&mut self.common.prng, key, &value))
        };
        Operation::Write(command, None)
    }

    /// Sends a write of several kilobytes to a node, to grow the log.
    pub(crate) fn fill_log(
        &mut self,
        node: usize,
        world: &mut World,
        history: &mut History,
    ) -> Option<RequestId> {
        let value = self.common.value() + &"-".repeat(5_000);
        let key = "k0".into();
        let lease = Some(0);
        let put = Put { key, value: Some(value.into()), lease, want_previous: false };
        self.send_unrecorded(
            NO_CLIENT,
            node,
            Operation::Write(Command::Put(put), None),
            world,
            history,
        )
    }

    /// Handles a response, and returns the history index of its request.
    pub(crate) fn on_response(
        &mut self,
        id: RequestId,
        response: &Response,
        recovered_at: Option<Time>,
        world: &mut World,
        history: &mut History,
    ) -> Option<usize> {
        let index = self.complete(id, history)?;
        let op = history.ops.get_mut(index)?;
        // Compare with the start of the request, because a read that waits for on-disk values uses
        // the state from when it started.
        if recovered_at.is_some_and(|at| at < op.invoke.time) {
            op.process = None;
        }
        let outcome = wire::translate_response(
            &mut self.codec,
            &op.what,
            response.clone(),
            world.hosts.at(op.node).id,
        );
        let client = op.client;
        if self.record_outcome(index, outcome, world, history) {
            self.schedule_with_backoff(client, world)
        } else {
            self.schedule_next(client, world)
        }
        Some(index)
    }

    /// Records the outcome of a request. Returns true if the request failed.
    fn record_outcome(
        &mut self,
        index: usize,
        outcome: Result<Outcome, String>,
        world: &mut World,
        history: &mut History,
    ) -> bool {
        let Some(op) = history.ops.get_mut(index) else { return false };
        op.outcome = outcome.unwrap_or_else(|what| {
            world.violations.push(Violation::new("api", what));
            Outcome::Unknown
        });
        match &op.outcome {
            Outcome::Ok(_) => world.counts.ok += 1,
            Outcome::Failed(RequestError::Unavailable(Unavailable::NoSpace)) => {
                world.counts.no_space += 1
            }
            Outcome::Failed(_) => world.counts.failed += 1,
            Outcome::Unknown => world.counts.unknown += 1,
        }
        if op.outcome != Outcome::Unknown {
            op.complete = Some(world.at());
            op.applied_then = world.applied();
        }
        if let Some((model, _)) = self.clients.get_mut(op.client) {
            model.on_outcome(op, &mut self.common);
        }
        matches!(op.outcome, Outcome::Failed(_))
    }

    /// Times out a request, and makes its client reconnect. The request may still take effect.
    fn give_up(&mut self, id: RequestId, world: &mut World, history: &History) {
        if let Some(op) = self.complete(id, history).and_then(|index| history.ops.get(index)) {
            world.counts.unknown += 1;
            world.deliver(op.node, Event::Forget { id });
            self.disconnect(op.client, op.node);
            self.schedule_next(op.client, world);
        }
    }

    /// Breaks the connections to a node that went down. The outcomes of their pending requests
    /// remain unknown.
    pub(crate) fn on_node_down(&mut self, node: usize, world: &mut World, history: &History) {
        self.clients.iter_mut().for_each(|(_, connection)| connection.close(node));
        let at_node = |index: &usize| history.ops.get(*index).is_some_and(|op| op.node == node);
        let lost = self.waiting.iter().filter(|(_, index)| at_node(index));
        for id in lost.map(|(id, _)| *id).collect::<Vec<_>>() {
            if let Some(op) = self.complete(id, history).and_then(|index| history.ops.get(index)) {
                world.counts.unknown += 1;
                self.schedule_next(op.client, world);
            }
        }
    }

    fn schedule_next(&mut self, client: usize, world: &mut World) {
        self.pause(client, Duration::ZERO, world);
    }

    /// Schedules the next request with a backoff, so that immediate errors do not cause a busy
    /// loop.
    fn schedule_with_backoff(&mut self, client: usize, world: &mut World) {
        if client < self.clients.len() {
            let backoff = self.common.prng.span(Duration::ZERO, self.timeout / 8);
            self.pause(client, backoff, world);
        }
    }

    fn pause(&mut self, client: usize, backoff: Duration, world: &mut World) {
        if let Some((model, connection)) = self.clients.get_mut(client)
            && connection.begin_pause()
        {
            world.set_timer(model.pause(&mut self.common) + backoff, ClientTimer::Next(client));
        }
    }

    /// Sends a request to `node`. Returns `None` if the node is down or the API layer rejects the
    /// request.
    fn send(
        &mut self,
        client: usize,
        node: usize,
        what: Operation,
        world: &mut World,
        history: &mut History,
    ) -> Option<RequestId> {
        let id = self.send_unrecorded(client, node, what, world, history)?;
        let op = history.ops.last()?;
        world.record_step(|| ScriptAction::Call { client, node, what: op.what.clone() });
        Some(id)
    }

    /// Like `send`, but does not record the request in the run's script.
    fn send_unrecorded(
        &mut self,
        client: usize,
        node: usize,
        what: Operation,
        world: &mut World,
        history: &mut History,
    ) -> Option<RequestId> {
        let index = history.ops.len();
        let requested = wire::translate_request(&mut self.codec, &what, replay::tag(index));
        let invoke = world.at();
        let process = Some(world.hosts.at(node).process);
        let outcome = Outcome::Unknown;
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
        let request = match requested {
            Ok(request) => request,
            Err(why) => {
                history.ops.push(op(what));
                self.record_outcome(index, wire::rejected(&why), world, history);
                return None;
            }
        };
        let id = world.request(node, request)?;
        world.set_timer(self.timeout, ClientTimer::Timeout(id));
        self.waiting.insert(id, index);
        if let Some((_, connection)) = self.clients.get_mut(client) {
            world.counts.pipelined += u64::from(!connection.is_idle());
            connection.on_sent();
        }
        history.ops.push(op(what));
        Some(id)
    }
}
