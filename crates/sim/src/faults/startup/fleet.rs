//! The state of the script: the machines, and what is on its way between them.

use super::calls::{Call, Pending};
use super::checks::{Ledger, Truth};
use super::links::Links;
use super::process::Process;
use super::routes::Routes;
use crate::hardware::host::local;
use crate::params::StartupParams;
use crate::record::trace::Traced;
use crate::record::{Violation, name};
use crate::world::World;
use base::prng::Prng;
use base::{ClusterIdentity, NodeId, RequestId, Time};
use bytes::Bytes;
use core::time::Duration;
use node::lane::Lane;
use node::lane::boot::{IDENTITY_FILE, Origin, origin_in};
use startup::End;
use std::collections::BTreeMap;

/// The first violation ends the script.
pub(super) type Verdict<T = ()> = Result<T, Violation>;

/// What a machine has beside its host.
#[derive(Debug, Default)]
pub(super) struct Machine {
    pub(super) url: String,
    /// The peer URLs of all members, as its configuration has them.
    pub(super) file: Vec<String>,
    /// The file of the startup record.
    pub(super) record: Vec<u8>,
    pub(super) truth: Truth,
    pub(super) process: Option<Process>,
    /// Why its last process has ended by itself.
    pub(super) end: Option<End>,
    /// After so many more writes of the record, it crashes during one.
    pub(super) stores_left: Option<u64>,
    /// It crashes after so many disk operations of its next boot.
    pub(super) boot_limit: Option<u64>,
}

/// A process before its first boot, or from one boot to the next. Its sockets end with it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Phase {
    pub(super) node: usize,
    pub(super) number: u64,
}

/// A future event of the script.
pub(super) enum Timer {
    Tick,
    Stored(Phase),
    Dial { from: Phase, peer: NodeId },
    Frame { connection: u64, frame: Bytes },
    Call { from: Phase, call: Box<Call> },
}

/// All machines.
pub(super) struct Fleet<'a> {
    pub(super) world: &'a mut World,
    pub(super) params: StartupParams,
    pub(super) prng: Prng,
    machines: Vec<Machine>,
    /// For each member, the machine that has its true directory.
    pub(super) homes: Vec<usize>,
    pub(super) routes: Routes,
    pub(super) links: Links,
    pub(super) pending: BTreeMap<RequestId, Pending>,
    pub(super) ledger: Ledger,
    /// Whether clients write only when the operator waits for that.
    pub(super) is_idle: bool,
    /// What the operator has done and the nodes have logged, a line each.
    pub(super) transcript: String,
}

impl<'a> Fleet<'a> {
    pub(super) fn new(world: &'a mut World, params: StartupParams, prng: Prng) -> Self {
        world.set_timer(Duration::ZERO, Timer::Tick);
        let mut routes = Routes::default();
        let file: Vec<String> = (0..params.members).map(|node| routes.allocate(node)).collect();
        let machine = |node| Machine {
            url: file.get(node).cloned().unwrap_or_default(),
            file: file.clone(),
            ..Machine::default()
        };
        Self {
            machines: (0..world.size()).map(machine).collect(),
            world,
            params,
            prng,
            homes: (0..params.members).collect(),
            routes,
            links: Links::default(),
            pending: BTreeMap::new(),
            ledger: Ledger::default(),
            is_idle: false,
            transcript: String::new(),
        }
    }

    pub(super) fn at(&self, node: usize) -> &Machine {
        self.machines.get(node).expect("the machine exists")
    }

    pub(super) fn at_mut(&mut self, node: usize) -> &mut Machine {
        self.machines.get_mut(node).expect("the machine exists")
    }

    pub(super) fn process(&mut self, node: usize) -> Option<&mut Process> {
        self.at_mut(node).process.as_mut()
    }

    pub(super) fn phase(&self, node: usize) -> Option<Phase> {
        self.at(node).process.as_ref().map(|it| it.phase)
    }

    pub(super) fn runs(&self, phase: Phase) -> bool {
        self.phase(phase.node) == Some(phase)
    }

    pub(super) fn lane(&self, node: usize) -> Option<&Lane> {
        self.world.hosts.at(node).lane.as_ref()
    }

    pub(super) fn identity(&self, node: usize) -> Option<ClusterIdentity> {
        self.lane(node)?.metadata()?.identity()
    }

    pub(super) fn origin(&mut self, node: usize) -> Option<Origin> {
        let file = self.world.hosts.at_mut(node).disk.memory().content(IDENTITY_FILE)?;
        origin_in(&Bytes::copy_from_slice(file)).ok()
    }

    /// The time on a machine's clock.
    pub(super) fn clock(&self, node: usize) -> Time {
        local(self.world.now(), self.world.hosts.at(node))
    }

    /// How long a packet takes.
    pub(super) fn latency(&mut self) -> Duration {
        self.prng.span(self.world.params.net.delay_min, self.world.params.net.delay_max)
    }

    /// Adds a line about a machine to the transcript.
    pub(super) fn log(&mut self, node: usize, what: &str) {
        let line = format!("{}: {what}", name(node));
        self.transcript += &format!("\n  {} {line}", self.world.now());
        self.world.trace(Traced::Startup, &[node as u64], || line);
    }

    /// Reports a violation by a machine.
    pub(super) fn fail(&mut self, checker: &'static str, node: usize, what: &str) {
        let what = format!("{} {what}, at {}", name(node), self.world.now());
        self.world.violations.push(Violation::new(checker, what));
    }
}
