//! What all states of a start share: the configuration, the record, the known addresses and the output.

use crate::action::{BootPlan, End, LogLevel, StartAction};
use crate::config::{Lookup, StartConfig};
use crate::message::Introduction;
use crate::record::{StartRecord, StartState};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;
use base::limits::URL_BYTES_MAX;
use base::{ClusterIdentity, Time, invariant};
use core::time::Duration;

/// How many addresses a node takes from other nodes, and for how long.
const CONTACTS_MAX: usize = 64;
const CONTACT_AGE_MAX: Duration = Duration::from_secs(10);

/// How many of them it passes on. With its own URLs they fit into a question to release 0.1.
const CONTACTS_SHARED_MAX: usize = 8;

/// A line is not repeated within this time, in which at most so many are logged.
const LOG_INTERVAL: Duration = Duration::from_secs(60);
const LOG_LINES_MAX: usize = 64;

/// What distinguishes one process from all others.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ProcessIdentity {
    /// A random number.
    pub nonce: u64,
    /// The wall clock at its start, in milliseconds. It keeps the numbers of starts rising after the loss of a record.
    pub wall_ms: u64,
}

/// How the current phase ends. The driver hears of it only once the record is stored, because a boot or an exit may depend on
/// what the record says.
#[derive(Debug)]
#[expect(clippy::large_enum_variant, reason = "a process has only one")]
pub(crate) enum Decision {
    Undecided,
    /// A [`StartAction::Boot`] or [`StartAction::End`] that waits for the record.
    Pending(StartAction),
    /// The driver has been told, and the machine waits for the next lane, if there is one.
    Issued,
}

#[derive(Debug)]
pub(crate) struct StartContext {
    pub(crate) config: StartConfig,
    pub(crate) process: ProcessIdentity,
    pub(crate) now: Time,
    pub(crate) record: StartRecord,
    /// Whether the record has changed in a way that must be stored at once.
    pub(crate) is_dirty: bool,
    /// The identity of the cluster that the next boot joins.
    pub(crate) joined_identity: Option<ClusterIdentity>,
    pub(crate) lookup: Option<Lookup>,
    /// The peer URLs that other nodes have named, and when they last did.
    learned: BTreeMap<String, Time>,
    /// Those at which a node has answered or called. Only they are passed on, so a dead address is forgotten.
    met: BTreeMap<String, Time>,
    logged: BTreeMap<String, Time>,
    pub(crate) out: Vec<StartAction>,
    pub(crate) decision: Decision,
}

impl StartContext {
    pub(crate) const fn new(
        config: StartConfig,
        process: ProcessIdentity,
        record: StartRecord,
        now: Time,
    ) -> Self {
        Self {
            config,
            process,
            now,
            record,
            is_dirty: false,
            joined_identity: None,
            lookup: None,
            learned: BTreeMap::new(),
            met: BTreeMap::new(),
            logged: BTreeMap::new(),
            out: Vec::new(),
            decision: Decision::Undecided,
        }
    }

    /// Changes the durable state. A refusal and a dispute are final, and end the process.
    pub(crate) fn enter(&mut self, state: StartState) {
        let before = &self.record.state;
        if state != *before {
            if matches!(before, StartState::Refused(_) | StartState::Disputed(_)) {
                return;
            }
            invariant!(I282, state.may_follow(before), "{state:?} after {before:?}");
        }
        match &state {
            StartState::Disputed(caller) => self.end(End::Disputed(caller.clone())),
            StartState::Refused(why) => self.end(End::Refused(why.clone())),
            _ => {}
        }
        self.is_dirty |= self.record.state != state;
        self.record.state = state;
    }

    /// The part of an introduction that is the same in all states.
    pub(crate) fn introduction(&self) -> Introduction {
        let identity = self.record.identity.map_or(0, |it| it.0);
        Introduction { process: self.process.nonce, identity, ..Introduction::default() }
    }

    pub(crate) const fn is_undecided(&self) -> bool {
        matches!(self.decision, Decision::Undecided)
    }

    /// Decides to boot the lane, unless there is a decision already.
    pub(crate) fn boot(&mut self, plan: BootPlan) {
        if self.is_undecided() {
            self.decision = Decision::Pending(StartAction::Boot(plan));
        }
    }

    /// Decides to stop. This overrides a boot that the driver has not been told about.
    pub(crate) fn end(&mut self, end: End) {
        if !matches!(self.decision, Decision::Issued) {
            self.decision = Decision::Pending(StartAction::End(end));
        }
    }

    pub(crate) fn log(&mut self, level: LogLevel, line: String) {
        if !self.logged.contains_key(&line) && self.logged.len() < LOG_LINES_MAX {
            self.logged.insert(line.clone(), self.now);
            self.out.push(StartAction::Log(level, line));
        }
    }

    /// Takes note of addresses at which to ask.
    pub(crate) fn learn(&mut self, urls: &[String]) {
        for url in urls.iter().filter(|url| url.len() <= URL_BYTES_MAX) {
            if self.learned.len() < CONTACTS_MAX || self.learned.contains_key(url) {
                self.learned.insert(url.clone(), self.now);
            }
        }
    }

    /// Takes note of a node that runs at these addresses.
    pub(crate) fn meet(&mut self, urls: &[String]) {
        self.learn(urls);
        for url in urls.iter().filter(|url| self.learned.contains_key(*url)) {
            self.met.insert(url.clone(), self.now);
        }
    }

    pub(crate) fn met(&self) -> Vec<String> {
        self.met.keys().take(CONTACTS_SHARED_MAX).cloned().collect()
    }

    pub(crate) fn expire(&mut self) {
        self.learned.retain(|_, at| self.now.since(*at) < CONTACT_AGE_MAX);
        self.met.retain(|_, at| self.now.since(*at) < CONTACT_AGE_MAX);
        self.logged.retain(|_, at| self.now.since(*at) < LOG_INTERVAL);
    }

    /// The client addresses of the other seeds.
    pub(crate) fn endpoints(&self) -> impl Iterator<Item = &String> {
        let seeds = self.lookup.iter().flat_map(|it| &it.seeds);
        seeds.filter_map(|it| it.endpoint.as_ref()).take(CONTACTS_MAX)
    }

    /// Whether some seed is another server, or may turn out to be one.
    pub(crate) fn has_other_seeds(&self) -> bool {
        self.lookup.as_ref().is_none_or(|it| it.unresolved.is_some())
            || self.endpoints().next().is_some()
    }

    pub(crate) fn seed_urls(&self) -> impl Iterator<Item = &String> {
        self.lookup.iter().flat_map(|it| &it.seeds).map(|it| &it.peer_url).take(CONTACTS_MAX)
    }

    /// The peer URLs of other nodes that are listed or were learned.
    pub(crate) fn contacts(&self) -> BTreeSet<String> {
        let listed = self.config.policy.listed.iter().chain(&self.config.founders);
        let others = listed.filter(|it| !self.config.is_called(&it.name));
        others.flat_map(|it| &it.peer_urls).chain(self.learned.keys()).cloned().collect()
    }

    /// The peer URLs that the configuration has for this member: its own, or else those of the seeds.
    pub(crate) fn configured_for(&self, name: &str) -> Vec<String> {
        let listed = &self.config.policy.listed;
        if let Some(own) = listed.iter().find(|it| it.name == name) {
            return own.peer_urls.clone();
        }
        self.seed_urls().cloned().collect()
    }
}
