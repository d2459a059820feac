//! What a member reports about itself in the `errors` of its status.
//!
//! That message is etcd's, and has only a text for each error. The first words are therefore a format: a member begins
//! each error with a constant of this file, and [`StatusError::read`] is their only reader. Released words never change.

/// The disk has no space.
pub const DISK_FULL: &str = "the disk of this member is full";
/// The disk has no space for the copy of a checkpoint.
pub const DISK_TOO_SMALL: &str = "the disk of this member has no room to catch up";
/// The disk hangs. The time follows.
pub const DISK_STALLED: &str = "the disk has not answered for";
/// The log awaits a repair.
pub const LOG_DAMAGED: &str = "this member lost part of its log";
/// A majority contradicts the member's committed writes.
pub const DIVERGED: &str = "this member has stopped serving";
/// The member may have voted with an earlier data directory.
pub const NO_VOTE: &str = "this member has no vote";
/// A node of another cluster dials the member.
pub const OTHER_CLUSTER: &str = "a node of another cluster";
/// A running cluster has refused the node.
pub const AWAITS_ADMISSION: &str = "this server waits for admission";
/// The member runs at a new address, and its peers have not admitted it there.
pub const AWAITS_MOVE: &str = "this member has moved to";
/// The trusted CAs do not accept the member's peer certificate.
pub const REFUSES_OWN_CERTIFICATE: &str = "this member does not accept its own peer certificate";
/// It precedes the remedy, if the member names one.
pub const BEFORE_REMEDY: &str = "; try: ";

const FIRST_WORDS: [(&str, MemberCondition<'static>); 11] = [
    ("etcdserver: no leader", MemberCondition::NoLeader),
    (DISK_FULL, MemberCondition::NoSpace),
    (DISK_TOO_SMALL, MemberCondition::NoSpace),
    (DISK_STALLED, MemberCondition::DiskStalled),
    (LOG_DAMAGED, MemberCondition::LogDamaged),
    (DIVERGED, MemberCondition::Diverged),
    (NO_VOTE, MemberCondition::NoVote),
    (OTHER_CLUSTER, MemberCondition::OtherCluster),
    (AWAITS_ADMISSION, MemberCondition::AwaitsAdmission),
    (AWAITS_MOVE, MemberCondition::AwaitsMove),
    (REFUSES_OWN_CERTIFICATE, MemberCondition::RefusesOwnCertificate),
];

/// The kind of an error. An alarm may be that of another member, and has a kind such as `NOSPACE`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[allow(missing_docs, reason = "the constants describe them")]
#[non_exhaustive]
pub enum MemberCondition<'a> {
    Alarm { member: u64, kind: &'a str },
    NoLeader,
    NoSpace,
    DiskStalled,
    LogDamaged,
    Diverged,
    NoVote,
    OtherCluster,
    AwaitsAdmission,
    AwaitsMove,
    RefusesOwnCertificate,
    Other,
}

/// One error of a status.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct StatusError<'a> {
    /// What programs decide by.
    pub condition: MemberCondition<'a>,
    /// What is wrong, for people.
    pub problem: &'a str,
    /// A member names the remedy itself if that depends on its configuration.
    pub remedy: Option<&'a str>,
}

impl<'a> StatusError<'a> {
    /// Reads an error of any release, or of etcd.
    #[must_use]
    pub fn read(text: &'a str) -> Self {
        let condition = match FIRST_WORDS.iter().find(|(words, _)| text.starts_with(words)) {
            Some((_, condition)) => *condition,
            None => read_alarm(text).unwrap_or(MemberCondition::Other),
        };
        match text.split_once(BEFORE_REMEDY) {
            Some((problem, remedy)) => Self { condition, problem, remedy: Some(remedy) },
            None => Self { condition, problem: text, remedy: None },
        }
    }
}

/// Reads etcd's `memberID:7 alarm:NOSPACE`.
fn read_alarm(text: &str) -> Option<MemberCondition<'_>> {
    let (member, kind) = text.strip_prefix("memberID:")?.split_once(" alarm:")?;
    Some(MemberCondition::Alarm { member: member.parse().ok()?, kind: kind.trim() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_errors_of_etcd_and_release_0_1_are_read() {
        for (text, condition) in [
            ("memberID:7 alarm:NOSPACE ", MemberCondition::Alarm { member: 7, kind: "NOSPACE" }),
            ("the disk of this member is full", MemberCondition::NoSpace),
            ("the disk has not answered for 12 s", MemberCondition::DiskStalled),
            ("this member lost part of its log and is left out", MemberCondition::LogDamaged),
            ("this member has stopped serving, because it holds", MemberCondition::Diverged),
            ("this member has no vote: its data directory is new", MemberCondition::NoVote),
            ("a node of another cluster, 7f, dials this member", MemberCondition::OtherCluster),
            ("a shard has stopped on this member", MemberCondition::Other),
        ] {
            assert_eq!(StatusError::read(text).condition, condition, "{text}");
        }
    }
}
