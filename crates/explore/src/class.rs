//! What a message is for, as far as a world must know, whatever the protocol.

/// The part that a message plays.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum MessageClass {
    /// Asks whether a claim would be supported, and changes nothing.
    PreVote,
    /// Says whether it would.
    PreVoteResponse,
    /// Is refused in silence while a leader is heard: it claims a ballot, or asks
    /// for what a claimant lacks.
    Claim,
    /// Gives a vote or a promise, or says that a log was accepted.
    Grant,
    /// Makes a log the leader's own before anything is proposed.
    History,
    /// Asks the leader of this round from where a read may be served.
    Read(u64),
    /// The leader of this round of ballots is there, and begins or repeats this round
    /// of leadership.
    Tick(u64, u64),
    /// None of these.
    Other,
}
