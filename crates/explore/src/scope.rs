//! What a world is: how much may happen in it, and to whom.

use crate::quorums::{MAJORITIES, Quorums};
use consensus::protocol::ProtocolKind;

/// How often things may happen.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub struct Budget {
    /// Timers that make a node stand: each begins at most one ballot.
    pub stands: u8,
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
    /// Logs that are completed before their owner stands.
    pub pulls: u8,
    /// Checkpoints that are taken.
    pub checkpoints: u8,
    /// Checkpoints that are put in force on another node.
    pub installs: u8,
    /// Disks that are lost.
    pub losses: u8,
    /// Replicas without their promises that are found whole again.
    pub heals: u8,
}

/// Where everything begins.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Start {
    /// Three empty disks.
    Cold,
    /// n1 leads the first ballot, and all know its opening entry as chosen.
    Led,
    /// Then n1 and n3 have two more commands on their disks, and nobody knows that.
    Silent,
    /// Or n1 alone has two more commands on its disk, and n2, which leads the
    /// second ballot, alone its opening entry; all know of that ballot.
    Parted,
}

/// How disks end what they were asked to do.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Sync {
    /// Everything that waits at once; a crash may keep any part of it.
    Whole,
    /// Any number of the writes that wait, in order.
    Each,
}

/// One world.
#[derive(Clone, Copy, Debug)]
pub struct Scope {
    /// What it is called.
    pub name: &'static str,
    /// What it is for.
    pub about: &'static str,
    /// What its nodes speak.
    pub protocol: ProtocolKind,
    /// How they vote.
    pub quorums: Quorums,
    /// Where it begins.
    pub start: Start,
    /// What may happen.
    pub budget: Budget,
    /// Who may stand for leader when its timer says so.
    pub candidates: &'static [u64],
    /// Where clients may read.
    pub reading: &'static [u64],
    /// Who may lose its power or its disk.
    pub may_fail: &'static [u64],
    /// Whether pre-votes are asked by messages. If not, the first that is asked
    /// for is granted, whoever asks: that is more than any real voter grants.
    pub pre_votes: bool,
    /// Whose disk takes its time. What another writes is synced at the end of
    /// the turn.
    pub slow: &'static [u64],
    /// How disks answer.
    pub sync: Sync,
    /// How long a command is.
    pub bytes: usize,
}

impl Scope {
    /// Its name among the worlds of all protocols.
    #[must_use]
    pub fn full_name(&self) -> String {
        format!("{}/{}", self.protocol.name(), self.name)
    }
}

/// Nothing happens but what a scope adds.
pub const QUIET: Scope = Scope {
    name: "",
    about: "",
    protocol: ProtocolKind::Raft,
    quorums: MAJORITIES,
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
pub const NOTHING: Budget = Budget {
    stands: 0,
    proposals: 0,
    crashes: 0,
    ticks: 0,
    reads: 0,
    transfers: 0,
    pulls: 0,
    checkpoints: 0,
    installs: 0,
    losses: 0,
    heals: 0,
};
