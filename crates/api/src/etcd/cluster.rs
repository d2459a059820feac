//! Translates the membership calls of the Cluster service.

use crate::etcd::error::Status;
use crate::etcd::header::Header;
use alloc::string::String;
use alloc::vec::Vec;
use base::limits::{URL_BYTES_MAX, URLS_MAX};
use base::{NodeId, Revision};
use proto::etcdserverpb as wire;

/// A member of the cluster.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Member {
    /// Its id.
    pub id: NodeId,
    /// Its name; empty until it has started once.
    pub name: String,
    /// Where other nodes reach it.
    pub peer_urls: Vec<String>,
    /// Where clients reach it; empty until it has started once.
    pub client_urls: Vec<String>,
    /// Whether it replicates the log without voting.
    pub learner: bool,
}

/// Validates the peer URLs of a request: `http://host:port` or `https://host:port`.
pub fn peer_urls(urls: Vec<String>) -> Result<Vec<String>, Status> {
    let port = |text: &str| text.parse::<u16>().is_ok();
    let valid = |url: &String| {
        let host = url.strip_prefix("http://").or_else(|| url.strip_prefix("https://"));
        let parts = host.and_then(|host| host.rsplit_once(':'));
        let named = parts.is_some_and(|(host, digits)| !host.is_empty() && port(digits));
        named && url.len() <= URL_BYTES_MAX
    };
    let valid = !urls.is_empty() && urls.len() <= URLS_MAX && urls.iter().all(valid);
    if valid { Ok(urls) } else { Err(Status::MEMBER_URLS) }
}

/// The response to `MemberList`. Headers of this service show no revision.
#[must_use]
pub fn member_list(members: Vec<Member>, header: Header) -> wire::MemberListResponse {
    wire::MemberListResponse { header: wire_header(header), members: all(members) }
}

/// The response to `MemberAdd`: the new member, and all.
#[must_use]
pub fn member_added(node: NodeId, members: Vec<Member>, header: Header) -> wire::MemberAddResponse {
    let members = all(members);
    let member = members.iter().find(|member| member.id == node.0).cloned();
    wire::MemberAddResponse { header: wire_header(header), member, members }
}

/// The response to `MemberRemove`.
#[must_use]
pub fn member_removed(members: Vec<Member>, header: Header) -> wire::MemberRemoveResponse {
    wire::MemberRemoveResponse { header: wire_header(header), members: all(members) }
}

/// The response to `MemberUpdate`.
#[must_use]
pub fn member_updated(members: Vec<Member>, header: Header) -> wire::MemberUpdateResponse {
    wire::MemberUpdateResponse { header: wire_header(header), members: all(members) }
}

/// The response to `MemberPromote`.
#[must_use]
pub fn member_promoted(members: Vec<Member>, header: Header) -> wire::MemberPromoteResponse {
    wire::MemberPromoteResponse { header: wire_header(header), members: all(members) }
}

fn wire_header(header: Header) -> Option<wire::ResponseHeader> {
    Some(header.at(Revision::ZERO).wire())
}

fn all(members: Vec<Member>) -> Vec<wire::Member> {
    members.into_iter().map(member).collect()
}

fn member(member: Member) -> wire::Member {
    wire::Member {
        id: member.id.0,
        name: member.name,
        peer_urls: member.peer_urls,
        client_urls: member.client_urls,
        is_learner: member.learner,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::ClusterId;

    #[test]
    fn an_address_has_a_scheme_a_host_and_a_port() {
        for url in ["http://a:1", "https://[::1]:2380"] {
            assert!(peer_urls(vec![url.into()]).is_ok(), "{url}");
        }
        for url in ["", "a:1", "http://a", "http://:1", "http://a:x", "ftp://a:1"] {
            assert_eq!(peer_urls(vec![url.into()]), Err(Status::MEMBER_URLS), "{url}");
        }
        assert_eq!(peer_urls(vec![]), Err(Status::MEMBER_URLS));
        // Every node keeps it in one chunk of a checkpoint, which has a limit.
        let long = format!("http://{}:1", "a".repeat(URL_BYTES_MAX));
        assert_eq!(peer_urls(vec![long]), Err(Status::MEMBER_URLS));
    }

    #[test]
    fn members_are_listed_under_a_header_without_a_revision() {
        let header = Header {
            cluster_id: ClusterId(7),
            member_id: NodeId(1),
            revision: Revision(9),
            raft_term: 2,
        };
        let one = Member {
            id: NodeId(1),
            name: "n1".into(),
            peer_urls: vec!["http://127.0.0.1:2380".into()],
            client_urls: vec!["http://127.0.0.1:2379".into()],
            learner: false,
        };
        let response = member_list(vec![one], header);
        let wire_header = response.header.unwrap();
        assert_eq!(
            (wire_header.cluster_id, wire_header.member_id, wire_header.raft_term),
            (7, 1, 2)
        );
        assert_eq!(wire_header.revision, 0);
        assert_eq!(response.members.len(), 1);
        let member = &response.members[0];
        assert_eq!((member.id, member.name.as_str(), member.is_learner), (1, "n1", false));
        assert_eq!(member.peer_urls, ["http://127.0.0.1:2380"]);
        assert_eq!(member.client_urls, ["http://127.0.0.1:2379"]);
    }
}
