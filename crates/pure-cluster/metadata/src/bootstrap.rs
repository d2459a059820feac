//! The bootstrap record, which defines the members and IDs of a new cluster.
//!
//! The initial members need IDs before there is a log through which they could agree on them. Each
//! of them therefore derives the same IDs from its configuration:
//!
//! ```text
//! member ID  = hash(token, name, peer URLs)
//! cluster ID = hash(token, all member IDs, protocol)
//! ```
//!
//! Nodes whose configurations differ in any of these inputs get different cluster IDs and reject
//! each other. Otherwise, they would run the same group with different ideas of what a quorum is.

use crate::member::Member;
use alloc::string::String;
use alloc::vec::Vec;
use base::codec::Writer;
use base::limits::{NAME_BYTES_MAX, URL_BYTES_MAX, URLS_MAX, VOTERS_MAX};
use base::{ClusterId, NodeId};
use consensus::kind::ProtocolKind;
use consensus::quorum::Voters;

/// A member as listed in the initial cluster configuration.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct MemberSpec {
    /// The member's name, which must be unique in the cluster.
    pub name: String,
    /// The URLs at which other nodes connect to the member.
    pub peer_urls: Vec<String>,
}

impl MemberSpec {
    /// Returns an error if the name or the URLs exceed the limits of the metadata.
    pub fn check(&self) -> Result<(), BootstrapError> {
        let fits = self.name.len() <= NAME_BYTES_MAX
            && self.peer_urls.len() <= URLS_MAX
            && self.peer_urls.iter().all(|url| url.len() <= URL_BYTES_MAX);
        fits.then_some(()).ok_or(BootstrapError::TooLong)
    }
}

/// The initial configuration of a cluster. It is identical on all nodes that were started with the
/// same settings.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Bootstrap {
    /// The cluster token, which distinguishes clusters that have the same members.
    pub token: String,
    /// The cluster's consensus protocol.
    pub protocol: ProtocolKind,
    /// The members, sorted by ID. Their client URLs are empty.
    pub members: Vec<Member>,
    /// The initial voters. Empty if this node joined an existing cluster.
    pub voters: Voters,
    /// The cluster ID, if this node joined an existing cluster. In that case, `members` lists the
    /// members at the time it joined, and the node learns the voters from its peers.
    pub joined: Option<ClusterId>,
}

/// An error in the initial cluster configuration.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum BootstrapError {
    /// The member list is empty.
    #[error("the initial cluster has no members")]
    Empty,
    /// There are more initial members than the maximum number of voters.
    #[error(
        "the initial cluster has {0} members, but at most {VOTERS_MAX} are allowed; start the \
         others with --join"
    )]
    TooMany(usize),
    /// The token, a name or a peer URL is too long, or a member has too many URLs.
    #[error(
        "member names and the cluster token are limited to {NAME_BYTES_MAX} bytes, and each \
         member to {URLS_MAX} peer URLs of up to {URL_BYTES_MAX} bytes"
    )]
    TooLong,
    /// Two members have the same name.
    #[error("duplicate member name {0:?}")]
    DuplicateName(String),
    /// The node's own name is not in the member list.
    #[error("this server's name {0:?} is not in the initial cluster")]
    NotAMember(String),
}

impl Bootstrap {
    /// Validates the initial members and derives their IDs. The order of `specs` does not matter.
    pub fn new(
        token: &str,
        protocol: ProtocolKind,
        specs: &[MemberSpec],
    ) -> Result<Self, BootstrapError> {
        let mut specs = specs.to_vec();
        specs.sort();
        if specs.is_empty() {
            return Err(BootstrapError::Empty);
        }
        if specs.len() > VOTERS_MAX {
            return Err(BootstrapError::TooMany(specs.len()));
        }
        if token.len() > NAME_BYTES_MAX {
            return Err(BootstrapError::TooLong);
        }
        specs.iter().try_for_each(MemberSpec::check)?;
        let twice = specs.windows(2).find_map(|pair| match pair {
            [a, b] if a.name == b.name => Some(a.name.clone()),
            _ => None,
        });
        if let Some(name) = twice {
            return Err(BootstrapError::DuplicateName(name));
        }
        let mut members: Vec<Member> = specs.iter().map(|spec| member(token, spec)).collect();
        members.sort_by_key(|member| member.id);
        let voters = Voters::majority(members.iter().map(|member| member.id));
        Ok(Self { token: token.into(), protocol, members, voters, joined: None })
    }

