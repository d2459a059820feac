//! The conditions that a member reports in the `errors` field of its status.
//!
//! etcd's status message carries only a string for each error, so the prefix of the string is part
//! of the wire format. A member starts each error with one of the constants in this file, and
//! [`StatusError::read`] is the only code that parses them. A prefix must never change once it has
//! been released.

/// The disk is full.
pub const DISK_FULL: &str = "the disk of this member is full";
/// The disk does not have enough free space to receive a checkpoint.
pub const DISK_TOO_SMALL: &str = "the disk of this member has no room to catch up";
/// The disk is stalled. The prefix is followed by the duration of the stall.
pub const DISK_STALLED: &str = "the disk has not answered for";
/// The log is damaged and needs repair.
pub const LOG_DAMAGED: &str = "this member lost part of its log";
/// The member's committed writes conflict with those of a majority.
pub const DIVERGED: &str = "this member has stopped serving";
/// The member cannot vote, because it may already have voted using a previous data directory.
pub const NO_VOTE: &str = "this member has no vote";
/// A node from another cluster is connecting to the member.
pub const OTHER_CLUSTER: &str = "a node of another cluster";
/// A running cluster has not admitted the node.
pub const AWAITS_ADMISSION: &str = "this server waits for admission";
/// The member has a new address, which its peers have not accepted yet.
pub const AWAITS_MOVE: &str = "this member has moved to";
/// The member's peer certificate is not accepted by the trusted CAs.
pub const REJECTS_OWN_CERTIFICATE: &str = "this member does not accept its own peer certificate";
/// The separator between the problem and the suggested fix, if there is one.
pub const BEFORE_HINT: &str = "; try: ";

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
    (REJECTS_OWN_CERTIFICATE, MemberCondition::RejectsOwnCertificate),
];

/// The kind of a status error. An alarm has its own kind, such as `NOSPACE`, and may refer to
/// another member.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[allow(missing_docs, reason = "documented on the prefix constants")]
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
    RejectsOwnCertificate,
    Other,
}

/// A parsed entry from the `errors` field of a status.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct StatusError<'a> {
    /// The machine-readable kind of the error.
    pub condition: MemberCondition<'a>,
    /// The human-readable description of the problem.
    pub problem: &'a str,
    /// The suggested fix. A member includes one if the fix depends on its configuration.
    pub hint: Option<&'a str>,
}

impl<'a> StatusError<'a> {
    /// Parses a status error from etcd or from any Trimaran release.
    #[must_use]
    pub fn read(text: &'a str) -> Self {
        let condition = match FIRST_WORDS.iter().find(|(words, _)| text.starts_with(words)) {
            Some((_, condition)) => *condition,
            None => read_alarm(text).unwrap_or(MemberCondition::Other),
        };
        match text.split_once(BEFORE_HINT) {
            Some((problem, hint)) => Self { condition, problem, hint: Some(hint) },
            None => Self { condition, problem: text, hint: None },
        }
    }
}

/// Parses an etcd alarm, such as `memberID:7 alarm:NOSPACE`.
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
