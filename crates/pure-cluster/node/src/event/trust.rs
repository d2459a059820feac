//! Defines the trust levels that determine which messages a node accepts from a peer.

/// The level of trust that this node places in a peer.
///
/// A node cannot simply ignore peers that its metadata does not list, because its metadata may be
/// out of date. Instead, it accepts a restricted set of messages from them.
///
/// ```text
/// Unknown --announces itself--> Announced --listed in the metadata--> Member
///    ^                              |                                   |
///    +---this node finds a leader---+            dropped by every group |
///                                                                       v
///                                                                    Removed
/// ```
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Trust {
    /// A current member, or a removed member that is still part of some group. All messages are
    /// accepted.
    Member,
    /// The peer is not in the local metadata, but that may be out of date because this node is not
    /// following a known leader. The peer may take part in electing a metadata leader, and may
    /// update this node's metadata.
    Announced,
    /// The peer claims to be a member, although this node is the only voter. It may exchange
    /// leadership histories (the index and ballot at which each recent leader's entries begin),
    /// which reveal whether this node's data directory was rolled back.
    Outsider,
    /// The peer may only announce addresses.
    Unknown,
    /// The peer was removed from the cluster. It may only confirm its own removal.
    Removed,
}
