//! The parameters of the network models, and the progress deadlines of a healthy quorum.

use core::time::Duration;

/// The deadlines of a high-latency run while a quorum is healthy.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ProgressDeadlines {
    /// Until a leader is elected.
    pub lead: Duration,
    /// Until something is committed, while callers write.
    pub commit: Duration,
}

impl ProgressDeadlines {
    /// The round trips that an election may wait for, with those that open a connection.
    pub(crate) const TRIPS_MAX: u32 = 10;
}

/// The parameters of simulated TCP connections.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TcpParams {
    /// The longest round trip: each pair of nodes has one between half of this and all.
    pub trip: Duration,
    /// Bytes that a link carries in a second, in each direction.
    pub rate: u64,
    /// Bytes that may wait for a connection.
    pub queue_bytes: usize,
    /// Frames of which a part is sent again by the kernel, and comes later.
    pub late: u64,
    /// How long a connection goes on though nothing that is sent is acknowledged.
    pub timeout: Duration,
    /// The unit of retransmission and redial delays: an election timeout.
    pub unit: Duration,
}

/// The network model.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Network {
    /// Connections: what is sent over one arrives once and in order, until it ends.
    Tcp,
    /// Frames are lost, doubled and overtaken one by one.
    Lossy,
}

impl Network {
    /// Every network model.
    pub const ALL: &[Self] = &[Self::Tcp, Self::Lossy];

    /// Its display name.
    #[must_use]
    pub const fn word(self) -> &'static str {
        match self {
            Self::Tcp => "tcp",
            Self::Lossy => "lossy",
        }
    }

    /// One line for the help of a command.
    #[must_use]
    pub const fn about(self) -> &'static str {
        match self {
            Self::Tcp => "Connections deliver messages once and in order, until they break",
            Self::Lossy => "Single messages are lost, duplicated and reordered",
        }
    }

    /// The one of this name.
    #[must_use]
    pub fn named(word: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|network| network.word() == word)
    }
}
