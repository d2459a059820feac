//! The one question that nodes ask each other on the peer port without a link, and its answer.
//!
//! Release 0.1 knows the fields up to [`Question::asks_if_removed`] and [`Answer::is_removed`], and skips the others.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use base::codec::{Codec, Reader};
use base::{ClusterId, ClusterIdentity, Incarnation, Index, NodeId};
use bytes::Bytes;
use core::time::Duration;
use metadata::token::ClusterToken;
use metadata::version::Version;
use node::event::{Member, Progress};
use node::lane::boot::ProtocolKind;
use node::peer::hello::Hello;
use prost::Message;

/// After this time a question has the outcome [`AskOutcome::Silent`].
pub const ASK_TIMEOUT: Duration = Duration::from_secs(8);

/// Whether the other side of a connection has proved that it may be a node at this peer URL. Without TLS, and with an
/// allowed name, that holds for every URL.
pub type Credential<'a> = &'a dyn Fn(&str) -> bool;

/// Who a node is, and what it wants to know.
#[derive(Clone, PartialEq, Message)]
pub struct Question {
    /// Its peer URLs. It wants the id of the member there.
    #[prost(string, repeated, tag = "1")]
    pub peer_urls: Vec<String>,
    /// A refusal is no fault, and is not logged.
    #[prost(bool, tag = "2")]
    pub is_check: bool,
    /// Its number in its `zoo.cfg`, if it has no data. It then has one peer URL, and asks to be added.
    #[prost(uint64, optional, tag = "3")]
    pub number: Option<u64>,
    /// The URL at which it asks.
    #[prost(string, tag = "4")]
    pub dialled_url: String,
    /// It wants only [`Answer::has_begun`] and the token, and so learns whether its certificate is accepted.
    #[prost(bool, tag = "5")]
    pub asks_for_cluster: bool,
    /// It has this id, and wants [`Answer::is_removed`].
    #[prost(uint64, optional, tag = "6")]
    pub asks_if_removed: Option<u64>,
    /// It was removed under this id, and wants to come back. Its `number` then adds nobody.
    #[prost(uint64, optional, tag = "7")]
    pub former_id: Option<u64>,
    /// Who it is.
    #[prost(message, optional, tag = "8")]
    pub introduction: Option<Introduction>,
    /// It cannot add itself through the client port, and asks this member to admit it.
    #[prost(bool, tag = "9")]
    pub asks_to_join: bool,
    /// Its name, if it is a Consul server. A dead member may have the same name or address.
    #[prost(string, tag = "10")]
    pub name: String,
    /// The secrets of the Consul tokens that it offers with `asks_to_join`. The drivers attach and verify them, so the
    /// state machine sees only an [`AclProof`].
    #[prost(string, repeated, tag = "11")]
    pub acl_tokens: Vec<String>,
}

/// What the driver has established about [`Question::acl_tokens`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AclProof {
    /// No token is known to be sufficient.
    Missing,
    /// A token has `operator:write` and `acl:write`. Its holder can already read everything that a server stores.
    Management,
}

/// The answer to a [`Question`].
#[derive(Clone, PartialEq, Message)]
pub struct Answer {
    /// Why the node gets no id. It is empty if that may change by itself.
    #[prost(string, tag = "1")]
    pub refusal: String,
    /// The member at its peer URLs. Without one the next four fields are empty.
    #[prost(uint64, tag = "2")]
    pub id: u64,
    /// The name of the cluster's protocol.
    #[prost(string, tag = "3")]
    pub protocol: String,
    /// The ids, names and peer URLs of the members.
    #[prost(message, repeated, tag = "4")]
    pub members: Vec<proto::etcdserverpb::Member>,
    /// The cluster version.
    #[prost(uint32, tag = "5")]
    pub cluster_version: u32,
    /// The token with which the cluster began, if the member knows it.
    #[prost(string, tag = "6")]
    pub token: String,
    /// The URL that the member has for a node which cannot tell its own.
    #[prost(string, tag = "7")]
    pub peer_url: String,
    /// Whether the cluster in the member's hello has been founded.
    #[prost(bool, tag = "8")]
    pub has_begun: bool,
    /// Whether the node was removed, and no group needs it.
    #[prost(bool, tag = "9")]
    pub is_removed: bool,
    /// Who answers.
    #[prost(message, optional, tag = "10")]
    pub introduction: Option<Introduction>,
    /// What a member tells another one; otherwise empty.
    #[prost(bytes = "bytes", tag = "11")]
    pub report: Bytes,
    /// Whether the member was asked to stop.
    #[prost(bool, tag = "12")]
    pub is_stopping: bool,
    /// How an operator admits the refused node, if one can. The refusal repeats it, because release 0.1 shows only that.
    #[prost(string, tag = "13")]
    pub remedy: String,
}

