//! Defines the levels of trust in other nodes.

/// How far this node believes another one.
///
/// ```text
///   Unknown --announces itself--> Announced --the metadata lists it--> Member --every group has dropped it--> Removed
///      ^                              |
///      +---this node finds a leader---+
/// ```
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Trust {
    /// A member, or a removed one that some group has not dropped yet. It may send anything.
    Member,
    /// The metadata does not list it, but this node follows no leader that it knows, so its metadata may be outdated. The peer may
    /// help to elect a metadata leader, and bring this node's metadata up to date.
    Announced,
    /// It claims to be a member, although this node is the only voter. It may compare timelines, which shows whether this node
    /// has gone back to an old copy of its disk.
    Outsider,
    /// It may only announce addresses.
    Unknown,
    /// It may only learn that it was removed.
    Removed,
}
