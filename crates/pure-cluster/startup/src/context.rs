//! The state that is shared by all phases of startup: the configuration, the durable record, the
//! known addresses and the pending actions.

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
use metadata::version::Version;

/// The maximum number of addresses to learn from other nodes, and how long to keep them.
const CONTACTS_MAX: usize = 64;
const CONTACT_AGE_MAX: Duration = Duration::from_secs(10);

/// The maximum number of addresses to pass on to other nodes. Together with the node's own URLs,
/// they must fit in a query that release 0.1 accepts.
const CONTACTS_SHARED_MAX: usize = 8;

/// A log message is not repeated within this interval, and at most `LOG_LINES_MAX` messages are
/// logged in it.
const LOG_INTERVAL: Duration = Duration::from_secs(60);
const LOG_LINES_MAX: usize = 64;

/// The values that distinguish this process from every other process.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ProcessIdentity {
    /// A random number that is chosen when the process starts.
    pub nonce: u64,
    /// The wall-clock time at which the process started, in milliseconds. It keeps start numbers
    /// increasing even if the record is lost.
    pub wall_ms: u64,
}

/// The outcome of the current phase. It is not passed to the driver until the record has been
/// stored, because booting or exiting may depend on the record being durable.
#[derive(Debug)]
#[expect(clippy::large_enum_variant, reason = "there is only one instance per process")]
pub(crate) enum Decision {
    Undecided,
    /// A [`StartAction::Boot`] or [`StartAction::End`] that is waiting for the record to be stored.
    Pending(StartAction),
    /// The action has been passed to the driver. After a boot, the state machine waits for the new
    /// lane.
    Issued,
}

#[derive(Debug)]
pub(crate) struct StartContext {
    pub(crate) config: StartConfig,
    pub(crate) process: ProcessIdentity,
    pub(crate) now: Time,
    pub(crate) record: StartRecord,
    /// True if the record has a change that must be stored immediately.
    pub(crate) is_dirty: bool,
    /// The identity of the cluster that the node is about to join.
    pub(crate) joined_identity: Option<ClusterIdentity>,
    pub(crate) lookup: Option<Lookup>,
    /// The peer URLs that other nodes have reported, and when each was last reported.
    learned: BTreeMap<String, Time>,
    /// The peer URLs with which this node has had direct contact. Only these are passed on to other
    /// nodes, so that dead addresses eventually expire everywhere.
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

    /// Transitions to a new durable state. `Rejected` and `Disputed` are terminal states, and stop
    /// the process.
    pub(crate) fn enter(&mut self, state: StartState) {
        let before = &self.record.state;
        if state != *before {
            if matches!(before, StartState::Rejected(_) | StartState::Disputed(_)) {
                return;
            }
            invariant!(I282, state.may_follow(before), "{state:?} after {before:?}");
        }
        match &state {
            StartState::Disputed(caller) => self.end(End::Disputed(caller.clone())),
            StartState::Rejected(why) => self.end(End::Rejected(why.clone())),
            _ => {}
        }
        self.is_dirty |= self.record.state != state;
        self.record.state = state;
    }

    /// Returns the fields of the introduction that are the same in every phase.
    pub(crate) fn introduction(&self) -> Introduction {
        let identity = self.record.identity.map_or(0, |it| it.0);
        let newest_version = Version::NEWEST.0.into();
        Introduction { process: self.process.nonce, identity, newest_version, ..Default::default() }
    }

    pub(crate) const fn is_undecided(&self) -> bool {
        matches!(self.decision, Decision::Undecided)
    }

    /// Decides to boot the lane, unless a decision has already been made.
    pub(crate) fn boot(&mut self, plan: BootPlan) {
        if self.is_undecided() {
            self.decision = Decision::Pending(StartAction::Boot(plan));
        }
    }

    /// Decides to stop. This overrides a pending boot that has not been passed to the driver yet.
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

    /// Adds addresses to query.
    pub(crate) fn learn(&mut self, urls: &[String]) {
        for url in urls.iter().filter(|url| url.len() <= URL_BYTES_MAX) {
            if self.learned.len() < CONTACTS_MAX || self.learned.contains_key(url) {
                self.learned.insert(url.clone(), self.now);
            }
        }
    }

    /// Records direct contact with a node at the given addresses.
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

    /// Returns the client addresses of the seeds, excluding this node.
    pub(crate) fn endpoints(&self) -> impl Iterator<Item = &String> {
        let seeds = self.lookup.iter().flat_map(|it| &it.seeds);
        seeds.filter_map(|it| it.endpoint.as_ref()).take(CONTACTS_MAX)
    }

    /// Returns true if there is a seed other than this node, or if there may be one once all names
    /// are resolved.
    pub(crate) fn has_other_seeds(&self) -> bool {
        self.lookup.as_ref().is_none_or(|it| it.unresolved.is_some())
            || self.endpoints().next().is_some()
    }

    pub(crate) fn seed_urls(&self) -> impl Iterator<Item = &String> {
        self.lookup.iter().flat_map(|it| &it.seeds).map(|it| &it.peer_url).take(CONTACTS_MAX)
    }

    /// Returns the peer URLs of other nodes, both configured and learned.
    pub(crate) fn contacts(&self) -> BTreeSet<String> {
        let listed = self.config.policy.listed.iter().chain(&self.config.initial_members);
        let others = listed.filter(|it| !self.config.has_name(&it.name));
        others.flat_map(|it| &it.peer_urls).chain(self.learned.keys()).cloned().collect()
    }

    /// Returns the peer URLs that the configuration lists for the named member. If it is not
    /// listed, returns the URLs of the seeds.
    pub(crate) fn configured_for(&self, name: &str) -> Vec<String> {
        let listed = &self.config.policy.listed;
        if let Some(own) = listed.iter().find(|it| it.name == name) {
            return own.peer_urls.clone();
        }
        self.seed_urls().cloned().collect()
    }
}
