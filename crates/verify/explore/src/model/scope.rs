//! Defines the bounds of a world: which actions may occur, how often, and on which nodes.

use consensus::protocol::ProtocolKind;

/// The maximum number of times that each kind of action may occur.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub struct ActionCounts {
    /// Election timeouts. Each one starts at most one new ballot.
    pub elections: u8,
    /// Client proposals.
    pub proposals: u8,
    /// Power failures, which may lose unsynced writes.
    pub crashes: u8,
    /// Heartbeat timer ticks.
    pub ticks: u8,
    /// Linearizable reads.
    pub reads: u8,
    /// Leadership transfers.
    pub transfers: u8,
    /// Pulls of missing log entries before a campaign.
    pub pulls: u8,
    /// Local checkpoints.
    pub checkpoints: u8,
    /// Installations of another node's checkpoint.
    pub installs: u8,
    /// Disk losses.
    pub losses: u8,
    /// Completed repairs, in which a replica regains its vote after a disk loss.
    pub repairs: u8,
}

impl std::fmt::Display for ActionCounts {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let counts = [
            ("elections", self.elections),
            ("proposals", self.proposals),
            ("crashes", self.crashes),
            ("ticks", self.ticks),
            ("reads", self.reads),
            ("transfers", self.transfers),
            ("pulls", self.pulls),
            ("checkpoints", self.checkpoints),
            ("installs", self.installs),
            ("losses", self.losses),
            ("repairs", self.repairs),
        ];
        let allowed = counts.iter().filter(|(_, count)| *count > 0);
        let parts: Vec<String> = allowed.map(|(name, count)| format!("{name}={count}")).collect();
        f.write_str(&parts.join(", "))
    }
}

/// The initial state of a world.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Start {
    /// All three nodes have empty disks.
    Cold,
    /// n1 is the leader of the first ballot, and all nodes know that its initial entry is
    /// committed.
    Led,
    /// Like `Led`, but n1 and n3 have two more commands on disk. No node knows yet that these
    /// commands are committed.
    Unresponsive,
    /// Like `Led`, but the logs have diverged. Only n1 has two more commands on disk, and only n2,
    /// the leader of the second ballot, has that ballot's first entry. All nodes know about the
    /// second ballot.
    Parted,
}

/// The granularity at which disks sync their pending writes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Sync {
    /// A sync covers all pending writes. A crash may still preserve any prefix of them.
    Whole,
    /// A sync covers any prefix of the pending writes.
    Each,
}

/// The size of a world's state space under a given protocol.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Size {
    /// Small enough to be explored exhaustively by `cargo xtask test`.
    Short,
    /// Explored exhaustively by `cargo xtask explore`.
    Long,
    /// Too large to explore exhaustively. Only used to search for bugs.
    Huge,
}

/// The specification of a world, which is an initial state and a set of bounds on what may happen.
#[derive(Clone, Copy, Debug)]
pub struct WorldSpec {
    /// The world's name, without the protocol prefix.
    pub name: &'static str,
    /// A one-line description of the scenario.
    pub about: &'static str,
    /// The protocols that this world is explored under, with the size of the state space for each.
    pub runs: &'static [(ProtocolKind, Size)],
    /// The protocol used in this exploration.
    pub protocol: ProtocolKind,
    /// The initial state.
    pub start: Start,
    /// The maximum number of times that each action may occur.
    pub budget: ActionCounts,
    /// The nodes that may campaign after an election timeout.
    pub candidates: &'static [u64],
    /// The nodes that clients may read from.
    pub reading: &'static [u64],
    /// The nodes that may crash or lose their disk.
    pub may_fail: &'static [u64],
    /// Whether pre-votes are exchanged as messages. If false, the first pre-vote request is always
    /// granted, which over-approximates the behaviour of a real voter.
    pub pre_votes: bool,
    /// The nodes with slow disks, where a sync is a separate step. The other nodes sync at the end
    /// of each turn.
    pub slow: &'static [u64],
    /// The granularity of disk syncs.
    pub sync: Sync,
    /// The size of each command in bytes.
    pub bytes: usize,
}

impl WorldSpec {
    /// Returns the world's unique name, in the form `protocol/name`.
    #[must_use]
    pub fn full_name(&self) -> String {
        format!("{}/{}", self.protocol.name(), self.name)
    }
}

/// The default world, in which no actions are allowed. Other worlds override its fields.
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

/// An empty budget, which allows no actions.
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