/// What a process says of itself, in questions, answers and the handshakes of links.
#[derive(Clone, PartialEq, Message)]
pub struct Introduction {
    /// A random number, by which a process knows itself.
    #[prost(uint64, tag = "1")]
    pub(crate) process: u64,
    /// An [`Announcement`], if it is a member.
    #[prost(bytes = "bytes", tag = "2")]
    pub(crate) announcement: Bytes,
    /// The peer URLs of the founders that it has collected, until they have founded their cluster.
    #[prost(string, repeated, tag = "3")]
    pub(crate) founders: Vec<String>,
    /// Peer URLs at which it has met other nodes lately.
    #[prost(string, repeated, tag = "4")]
    pub(crate) contacts: Vec<String>,
    /// The identity of its cluster; 0 if it knows none.
    #[prost(uint64, tag = "5")]
    pub(crate) identity: u64,
}

/// Which member a process is, and where.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Announcement {
    pub(crate) cluster: ClusterId,
    pub(crate) node: NodeId,
    pub(crate) incarnation: Incarnation,
    pub(crate) progress: Progress,
    pub(crate) address: MemberAddress,
    /// The progress with which it came to that address.
    pub(crate) arrived: Progress,
    /// The number of the last start during which its log was repaired.
    pub(crate) repaired_at: u64,
    /// Whether its own metadata has that address.
    pub(crate) is_recorded: bool,
    /// How far that metadata is applied, at the least.
    pub(crate) applied: Index,
    /// Whether it waits to be admitted there.
    pub(crate) is_moving: bool,
    /// Whether it is about to be refused, because peers go on hearing another process of its member.
    pub(crate) is_contested: bool,
}

/// Where a member is.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct MemberAddress {
    pub(crate) urls: Vec<String>,
    /// The number of the start at which it has last moved.
    pub(crate) since: u64,
}

/// What one member tells another.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct PeerReport {
    pub(crate) check: CopyCheck,
    /// The voters, if it follows a leader. Otherwise empty.
    pub(crate) voters: Vec<NodeId>,
    /// The addresses in its metadata of the voters, and of the members that have moved.
    pub(crate) addresses: BTreeMap<NodeId, MemberAddress>,
}

/// What a member thinks of an [`Announcement`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum CopyCheck {
    /// It remembers nothing of that member.
    Unknown,
    /// It remembers nothing that contradicts the announcement.
    NoObjection,
    /// It has no objection, and its metadata or its configuration has the new address.
    Expected,
    /// The certificate does not count for the member.
    Untrusted,
    /// It has reserved the member for another address, or cannot tell yet whether its last process has ended.
    Reserved,
    /// It hears another process of the member.
    Running,
    /// It remembers later progress.
    Stale,
    /// The member has taken another address since.
    Superseded,
    /// It runs release 0.1, which dials only the addresses in its metadata.
    OldRelease,
}

base::record! {
    Announcement {
        cluster, node, incarnation, progress, address, arrived, repaired_at, is_recorded, applied,
        is_moving, is_contested
    }
}
base::record!(MemberAddress { urls, since });
base::record!(PeerReport { check, voters, addresses });
base::variants! { CopyCheck {
    1 => Unknown, 2 => NoObjection, 4 => Expected, 5 => Untrusted, 6 => Reserved, 7 => Running,
    8 => Stale, 9 => Superseded, 10 => OldRelease,
} }

