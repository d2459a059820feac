//! The supported consensus protocols and their properties.

/// Identifies a consensus protocol in settings, on disk and on the wire.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
#[repr(u8)]
pub enum ProtocolKind {
    /// Raft, as described in Ongaro's dissertation.
    #[default]
    Raft = 1,
    /// Multi-Paxos, as described in Lamport's "Paxos made simple".
    Paxos = 2,
    /// Zab, as described in the DSN 2011 paper.
    Zab = 3,
}

base::variants!(ProtocolKind { 1 => Raft, 2 => Paxos, 3 => Zab });

impl ProtocolKind {
    /// All protocols, in order of their discriminants.
    pub const ALL: &[Self] = &[Self::Raft, Self::Paxos, Self::Zab];

    /// Returns the protocol with this discriminant, or `None` if there is no such protocol.
    #[must_use]
    pub fn from_u8(byte: u8) -> Option<Self> {
        Self::ALL.iter().copied().find(|kind| *kind as u8 == byte)
    }

    /// Returns the protocol with this name, or `None` if there is no such protocol.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|kind| kind.name() == name)
    }

    /// Returns the protocol's name as it appears in settings and output.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Raft => "raft",
            Self::Paxos => "paxos",
            Self::Zab => "zab",
        }
    }

    /// Returns true if the protocol accepts slots independently of each other, so that a gap in a
    /// recovered log is normal and does not indicate damage.
    #[must_use]
    pub const fn has_gaps(self) -> bool {
        match self {
            Self::Raft | Self::Zab => false,
            Self::Paxos => true,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn protocol_kind_round_trips_through_its_number_and_name() {
        for kind in ProtocolKind::ALL {
            assert_eq!(ProtocolKind::from_u8(*kind as u8), Some(*kind));
            assert_eq!(ProtocolKind::named(kind.name()), Some(*kind));
        }
        assert_eq!((ProtocolKind::from_u8(0), ProtocolKind::named("")), (None, None));
    }
}
