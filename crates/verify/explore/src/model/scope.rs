//! Defines the bounds of a world: which actions may happen, how often and to which nodes.

use consensus::protocol::ProtocolKind;

/// The maximum count of each action.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub struct ActionCounts {
    /// Election timeouts; each begins at most one ballot.
    pub elections: u8,
    /// Commands of clients.
    pub proposals: u8,
    /// Losses of power; what was not synced may be lost.
    pub crashes: u8,
    /// Heartbeats of a node.
    pub ticks: u8,
    /// Linearizable reads.
    pub reads: u8,
    /// Transfers of leadership.
    pub transfers: u8,
    /// Pulls of missing entries before a campaign.
    pub pulls: u8,
    /// Checkpoints that are taken.
    pub checkpoints: u8,
    /// Checkpoints that are installed on another node.
    pub installs: u8,
    /// Disks that are lost.
    pub losses: u8,
    /// Replicas that regain their vote after a disk loss.
    pub repairs: u8,
}

/// The initial state.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Start {
    /// Three empty disks.
    Cold,
    /// n1 leads the first ballot, and all nodes know that its opening entry is committed.
    Led,
    /// As `Led`, and n1 and n3 have two more commands on disk that no node knows to be committed.
    Silent,
    /// Or n1 alone has two more commands on its disk, and n2, which leads the
    /// second ballot, alone its opening entry; all know of that ballot.
    Parted,
}

/// How disks complete pending writes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Sync {
    /// Everything that waits at once; a crash may keep any part of it.
    Whole,
    /// Any number of the writes that wait, in order.
    Each,
}

/// How many states a world has under one protocol.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Size {
    /// Exhausted by `cargo xtask test`.
    Short,
    /// Exhausted by `cargo xtask explore`.
    Long,
    /// Too large to exhaust, and used only to search for bugs.
    Vast,
}

/// One world.
#[derive(Clone, Copy, Debug)]
pub struct WorldSpec {
    /// What it is called.
    pub name: &'static str,
    /// What it is for.
    pub about: &'static str,
    /// The protocols under which it is explored.
    pub runs: &'static [(ProtocolKind, Size)],
    /// The one of this exploration.
    pub protocol: ProtocolKind,
    /// Where it begins.
    pub start: Start,
    /// What may happen.
    pub budget: ActionCounts,
    /// The nodes that may campaign after an election timeout.
    pub candidates: &'static [u64],
    /// Where clients may read.
    pub reading: &'static [u64],
    /// The nodes that may crash or lose their disk.
    pub may_fail: &'static [u64],
    /// Whether pre-votes are sent as messages. If not, the first request is always granted, which over-approximates a
    /// real voter.
    pub pre_votes: bool,
    /// The nodes whose disks sync in separate steps. The others sync at the end of each turn.
    pub slow: &'static [u64],
    /// How disks answer.
    pub sync: Sync,
    /// How long a command is.
    pub bytes: usize,
}

impl WorldSpec {
    /// Its name among the worlds of all protocols.
    #[must_use]
    pub fn full_name(&self) -> String {
        format!("{}/{}", self.protocol.name(), self.name)
    }
}

/// Nothing happens but what a scope adds.
pub const QUIET: WorldSpec = WorldSpec {
    name: "",
    about: "",
    runs: &[],
    protocol: ProtocolKind::Raft,
    start: Start::Led,
    budget: NOTHING,
    candidates: &[2, 3],
    reading: &[1, 2],
    may_fail: &[1, 2, 3],
    pre_votes: false,
    slow: &[1, 2, 3],
    sync: Sync::Whole,
    bytes: 1,
};

/// Nothing may happen.
pub const NOTHING: ActionCounts = ActionCounts {
    elections: 0,
    proposals: 0,
    crashes: 0,
    ticks: 0,
    reads: 0,
    transfers: 0,
    pulls: 0,
    checkpoints: 0,
    installs: 0,
    losses: 0,
    repairs: 0,
};
