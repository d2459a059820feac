//! Classifies messages independently of the protocol.

/// A protocol-independent message category, which determines how the search treats a message.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum MessageClass {
    /// A pre-vote request, which checks whether a campaign could succeed without changing any
    /// state.
    PreVote,
    /// The response to a pre-vote.
    PreVoteResponse,
    /// A request for a vote or promise, or a candidate's request for missing entries. The receiver
    /// ignores it while it is in contact with a leader.
    Claim,
    /// A granted vote or promise, or an acknowledgement of a new leader's log.
    Grant,
    /// A message that synchronizes a follower's log with a new leader before the leader makes any
    /// proposals.
    History,
    /// A read index request, addressed to the leader of the given ballot round.
    Read(u64),
    /// A leader heartbeat, with the ballot round and the heartbeat round.
    Tick(u64, u64),
    /// Any other message.
    Other,
}
