//! The parameters of the network models, and the deadlines within which a healthy quorum must make
//! progress.

use core::time::Duration;

/// The deadlines that apply in a high-latency run while a quorum is healthy.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ProgressDeadlines {
    /// The maximum time until a leader is elected.
    pub lead: Duration,
    /// The maximum time until an entry is committed, provided that clients are writing.
    pub commit: Duration,
}

impl ProgressDeadlines {
    /// The number of round trips that an election may take, including connection setup.
    pub(crate) const TRIPS_MAX: u32 = 10;
}

/// The parameters of simulated TCP connections.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TcpParams {
    /// The maximum round-trip time. Each pair of nodes gets a value between half of this and all of
    /// it.
    pub trip: Duration,
    /// The bandwidth of a link in each direction, in bytes per second.
    pub rate: u64,
    /// The capacity of a connection's send queue, in bytes.
    pub queue_bytes: usize,
    /// The rate of frames that are delayed by a kernel retransmission, in parts per 10,000.
    pub late: u64,
    /// How long a connection stays open while the data sent on it is not acknowledged.
    pub timeout: Duration,
    /// The base for retransmission and redial delays. It equals the election timeout.
    pub unit: Duration,
}

/// The network model.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Network {
    /// Each connection delivers frames exactly once and in order, until it breaks.
    Tcp,
    /// Individual frames are lost, duplicated and reordered.
    Lossy,
}

impl Network {
    /// All network models.
    pub const ALL: &[Self] = &[Self::Tcp, Self::Lossy];

    /// Returns the name used on the command line.
    #[must_use]
    pub const fn word(self) -> &'static str {
        match self {
            Self::Tcp => "tcp",
            Self::Lossy => "lossy",
        }
    }

    /// Returns a one-line description for the command-line help.
    #[must_use]
    pub const fn about(self) -> &'static str {
        match self {
            Self::Tcp => "Connections deliver messages once and in order, until they break",
            Self::Lossy => "Individual messages are lost, duplicated and reordered",
        }
    }

    /// Returns the network model with the given name.
    #[must_use]
    pub fn named(word: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|network| network.word() == word)
    }
}
