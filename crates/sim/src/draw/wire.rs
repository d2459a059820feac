//! What carries messages between nodes, and how long a majority may take over it.

use core::time::Duration;

/// How long a far world may take, while a majority is well.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Limits {
    /// Until somebody leads.
    pub lead: Duration,
    /// Until something is committed, while callers write.
    pub commit: Duration,
}

impl Limits {
    /// The round trips that an election may wait for, with those that open a connection.
    pub(crate) const TRIPS_MAX: u32 = 10;
}

/// What connections between nodes are like, where they are those of TCP.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct WireDraw {
    /// The longest round trip: each pair of nodes has one between half of this and all.
    pub trip: Duration,
    /// Bytes that a link carries in a second, in each direction.
    pub rate: u64,
    /// Bytes that may wait for a connection.
    pub room: usize,
    /// Frames of which a part is sent again by the kernel, and comes later.
    pub late: u64,
    /// How long a connection goes on though nothing that is sent is acknowledged.
    pub patience: Duration,
    /// By what the pauses of kernels and dialling nodes are measured: an election timeout.
    pub unit: Duration,
}

/// What carries messages between nodes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Network {
    /// Connections: what is sent over one arrives once and in order, until it ends.
    Tcp,
    /// Frames are lost, doubled and overtaken one by one.
    Lossy,
}

impl Network {
    /// Both.
    pub const ALL: &[Self] = &[Self::Tcp, Self::Lossy];

    /// Its name for people.
    #[must_use]
    pub const fn word(self) -> &'static str {
        match self {
            Self::Tcp => "tcp",
            Self::Lossy => "lossy",
        }
    }

    /// The one of this name.
    #[must_use]
    pub fn named(word: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|network| network.word() == word)
    }
}
