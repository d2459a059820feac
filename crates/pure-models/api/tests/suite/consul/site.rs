//! A test harness with the state machine, a leader's timers, and the agents of several hosts. Time
//! is simulated, and calls take no time.

use agent::{Agent, CallError, Caller, Change, Options, Outcome, Output, Owner, Probe, Registry};
use api::consul::{Call, Context, Exchange, Reply, Served, Step, WaitEnd, route};
use api::consul::{Description, Local, PermitCheck, Permits, is_local, link, node_at, route_local};
use base::codec::{Codec, Reader};
use base::consistency::Freshness;
use base::{KeyspaceId, NodeId, Time};
use consul::{
    Action, Command, Health, Machine, Node, Query, Read, Rejection, Response, Secret, Uuid,
};
use model::contract::{DataModel, Query as _};
use model::machine::snapshot::{Frozen, Restore};
use model::quota::{Admission, Space};
use model::session::SessionTime;
use model::{BadRequest, Version};
use serde_json::Value as Json;
use std::cell::Cell;
use std::collections::BTreeMap;
use std::time::Duration;

/// The maximum number of checks that each agent runs.
pub(super) const PROBES_MAX: usize = 16;
/// The maximum number of polls that an agent may need to become idle.
const POLLS_MAX: usize = 50_000;

thread_local!(pub(super) static IDS: Cell<u128> = const { Cell::new(100) });

pub(super) struct Site {
    pub(super) machine: Machine,
    /// The client's request context.
    pub(super) context: Context,
    /// The current log time, which is also the time of every agent.
    pub(super) now_ms: u64,
    pub(super) quota: u64,
    pub(super) version: Version,
    /// The boot ID that the next agent to start will read.
    pub(super) boot_id: Option<Uuid>,
    pub(super) hosts: Vec<Host>,
    /// The host whose agent the client calls.
    at: usize,
    /// The time at which the leader last renewed each timer. This is not recorded in the log.
    renewed: BTreeMap<i64, u64>,
}

pub(super) struct Host {
    pub(super) agent: Agent,
    /// The secret of the agent's own token.
    pub(super) token: String,
    pub(super) condition: Condition,
    /// The result of the host's probes.
    pub(super) health: Health,
    /// The probes that the agent has run.
    pub(super) probes: Vec<Probe>,
    /// The calls that the agent has made.
    pub(super) calls: Vec<agent::Call>,
    /// The services that the agent has reported to the operator as rejected.
    pub(super) rejected: Vec<String>,
    /// The agent's saved definitions.
    saved: Vec<u8>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Condition {
    Connected,
    /// The agent's calls are lost.
    CutOff,
    /// The agent's calls arrive, but the responses are lost.
    ResponsesLost,
    Dead,
}

#[track_caller]
pub(super) fn json_of(reply: &Reply) -> Json {
    assert_eq!(reply.status, 200, "{}", text_of(reply));
    serde_json::from_slice(&reply.body).unwrap_or_default()
}

pub(super) fn text_of(reply: &Reply) -> String {
    String::from_utf8_lossy(&reply.body).into()
}

pub(super) fn time_at(ms: u64) -> Time {
    Time::ZERO + Duration::from_millis(ms)
}

impl Site {
    /// Creates an empty keyspace without agents.
    pub(super) fn new() -> Self {
        let context = Context {
            settings: Default::default(),
            node: "h1".into(),
            is_remote: false,
            secret: Some(String::new()),
            random: || IDS.replace(IDS.get() + 1),
            wall_ms: 0,
        };
        Self {
            machine: Machine::new(KeyspaceId(2)),
            context,
            now_ms: 0,
            quota: 1 << 40,
            version: Version::NEWEST,
            boot_id: Some(Uuid(1)),
            hosts: Vec::new(),
            at: 0,
            renewed: BTreeMap::new(),
        }
    }

    /// Creates a site with `count` hosts, starting with `h1` at 10.0.0.1. The client is on the
    /// first host.
    pub(super) fn with_hosts(count: usize) -> Self {
        let mut site = Self::new();
        for number in 1..=count {
            site.add_host(node_at(&format!("h{number}"), &format!("10.0.0.{number}")));
        }
        site
    }