    /// Returns the member with the given name.
    pub fn named(&self, name: &str) -> Result<&Member, BootstrapError> {
        let found = self.members.iter().find(|member| member.name == name);
        found.ok_or_else(|| BootstrapError::NotAMember(name.into()))
    }

    /// Returns the cluster ID, which is never 0.
    ///
    /// The ID is a hash of the whole record, so nodes with different protocols cannot form a
    /// cluster. Raft is omitted from the hash, so that clusters created before the other protocols
    /// existed keep their IDs.
    #[must_use]
    pub fn cluster(&self) -> ClusterId {
        if let Some(cluster) = self.joined {
            return cluster;
        }
        let mut bytes = Vec::new();
        bytes.put_bytes(self.token.as_bytes());
        self.members.iter().for_each(|member| bytes.put_u64(member.id.0));
        if self.protocol != ProtocolKind::Raft {
            bytes.put_u8(self.protocol as u8);
        }
        ClusterId(base::checksum::hash64(&bytes).max(1))
    }
}

/// Creates an initial member. Its ID is a hash of the token, its name and its peer URLs, and is
/// never 0.
fn member(token: &str, spec: &MemberSpec) -> Member {
    let mut bytes = Vec::new();
    bytes.put_bytes(token.as_bytes());
    bytes.put_bytes(spec.name.as_bytes());
    spec.peer_urls.iter().for_each(|url| bytes.put_bytes(url.as_bytes()));
    let id = NodeId(base::checksum::hash64(&bytes).max(1));
    Member::new(id, spec.name.clone(), spec.peer_urls.clone())
}

#[cfg(test)]
mod tests {
    use super::*;

    const RAFT: ProtocolKind = ProtocolKind::Raft;

    fn spec_of(name: &str) -> MemberSpec {
        MemberSpec { name: name.into(), peer_urls: vec![format!("http://{name}:2380")] }
    }

    #[test]
    fn the_bootstrap_record_does_not_depend_on_member_order() {
        let one = Bootstrap::new("t", RAFT, &[spec_of("a"), spec_of("b"), spec_of("c")]).unwrap();
        let two = Bootstrap::new("t", RAFT, &[spec_of("c"), spec_of("a"), spec_of("b")]).unwrap();
        assert_eq!(one, two);
        assert_eq!(one.cluster(), two.cluster());
        assert!(one.voters.ids().is_sorted());
    }

    #[test]
    fn the_cluster_id_depends_on_the_protocol() {
        let one = Bootstrap::new("t", RAFT, &[spec_of("a")]).unwrap();
        let two = Bootstrap::new("t", ProtocolKind::Paxos, &[spec_of("a")]).unwrap();
        assert_ne!(one.cluster(), two.cluster());
        assert_eq!(one.voters, two.voters);
    }

    #[test]
    fn the_cluster_id_and_member_ids_depend_on_the_token() {
        let one = Bootstrap::new("t", RAFT, &[spec_of("a")]).unwrap();
        let two = Bootstrap::new("u", RAFT, &[spec_of("a")]).unwrap();
        assert_ne!(one.cluster(), two.cluster());
        assert_ne!(one.voters, two.voters);
    }

    #[test]
    fn invalid_member_lists_are_rejected() {
        assert_eq!(Bootstrap::new("t", RAFT, &[]), Err(BootstrapError::Empty));
        let twice = Bootstrap::new("t", RAFT, &[spec_of("a"), spec_of("a")]);
        assert_eq!(twice, Err(BootstrapError::DuplicateName("a".into())));
        let many: Vec<_> = "abcdefgh".chars().map(|c| spec_of(&c.to_string())).collect();
        assert_eq!(Bootstrap::new("t", RAFT, &many), Err(BootstrapError::TooMany(8)));
        let one = Bootstrap::new("t", RAFT, &[spec_of("a")]).unwrap();
        assert_eq!(one.named("b"), Err(BootstrapError::NotAMember("b".into())));
    }
}