/// What came of a question.
#[derive(Clone, PartialEq, Debug)]
pub enum AskOutcome {
    /// A node has answered.
    Answered {
        /// Its ids; all 0 if it runs no lane.
        hello: Hello,
        /// What it has said.
        answer: alloc::boxed::Box<Answer>,
    },
    /// The machine has refused the connection.
    Vacant,
    /// One side has not accepted the other's certificate, for this reason.
    Rejected(String),
    /// Nothing is known, for this reason.
    Silent(String),
}

/// What a client address has said of its cluster.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum SeedOutcome {
    /// No connection was made, for this reason.
    Unreachable(String),
    /// The call may work later.
    Unavailable {
        /// Why it has failed.
        why: String,
        /// The members as that server knows them; `None` if it wants a login first.
        members: Option<Vec<Member>>,
    },
    /// The call cannot work. The text names a remedy.
    Denied(String),
    /// A quorum has confirmed these members.
    Listed(ClusterListing),
}

/// A cluster, as it is shown to a node that wants to join.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ClusterListing {
    /// Its id.
    pub cluster: ClusterId,
    /// Its identity, if the member that has answered knows one.
    pub identity: Option<ClusterIdentity>,
    /// The protocol of its groups.
    pub protocol: ProtocolKind,
    /// Its version.
    pub version: Version,
    /// Its members, ascending by id.
    pub members: Vec<Member>,
}

impl Answer {
    /// Refuses the node. The remedy may be empty.
    pub fn refuse(&mut self, what: &str, remedy: String) {
        self.refusal =
            if remedy.is_empty() { what.into() } else { format!("{what}\n  try: {remedy}") };
        self.remedy = remedy;
    }

    /// The cluster's token, if the member knows it.
    pub(crate) fn cluster_token(&self) -> Option<ClusterToken> {
        (!self.token.is_empty()).then(|| ClusterToken::decode(&self.token))
    }

    /// The remedy of a refusal by any release. A member of release 0.1 sends it only as a part of the refusal.
    pub(crate) fn named_remedy(&self) -> Option<&str> {
        if !self.remedy.is_empty() {
            return Some(&self.remedy);
        }
        self.refusal.split_once("\n  try: ").map(|(_, remedy)| remedy)
    }

    /// The listing of the cluster with this id, if the node is a member of it.
    pub(crate) fn listing(&self, cluster: ClusterId) -> Option<ClusterListing> {
        let members = self.members.iter();
        let members =
            members.map(|it| Member::new(NodeId(it.id), it.name.clone(), it.peer_urls.clone()));
        Some(ClusterListing {
            cluster,
            identity: self.introduction.as_ref().and_then(Introduction::identity),
            protocol: ProtocolKind::named(&self.protocol)?,
            version: Version(u16::try_from(self.cluster_version).unwrap_or(u16::MAX)),
            members: members.collect(),
        })
    }
}

impl Introduction {
    pub(crate) fn identity(&self) -> Option<ClusterIdentity> {
        (self.identity > 0).then_some(ClusterIdentity(self.identity))
    }

    /// `None` also if the metadata could not hold its address.
    pub(crate) fn announcement(&self) -> Option<Announcement> {
        unpack(&self.announcement).filter(|it: &Announcement| are_valid(&it.address.urls))
    }
}

/// Whether a member can have these URLs.
pub(crate) fn are_valid(urls: &[String]) -> bool {
    use base::limits::{URL_BYTES_MAX, URLS_MAX};
    (1..=URLS_MAX).contains(&urls.len()) && urls.iter().all(|url| url.len() <= URL_BYTES_MAX)
}

/// A later release may append fields.
pub(crate) fn unpack<T: Codec>(bytes: &Bytes) -> Option<T> {
    T::take(&mut Reader::new(bytes.clone())).ok()
}

#[cfg(test)]
mod tests {
    use super::Answer;

    #[test]
    fn the_remedy_in_a_refusal_of_release_0_1_is_found() {
        let refusal = "no member has the peer URL u\n  try: trimaran member add NAME --peer-urls u";
        let mut answer = Answer { refusal: refusal.into(), ..Answer::default() };
        assert_eq!(answer.named_remedy(), Some("trimaran member add NAME --peer-urls u"));
        answer.refuse("the cluster is full", "".into());
        assert_eq!(answer.named_remedy(), None);
    }
}