    /// Adds a host and returns its index.
    pub(super) fn add_host(&mut self, node: Node) -> usize {
        let mut saved = Vec::new();
        Registry::default().put(&mut saved);
        self.hosts.push(Host {
            agent: self.new_agent(node),
            token: String::new(),
            condition: Condition::Connected,
            health: Health::Passing,
            probes: Vec::new(),
            calls: Vec::new(),
            rejected: Vec::new(),
            saved,
        });
        self.settle();
        self.hosts.len() - 1
    }

    pub(super) fn new_agent(&self, node: Node) -> Agent {
        let interval = self.context.settings.heartbeat_interval;
        let started_ms = self.now_ms + 1;
        Agent::new(Options {
            node,
            started_ms,
            boot_id: self.boot_id,
            interval,
            probes_max: PROBES_MAX,
        })
    }

    /// Stops an agent, and restarts it after a pause from its saved state and these files.
    pub(super) fn restart_agent(&mut self, at: usize, pause_ms: u64, files: &Change) {
        let statuses = self.hosts[at].agent.statuses(self.now(), self.now_ms);
        self.hosts[at].condition = Condition::Dead;
        self.wait(pause_ms);
        let host = &self.hosts[at];
        let mut agent = self.new_agent(host.agent.node().clone());
        let saved = Registry::take(&mut Reader::new(host.saved.clone().into())).unwrap();
        agent.install(agent.plan_from(saved, files, &Caller::default()).unwrap(), self.now());
        agent.restore_statuses(statuses, self.now(), self.now_ms);
        self.hosts[at].agent = agent;
        self.hosts[at].condition = Condition::Connected;
        self.settle();
    }

    /// Moves the client to a host.
    pub(super) fn visit(&mut self, at: usize) {
        self.at = at;
        self.context.node.clone_from(&self.hosts[at].agent.node().name);
    }

    pub(super) fn now(&self) -> Time {
        time_at(self.now_ms)
    }

    pub(super) fn route(&self, method: &str, path: &str, body: &str) -> Result<Call, Reply> {
        route(method, &format!("/v1/{path}"), body.to_owned().into(), &self.context)
    }

    pub(super) fn apply(&mut self, command: &Command) -> Response {
        let index = self.machine.applied().next();
        let body = self.machine.encode_own(command);
        self.machine.apply(index, self.now_ms, &body, &|| true).unwrap().unwrap().unwrap()
    }

    /// Serves a request, and lets the agents process its effects.
    pub(super) fn call(&mut self, method: &str, path: &str, body: &str) -> Reply {
        let target = format!("/v1/{path}");
        let result = if is_local(target.split('?').next().unwrap()) {
            route_local(method, &target, body.to_owned().into(), &self.context)
                .and_then(|local| self.serve_local(local))
        } else {
            self.route(method, path, body).map(|call| self.exchange(call))
        };
        self.settle();
        result.unwrap_or_else(|reply| reply)
    }

    fn serve_local(&mut self, local: Local) -> Result<Reply, Reply> {
        let secret = self.context.secret.clone().unwrap();
        let now = self.now();
        let writes = local.writes();
        let check = PermitCheck {
            secret: Secret::of(&secret),
            writes,
            now,
            last_heard: now,
            wall_ms: self.now_ms,
        };
        let permit = Permits::new(true).on_result(&check, self.own_rights(&secret, writes))?;
        let agent = &mut self.hosts[self.at].agent;
        match local {
            Local::Change(change) => {
                self.change(self.at, &change, &Caller { permit, owner: Owner::Token(secret) })?;
            }
            Local::Update { id, outcome } => _ = agent.update(&id, outcome, &permit, now)?,
            Local::View(view) => return Ok((view.render)(&agent.view(&permit, &view.wanted))),
            Local::Describe(render) => {
                return Ok(render(&Description::new(agent, None, Some(&permit))));
            }
            Local::Metrics(render) => {
                return Ok(render(&Description::for_metrics(agent, None, &permit)?));
            }
            Local::Control(_) => panic!("only a process serves this"),
        }
        Ok(Reply::done())
    }

    /// Returns the servers' response when an agent looks up its caller's token.
    pub(super) fn own_rights(&mut self, secret: &str, writes: bool) -> Result<Response, CallError> {
        let read = Read::OwnRights { node: self.context.node.clone(), writes };
        self.link(secret, &agent::Call::Read { read, is_stale: false })
    }

    /// Saves and applies a change to an agent's definitions.
    pub(super) fn change(&mut self, at: usize, change: &Change, by: &Caller) -> Result<(), Reply> {
        let now = self.now();
        let host = &mut self.hosts[at];
        let registry = host.agent.plan(change, by, now)?;
        host.saved.clear();
        registry.put(&mut host.saved);
        host.agent.install(registry, now);
        Ok(())
    }

