//! The request of a node that wants to join, and its response.

use crate::peer::admission;
use crate::peer::handshake::{HandshakeError, JOINING, read_hello, receive, send};
use crate::transport::certificates::PeerTls;
use base::limits::{MEMBERS_MAX, URL_BYTES_MAX, URLS_MAX};
use node::peer::hello::Hello;
use prost::Message;
use std::iter;
use std::time::Duration;
use tls::Target;

/// How long one member may take.
pub(super) const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(8);

pub(super) const REQUEST_BYTES_MAX: usize = URLS_MAX * (URL_BYTES_MAX + 4) + 16;
const RESPONSE_BYTES_MAX: usize = MEMBERS_MAX * 2 * REQUEST_BYTES_MAX;

#[derive(Clone, PartialEq, Message)]
pub(super) struct JoinRequest {
    #[prost(string, repeated, tag = "1")]
    pub(super) peer_urls: Vec<String>,
    /// The node runs already, and a refusal is no fault.
    #[prost(bool, tag = "2")]
    pub(super) is_check: bool,
    /// The node's number in its `zoo.cfg`, if it has no data. It then has one peer URL, and asks to be added.
    #[prost(uint64, optional, tag = "3")]
    pub(super) number: Option<u64>,
    /// With `number`: the URL that this file has for the member which is asked.
    #[prost(string, tag = "4")]
    pub(super) dialled_url: String,
    /// The node has a cluster, and wants only [`JoinResponse::has_begun`].
    #[prost(bool, tag = "5")]
    pub(super) asks_for_cluster: bool,
    /// The node has this id, and wants only [`JoinResponse::is_removed`].
    #[prost(uint64, optional, tag = "6")]
    pub(super) asks_if_removed: Option<u64>,
    /// The node was removed under this id, and wants to come back. Its `number` then adds nobody.
    #[prost(uint64, optional, tag = "7")]
    pub(super) former_id: Option<u64>,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct JoinResponse {
    /// Why the node cannot join; the other fields are then empty.
    #[prost(string, tag = "1")]
    pub(super) refusal: String,
    #[prost(uint64, tag = "2")]
    pub(super) id: u64,
    #[prost(string, tag = "3")]
    pub(super) protocol: String,
    #[prost(message, repeated, tag = "4")]
    pub(super) members: Vec<proto::etcdserverpb::Member>,
    #[prost(uint32, tag = "5")]
    pub(super) cluster_version: u32,
    /// The token with which the cluster began, if the member knows it.
    #[prost(string, tag = "6")]
    pub(super) token: String,
    /// In place of all other fields: the URL with which the member knows a node that has sent a wildcard.
    #[prost(string, tag = "7")]
    pub(super) peer_url: String,
    /// In place of all other fields: whether the cluster in the member's hello has been founded.
    #[prost(bool, tag = "8")]
    pub(super) has_begun: bool,
    /// In place of all other fields: whether the node was removed, and no group needs it.
    #[prost(bool, tag = "9")]
    pub(super) is_removed: bool,
}

/// Returns the member's hello with its response.
pub(super) async fn exchange(
    tls: &PeerTls,
    target: &Target,
    request: &JoinRequest,
) -> Result<(Hello, JoinResponse), HandshakeError> {
    let mut connection = tls::dial_target(tls.for_dialling(), target).await?;
    admission::check(connection.peer(), tls, iter::once(target))
        .map_err(HandshakeError::Certificate)?;
    send(&mut connection, JOINING.encode(), request).await?;
    let hello = read_hello(&mut connection).await?;
    Ok((hello, receive(&mut connection, RESPONSE_BYTES_MAX).await?))
}
