//! The query and response that nodes exchange on the peer port, outside of regular peer
//! connections.
//!
//! Release 0.1 understands the fields up to [`Question::checks_if_removed`] and
//! [`QueryResponse::is_removed`], and ignores the rest.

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

/// The timeout for a query, after which its outcome is [`QueryOutcome::Unresponsive`].
pub const QUERY_TIMEOUT: Duration = Duration::from_secs(8);

/// A predicate that returns true if the remote side of a connection has proven that it may use the
/// given peer URL. It is true for every URL if TLS is disabled, or if the certificate has an
/// explicitly allowed name.
pub type Credential<'a> = &'a dyn Fn(&str) -> bool;

/// A query from a node that is looking for its cluster or its peers. It identifies the sender and
/// specifies what the sender needs to know.
#[derive(Clone, PartialEq, Message)]
pub struct Question {
    /// The sender's peer URLs. By default, the query is for the ID of the member that is registered
    /// at these URLs.
    #[prost(string, repeated, tag = "1")]
    pub peer_urls: Vec<String>,
    /// True if the sender is only probing, so a rejection is expected and should not be logged.
    #[prost(bool, tag = "2")]
    pub is_check: bool,
    /// The sender's server number from its `zoo.cfg`, if it has no data. In that case, it has
    /// exactly one peer URL and is requesting to be added.
    #[prost(uint64, optional, tag = "3")]
    pub number: Option<u64>,
    /// The URL that the sender connected to.
    #[prost(string, tag = "4")]
    pub dialled_url: String,
    /// True if the sender only needs [`QueryResponse::has_begun`] and the cluster token. The
    /// response also shows whether its certificate is accepted.
    #[prost(bool, tag = "5")]
    pub requests_cluster: bool,
    /// The sender's member ID, if it needs [`QueryResponse::is_removed`].
    #[prost(uint64, optional, tag = "6")]
    pub checks_if_removed: Option<u64>,
    /// The sender's previous member ID, if it was removed and is requesting to rejoin. In that
    /// case, `number` does not cause it to be added.
    #[prost(uint64, optional, tag = "7")]
    pub former_id: Option<u64>,
    /// A description of the sending process.
    #[prost(message, optional, tag = "8")]
    pub introduction: Option<Introduction>,
    /// True if the sender could not add itself through the client port, and is requesting admission
    /// from this member.
    #[prost(bool, tag = "9")]
    pub wants_to_join: bool,
    /// The sender's name, if it is a Consul server. It is used to find a dead member with the same
    /// name or address.
    #[prost(string, tag = "10")]
    pub name: String,
    // Tag 11 is reserved.
    /// Proofs that the sender has Consul tokens, which it presents with `wants_to_join`. The drivers
    /// attach and verify them, so the state machine only sees an [`AclProof`].
    #[prost(bytes = "bytes", repeated, tag = "12")]
    pub token_proofs: Vec<Bytes>,
    /// True if the sender has no data yet, and would store it in plaintext without the operator's
    /// consent. Set and checked by the drivers.
    #[prost(bool, tag = "13")]
    pub lacks_key: bool,
}

/// The result of the driver's verification of [`Question::token_proofs`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AclProof {
    /// None of the tokens is known to have sufficient permissions.
    Missing,
    /// One of the tokens has `operator:write` and `acl:write`, so its holder can already read
    /// everything that a server stores.
    Management,
}