    /// Delivers an agent's call. The servers must be able to decode every call.
    pub(super) fn link(&mut self, secret: &str, call: &agent::Call) -> Result<Response, CallError> {
        let context = Context { secret: Some(secret.into()), ..self.context.clone() };
        let target = link::target(&context.settings) + &link::parameters(call);
        let routed = route("PUT", &target, link::encode(call).into(), &context);
        let reply = self.exchange(routed.unwrap_or_else(|it| panic!("{call:?}: {}", text_of(&it))));
        link::decode(reply.status, reply.body)
    }

    /// Lets every agent perform its pending work.
    pub(super) fn settle(&mut self) {
        for at in 0..self.hosts.len() {
            if self.hosts[at].condition != Condition::Dead {
                assert!((0..POLLS_MAX).any(|_| !self.poll(at)), "an agent does not come to rest");
            }
        }
    }

    /// Polls one agent. Returns true if it had work to do.
    fn poll(&mut self, at: usize) -> bool {
        let now = self.now();
        let outputs = self.hosts[at].agent.poll(now);
        let is_busy = !outputs.is_empty();
        for output in outputs {
            let host = &mut self.hosts[at];
            match output {
                Output::Call { id, owner, call } => {
                    let result = self.carry(at, owner, &call);
                    self.hosts[at].agent.on_result(id, result, now);
                    self.hosts[at].calls.push(call);
                }
                Output::Probe { attempt, probe, .. } => {
                    let outcome = Outcome { status: host.health, output: String::new() };
                    host.agent.on_outcome(attempt, outcome, now);
                    host.probes.push(*probe);
                }
                Output::Reap => self.change(at, &Change::Reap, &Caller::default()).unwrap(),
                Output::Rejected { service, .. } => host.rejected.push(service),
                Output::Cancel(_) | Output::StatusChanged | Output::Contact(_) => {}
            }
        }
        is_busy
    }

    fn carry(
        &mut self,
        at: usize,
        owner: Owner,
        call: &agent::Call,
    ) -> Result<Response, CallError> {
        let secret = match owner {
            Owner::Agent | Owner::Files => self.hosts[at].token.clone(),
            Owner::Token(secret) => secret,
        };
        let lost = Err(CallError::Unavailable("no reply".into()));
        match self.hosts[at].condition {
            Condition::Connected => self.link(&secret, call),
            Condition::ResponsesLost => {
                _ = self.link(&secret, call);
                lost
            }
            Condition::CutOff | Condition::Dead => lost,
        }
    }

    fn exchange(&mut self, call: Call) -> Reply {
        let (mut exchange, mut step) = Exchange::begin(call);
        loop {
            step = match self.advance(&mut exchange, step) {
                Step::Reply(reply) => return reply,
                _ => exchange.on_wait_ended(WaitEnd::Deadline),
            };
        }
    }

    /// Runs an exchange until it has to wait or has a response.
    pub(super) fn advance(&mut self, exchange: &mut Exchange, mut step: Step) -> Step {
        let served = |response| Ok(Served { response, freshness: Freshness::LINEARIZABLE });
        loop {
            step = match step {
                Step::Read { query: Query { read: Read::Renew(timer), .. }, .. } => {
                    exchange.on_result(served(self.renew(timer)))
                }
                Step::Read { query, .. } if query.since() > self.version => {
                    exchange.on_result(Err(BadRequest::NeedsUpgrade.into()))
                }
                Step::Read { query, .. } => exchange.on_result(served(self.machine.query(&query))),
                Step::Write(command)
                    if model::contract::Command::since(&*command) > self.version =>
                {
                    exchange.on_result(Err(BadRequest::NeedsUpgrade.into()))
                }
                Step::Write(command) => exchange.on_result(served(self.propose(&command))),
                Step::RemoveServer(_) => exchange.on_removed(Ok(false)),
                Step::DescribeCluster => exchange.on_cluster(Ok(Default::default())),
                Step::FindContact => exchange.on_contact(None),
                Step::Wait(_) | Step::Reply(_) => return step,
            };
        }
    }

    fn propose(&mut self, command: &Command) -> Response {
        let space = Space {
            node: NodeId(1),
            quota: self.quota,
            is_sharded: false,
            history_max: None,
            is_disk_full: false,
            out_of_memory: None,
        };
        match self.machine.admit(command, &space, 0) {
            Admission::Fits(_) => self.apply(command),
            Admission::Rejected(_) | Admission::Undecided => self.machine.no_space(),
        }
    }

