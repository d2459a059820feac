//! Counts weighted votes, and finds how many losses a group's quorums tolerate.

use proto::trimaranpb::Quorums;

/// The only protocol whose quorums may differ from majorities of equal votes.
pub const FLEXIBLE_PROTOCOL: &str = "paxos";

/// The most replicas among which losses are tried: the voters of two memberships during a change.
const SEARCHED_MAX: usize = 14;

/// The usual quorums of these voters.
pub(super) fn majorities(voters: &[u64]) -> Quorums {
    let majority = u32::try_from(voters.len() / 2 + 1).unwrap_or(u32::MAX);
    let members = voters.to_vec();
    let weights = vec![1; voters.len()];
    Quorums { elect: majority, commit: majority, members, weights }
}

/// The total weight of the votes of `ids`.
pub(super) fn weight(quorums: &Quorums, ids: &[u64]) -> u32 {
    let votes = quorums.members.iter().zip(&quorums.weights).filter(|(id, _)| ids.contains(id));
    votes.fold(0, |sum, (_, weight)| sum.saturating_add(*weight))
}

/// How many arbitrary `replicas` can be lost while one remains that reaches both quorums of each set of voters among the
/// remaining ones. The leader alone cannot tell: it reaches all of them, but does not know whether they reach each other.
pub(super) fn tolerated_losses(
    replicas: &[u64],
    voter_sets: &[Quorums],
    reaches: impl Fn(u64, u64) -> bool,
) -> usize {
    // A group has few voters, so every set of losses is tried, as a bit mask over `replicas`.
    let replicas = replicas.get(..SEARCHED_MAX).unwrap_or(replicas);
    let stops = |lost: &u32| {
        let remaining = replicas.iter().enumerate().filter(|(at, _)| lost & 1 << at == 0);
        let remaining: Vec<u64> = remaining.map(|(_, id)| *id).collect();
        !remaining.iter().any(|from| {
            let mut reached = remaining.clone();
            reached.retain(|to| from == to || reaches(*from, *to));
            voter_sets.iter().all(|it| weight(it, &reached) >= it.elect.max(it.commit))
        })
    };
    let fewest = (0..1_u32 << replicas.len()).filter(stops).map(u32::count_ones).min();
    fewest.unwrap_or_default().saturating_sub(1) as usize
}
