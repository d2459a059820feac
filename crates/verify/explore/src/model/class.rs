//! Classifies messages independently of the protocol.

/// The role of a message in the search.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum MessageClass {
    /// Asks whether a campaign would be supported, and changes no state.
    PreVote,
    /// The response to a pre-vote.
    PreVoteResponse,
    /// Campaigns for a ballot, or pulls the entries that a candidate lacks. It is ignored while the receiver hears a
    /// leader.
    Claim,
    /// Gives a vote or a promise, or says that a log was accepted.
    Grant,
    /// Synchronizes a follower's log with the leader's before any proposal.
    History,
    /// Requests a read index from the leader of this round.
    Read(u64),
    /// A leader's heartbeat: its ballot round and its heartbeat round.
    Tick(u64, u64),
    /// None of these.
    Other,
}