    /// Renews a timer. As on a real leader, only the first renewal after an election needs a log
    /// entry.
    fn renew(&mut self, timer: i64) -> Response {
        let Some(time) = self.machine.sessions().unwrap().time(timer) else {
            return Response { failures: Rejection::Missing.into(), ..Response::default() };
        };
        if time.fixed {
            self.apply(&Action::Renew { new_leader: false, ids: vec![timer] }.into());
        }
        self.renewed.insert(timer, self.now_ms);
        Response::default()
    }

    /// Simulates an election. The new leader does not know about renewals on the old one.
    pub(super) fn elect(&mut self) {
        self.renewed.clear();
        self.apply(&Action::Renew { new_leader: true, ids: Vec::new() }.into());
    }

    /// Returns a timer's expiry time based on its last renewal, or 0 if this leader has not renewed
    /// it.
    fn renewed_end(&self, time: &SessionTime) -> u64 {
        self.renewed.get(&time.id).map_or(0, |at| at + time.ttl_ms)
    }

    /// Advances time. At each event, the leader eagerly proposes the expiry of every timer that it
    /// has not renewed.
    pub(super) fn wait(&mut self, ms: u64) {
        let end = self.now_ms + ms;
        while self.now_ms < end {
            let timers = self.machine.sessions().unwrap().owned();
            let timers = timers.map(|it| it.end().max(self.renewed_end(&it)));
            let running = self.hosts.iter().filter(|it| it.condition != Condition::Dead);
            let agents = running.filter_map(|it| it.agent.deadline());
            let next = timers.chain(agents.map(|it| it.millis_since(Time::ZERO))).min();
            self.now_ms = next.unwrap_or(end).clamp(self.now_ms + 1, end);
            let timers = self.machine.sessions().unwrap().owned();
            let ids: Vec<i64> =
                timers.filter(|it| self.renewed_end(it) <= self.now_ms).map(|it| it.id).collect();
            if !ids.is_empty() {
                self.apply(&Action::Expire { ids }.into());
            }
            self.settle();
        }
    }

    #[track_caller]
    pub(super) fn get(&mut self, path: &str) -> Json {
        json_of(&self.call("GET", path, ""))
    }

    #[track_caller]
    pub(super) fn put(&mut self, path: &str, body: &str) -> Json {
        json_of(&self.call("PUT", path, body))
    }

    #[track_caller]
    pub(super) fn send(&mut self, path: &str, body: &Json) -> Json {
        self.put(path, &body.to_string())
    }

    #[track_caller]
    pub(super) fn register(&mut self, service: &Json) {
        self.send("agent/service/register", service);
    }

    #[track_caller]
    pub(super) fn session(&mut self, body: &str) -> String {
        self.put("session/create", body)["ID"].as_str().unwrap().into()
    }

    /// Returns the keys of the JSON object at `path`, joined by spaces.
    #[track_caller]
    pub(super) fn names(&mut self, path: &str) -> String {
        let names: Vec<String> = self.get(path).as_object().unwrap().keys().cloned().collect();
        names.join(" ")
    }

    /// Returns the status of a check in the catalog, or an empty string if it does not exist.
    #[track_caller]
    pub(super) fn status(&mut self, node: &str, id: &str) -> String {
        let checks = self.get(&format!("health/node/{node}"));
        let check = checks.as_array().unwrap().iter().find(|it| it["CheckID"] == id);
        check.and_then(|it| it["Status"].as_str()).unwrap_or_default().into()
    }

    pub(super) fn with_secret<T>(&mut self, secret: &str, run: impl FnOnce(&mut Self) -> T) -> T {
        let before = self.context.secret.replace(secret.into());
        let result = run(self);
        self.context.secret = before;
        result
    }

    /// Restarts the state machine from a checkpoint.
    pub(super) fn restart(&mut self) {
        let mut frozen = Frozen::of(&self.machine);
        let mut restore = Restore::new(KeyspaceId(2));
        while let Some(chunk) = frozen.next_chunk() {
            restore.add(&chunk).unwrap();
        }
        let restored: Machine = restore.finish().unwrap();
        assert_eq!(
            (restored.hash(), restored.summary()),
            (self.machine.hash(), self.machine.summary())
        );
        self.machine = restored;
    }
}
