//! Reads the errors that a member lists in its status. etcd's message has only a text for each, so this table is the
//! one place that knows how they begin.

/// The status error of a member whose trusted CAs do not accept its own peer certificate.
pub const REFUSES_OWN_CERTIFICATE: &str = "this member does not accept its own peer certificate";

/// What a member reports about itself.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum MemberCondition {
    Alarm,
    NoLeader,
    OtherCluster,
    DiskStalled,
    NoSpace,
    LogDamaged,
    Diverged,
    NoVote,
    AwaitsAdmission,
    RefusesOwnCertificate,
    Other,
}

impl MemberCondition {
    pub(crate) fn of(error: &str) -> Self {
        let starts = [
            ("memberID:", Self::Alarm),
            ("etcdserver: no leader", Self::NoLeader),
            ("a node of another cluster", Self::OtherCluster),
            ("the disk has not answered", Self::DiskStalled),
            ("the disk of this member", Self::NoSpace),
            ("this member lost part of its log", Self::LogDamaged),
            ("this member has stopped serving", Self::Diverged),
            ("this member has no vote", Self::NoVote),
            ("this server waits for admission", Self::AwaitsAdmission),
            (REFUSES_OWN_CERTIFICATE, Self::RefusesOwnCertificate),
        ];
        let row = starts.into_iter().find(|(start, _)| error.starts_with(start));
        row.map_or(Self::Other, |(_, condition)| condition)
    }
}