/// The response to a [`Question`].
#[derive(Clone, PartialEq, Message)]
pub struct QueryResponse {
    /// The reason why the querying node was not given an ID. Empty if the situation may resolve
    /// without intervention.
    #[prost(string, tag = "1")]
    pub rejection: String,
    /// The ID of the member at the querying node's peer URLs. If there is no such member, this is 0
    /// and the next four fields are empty.
    #[prost(uint64, tag = "2")]
    pub id: u64,
    /// The name of the cluster's consensus protocol.
    #[prost(string, tag = "3")]
    pub protocol: String,
    /// The IDs, names and peer URLs of all members.
    #[prost(message, repeated, tag = "4")]
    pub members: Vec<proto::etcdserverpb::Member>,
    /// The cluster version.
    #[prost(uint32, tag = "5")]
    pub cluster_version: u32,
    /// The token that the cluster was bootstrapped with, if the responder knows it.
    #[prost(string, tag = "6")]
    pub token: String,
    /// The URL that the responder has on record for a querying node that does not know its own
    /// address.
    #[prost(string, tag = "7")]
    pub peer_url: String,
    /// True if the cluster in the responder's hello message has finished bootstrapping.
    #[prost(bool, tag = "8")]
    pub has_begun: bool,
    /// True if the querying node has been removed, and no group needs it any more.
    #[prost(bool, tag = "9")]
    pub is_removed: bool,
    /// A description of the responding process.
    #[prost(message, optional, tag = "10")]
    pub introduction: Option<Introduction>,
    /// An encoded report if both nodes are members, and empty otherwise.
    #[prost(bytes = "bytes", tag = "11")]
    pub report: Bytes,
    /// True if the responder is shutting down.
    #[prost(bool, tag = "12")]
    pub is_stopping: bool,
    /// Instructions for an operator to admit the rejected node, if that is possible. They are
    /// repeated in `rejection`, because release 0.1 only displays that field.
    #[prost(string, tag = "13")]
    pub hint: String,
    /// Whether the responder encrypts its data at rest, if it is a running member that reports this.
    #[prost(bool, optional, tag = "14")]
    pub is_encrypted: Option<bool>,
    /// True if the querying node must stop, because it was rejected for [`Question::lacks_key`].
    #[prost(bool, tag = "15")]
    pub requires_key: bool,
}

/// A description of a process. It is included in queries, responses and connection handshakes.
#[derive(Clone, PartialEq, Message)]
pub struct Introduction {
    /// A random number that allows a process to detect that it has connected to itself.
    #[prost(uint64, tag = "1")]
    pub(crate) process: u64,
    /// An encoded [`Announcement`] if the process is a member.
    #[prost(bytes = "bytes", tag = "2")]
    pub(crate) announcement: Bytes,
    /// The peer URLs of the initial members that the process has discovered. Empty once they have
    /// bootstrapped their cluster.
    #[prost(string, repeated, tag = "3")]
    pub(crate) initial_members: Vec<String>,
    /// The peer URLs of the nodes that the process has recently been in contact with.
    #[prost(string, repeated, tag = "4")]
    pub(crate) contacts: Vec<String>,
    /// The identity of the process's cluster, or 0 if it is not known.
    #[prost(uint64, tag = "5")]
    pub(crate) identity: u64,
    /// The newest cluster version that the process supports, or 0 if its release does not report it.
    #[prost(uint32, tag = "6")]
    pub(crate) newest_version: u32,
}

/// A process's claim to be a particular member at a particular address.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Announcement {
    pub(crate) cluster: ClusterId,
    pub(crate) node: NodeId,
    pub(crate) incarnation: Incarnation,
    pub(crate) progress: Progress,
    pub(crate) address: MemberAddress,
    /// The progress of the data directory when it arrived at `address`.
    pub(crate) arrived: Progress,
    /// The number of the last start during which the member's log was being repaired.
    pub(crate) repaired_at: u64,
    /// True if the member's own copy of the metadata already contains `address`.
    pub(crate) is_recorded: bool,
    /// A lower bound on the applied index of the member's metadata.
    pub(crate) applied: Index,
    /// True if the process is waiting to be admitted at `address`.
    pub(crate) is_moving: bool,
    /// True if the process is about to be rejected, because its peers keep receiving heartbeats
    /// from another process for the same member.
    pub(crate) is_contested: bool,
}

/// The address of a member.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct MemberAddress {
    pub(crate) urls: Vec<String>,
    /// The start number at which the member last moved.
    pub(crate) since: u64,
}

/// The information that a member includes in its response to another member.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct PeerReport {
    pub(crate) check: CopyCheck,
    /// The current voters if the responder is following a leader, and empty otherwise.
    pub(crate) voters: Vec<NodeId>,
    /// The addresses of the voters and of any members that have moved, according to the responder's
    /// metadata.
    pub(crate) addresses: BTreeMap<NodeId, MemberAddress>,
}

