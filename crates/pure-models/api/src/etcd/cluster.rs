//! Translates the membership RPCs of the Cluster service.

use crate::etcd::error::Status;
use crate::etcd::header::Header;
use alloc::string::String;
use alloc::vec::Vec;
use base::Revision;
use base::limits::{URL_BYTES_MAX, URLS_MAX};
use proto::etcdserverpb as wire;

/// Validates the peer URLs in a request. Each must be `http://host:port`, `https://host:port`, or a
/// Unix socket.
pub fn peer_urls(urls: Vec<String>) -> Result<Vec<String>, Status> {
    let port = |text: &str| text.parse::<u16>().is_ok();
    let valid = |url: &String| {
        let host = url.strip_prefix("http://").or_else(|| url.strip_prefix("https://"));
        let parts = host.and_then(|host| host.rsplit_once(':'));
        let named = parts.is_some_and(|(host, digits)| !host.is_empty() && port(digits));
        let is_local =
            ["unix://", "unixs://"].iter().any(|it| url.len() > it.len() && url.starts_with(it));
        (named || is_local) && url.len() <= URL_BYTES_MAX
    };
    let valid = !urls.is_empty() && urls.len() <= URLS_MAX && urls.iter().all(valid);
    if valid { Ok(urls) } else { Err(Status::MEMBER_URLS) }
}

/// Returns the response header for this service, which does not include a revision.
#[must_use]
pub fn header(header: Header) -> wire::ResponseHeader {
    header.at(Revision::ZERO).wire()
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::{ClusterId, NodeId};

    #[test]
    fn peer_url_needs_a_scheme_a_host_and_a_port() {
        for url in ["http://a:1", "https://[::1]:2380"] {
            assert!(peer_urls(vec![url.into()]).is_ok(), "{url}");
        }
        for url in ["", "a:1", "http://a", "http://:1", "http://a:x", "ftp://a:1"] {
            assert_eq!(peer_urls(vec![url.into()]), Err(Status::MEMBER_URLS), "{url}");
        }
        assert_eq!(peer_urls(vec![]), Err(Status::MEMBER_URLS));
        // URL length is limited because every node stores the URLs in a single checkpoint chunk.
        let long = format!("http://{}:1", "a".repeat(URL_BYTES_MAX));
        assert_eq!(peer_urls(vec![long]), Err(Status::MEMBER_URLS));
    }

    #[test]
    fn member_list_header_has_no_revision() {
        let header = Header {
            cluster_id: ClusterId(7),
            member_id: NodeId(1),
            revision: Revision(9),
            raft_term: 2,
        };
        let wire_header = super::header(header);
        assert_eq!(
            (wire_header.cluster_id, wire_header.member_id, wire_header.raft_term),
            (7, 1, 2)
        );
        assert_eq!(wire_header.revision, 0);
    }
}