/// A peer's verdict on an [`Announcement`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum CopyCheck {
    /// The peer has no information about the member.
    Unknown,
    /// Nothing that the peer knows contradicts the announcement.
    NoObjection,
    /// The peer has no objection, and the new address is in its metadata or its configuration.
    Expected,
    /// The certificate is not valid for this member.
    Untrusted,
    /// The peer has reserved the member for another address, or cannot tell yet whether the
    /// member's previous process has exited.
    Reserved,
    /// The peer is receiving heartbeats from another process for this member.
    Running,
    /// The peer has seen later progress from this member.
    Stale,
    /// The member has moved to a different address since.
    Superseded,
    /// The peer runs release 0.1, which only connects to the addresses in its metadata.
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

/// The outcome of sending a [`Question`].
#[derive(Clone, PartialEq, Debug)]
pub enum QueryOutcome {
    /// A node responded.
    Responded {
        /// The responder's IDs. They are all 0 if it is not running a lane.
        hello: Hello,
        /// The response.
        response: alloc::boxed::Box<QueryResponse>,
    },
    /// The connection was refused.
    Vacant,
    /// One side rejected the other's certificate, for the given reason.
    Rejected(String),
    /// No response arrived, for the given reason. A node may or may not be running at the address.
    Unresponsive(String),
}

/// The outcome of a request to a seed's client address.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum SeedOutcome {
    /// The connection could not be established, for the given reason.
    Unreachable(String),
    /// The request failed, but may succeed later.
    Unavailable {
        /// The reason for the failure.
        why: String,
        /// The members according to that server, or `None` if it requires authentication.
        members: Option<Vec<Member>>,
    },
    /// The request failed permanently. The message includes a suggested fix.
    Denied(String),
    /// The request succeeded, and a quorum has confirmed the member list.
    Listed(ClusterListing),
}

/// The description of a cluster that is given to a joining node.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ClusterListing {
    /// The cluster ID.
    pub cluster: ClusterId,
    /// The cluster's random identity, if the responding member knows it.
    pub identity: Option<ClusterIdentity>,
    /// The cluster's consensus protocol.
    pub protocol: ProtocolKind,
    /// The cluster version.
    pub version: Version,
    /// The members, sorted by ID.
    pub members: Vec<Member>,
}

impl QueryResponse {
    /// Rejects the querying node with a reason and a suggested fix. The fix may be empty.
    pub fn reject(&mut self, what: &str, hint: String) {
        self.rejection =
            if hint.is_empty() { what.into() } else { format!("{what}\n  try: {hint}") };
        self.hint = hint;
    }

    /// Returns the cluster token, if the responder knows it.
    pub(crate) fn cluster_token(&self) -> Option<ClusterToken> {
        (!self.token.is_empty()).then(|| ClusterToken::decode(&self.token))
    }

    /// Returns the suggested fix for a rejection. Release 0.1 only sends it as part of the
    /// `rejection` text.
    pub(crate) fn named_hint(&self) -> Option<&str> {
        if !self.hint.is_empty() {
            return Some(&self.hint);
        }
        self.rejection.split_once("\n  try: ").map(|(_, hint)| hint)
    }

    /// Returns the description of the cluster, or `None` if the querying node is not a member of
    /// it.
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

    /// Decodes the announcement. Returns `None` if there is none, or if its URLs exceed the limits
    /// of the metadata.
    pub(crate) fn announcement(&self) -> Option<Announcement> {
        unpack(&self.announcement).filter(|it: &Announcement| are_valid(&it.address.urls))
    }
}

/// Returns true if the URLs are within the limits for a member's peer URLs.
pub(crate) fn are_valid(urls: &[String]) -> bool {
    use base::limits::{URL_BYTES_MAX, URLS_MAX};
    (1..=URLS_MAX).contains(&urls.len()) && urls.iter().all(|url| url.len() <= URL_BYTES_MAX)
}

/// Decodes a value and ignores any trailing bytes, because a later release may append fields.
pub(crate) fn unpack<T: Codec>(bytes: &Bytes) -> Option<T> {
    T::take(&mut Reader::new(bytes.clone())).ok()
}

#[cfg(test)]
mod tests {
    use super::QueryResponse;

    #[test]
    fn hint_is_extracted_from_a_release_0_1_rejection() {
        let rejection =
            "no member has the peer URL u\n  try: trimaran member add NAME --peer-urls u";
        let mut response =
            QueryResponse { rejection: rejection.into(), ..QueryResponse::default() };
        assert_eq!(response.named_hint(), Some("trimaran member add NAME --peer-urls u"));
        response.reject("the cluster is full", "".into());
        assert_eq!(response.named_hint(), None);
    }
}
