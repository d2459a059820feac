//! Fetches another member's report for the dashboard, over a dedicated connection.
//!
//! ```text
//! requesting node  a hello with its ID and no cluster | length u32 | ReportRequest
//! member           its hello | length u32 | MemberReport
//! ```
//!
//! Reports use the peer port, because it works with every TLS configuration and does not require
//! user credentials.

use super::handshake::{HandshakeError, JOINING, connect, read_hello, receive, send};
use super::peers::{HELLO_TIMEOUT, PeerConnections};
use base::{ClusterId, NodeId};
use dashboard::report::MemberReport;
use futures_util::future::{BoxFuture, select_ok};
use node::peer::hello::Hello;
use prost::Message;
use std::time::Duration;
use std::{fmt, io};
use tls::{Stream, Target};
use tokio::time::timeout;

/// Timeout for a member's report. `trimaran status` uses the same timeout.
pub(crate) const REPORT_TIMEOUT: Duration = Duration::from_secs(2);

const REQUEST_BYTES_MAX: usize = 64;

/// Maximum size of a report. A report for 4,096 replicas is smaller than 1 MB.
const REPORT_BYTES_MAX: usize = 8 << 20;

/// Builds this node's report.
pub(crate) trait Reporter: fmt::Debug + Send + Sync {
    /// Returns the report, including the hash of `default` at `hash_revision` unless that is 0.
    /// Returns `None` if the node is stopping.
    fn report(&self, hash_revision: u64) -> BoxFuture<'_, Option<MemberReport>>;
}

#[derive(Clone, PartialEq, Message)]
struct ReportRequest {
    #[prost(uint64, tag = "1")]
    cluster: u64,
    #[prost(uint64, tag = "2")]
    hash_revision: u64,
}

/// Requests a member's report, trying all of its peer URLs. Returns `None` if it does not respond
/// in time.
pub(crate) async fn query(
    peers: &PeerConnections,
    member: NodeId,
    hash_revision: u64,
) -> Option<MemberReport> {
    let remote = peers.member(member)?;
    let own = peers.identity.hello(member, JOINING.class);
    let request = ReportRequest { cluster: own.cluster.0, hash_revision };
    let attempt = async |target: &Target| -> Result<MemberReport, HandshakeError> {
        let mut connection = connect(&peers.options.tls, target).await?;
        send(&mut connection, Hello { cluster: JOINING.cluster, ..own }.encode(), &request).await?;
        read_hello(&mut connection).await?.check(&own)?;
        Ok(receive(&mut connection, REPORT_BYTES_MAX).await?)
    };
    let attempts: Vec<_> = remote.urls.iter().map(|target| Box::pin(attempt(target))).collect();
    let outcome = timeout(REPORT_TIMEOUT, select_ok(attempts)).await;
    outcome.ok()?.ok().map(|(report, _)| report)
}

/// Responds to a report request from the member that sent `hello`.
pub(super) async fn respond(
    connection: &mut Stream,
    hello: Hello,
    peers: &PeerConnections,
    reporter: &dyn Reporter,
) -> Result<(), HandshakeError> {
    peers.admit(hello.node, connection.peer()).map_err(HandshakeError::Certificate)?;
    peers.member(hello.node).ok_or(HandshakeError::UnknownNode(hello.node))?;
    let request = timeout(HELLO_TIMEOUT, receive(connection, REQUEST_BYTES_MAX));
    let ReportRequest { cluster, hash_revision } = request.await??;
    let own = peers.identity.hello(hello.node, JOINING.class);
    Hello { cluster: ClusterId(cluster), ..hello }.check(&own)?;
    let respond = async {
        let report = reporter.report(hash_revision).await.ok_or(io::ErrorKind::BrokenPipe)?;
        send(connection, own.encode(), &report).await
    };
    // Ignore errors, because the requesting node may legitimately have given up.
    let _ = timeout(REPORT_TIMEOUT, respond).await;
    Ok(())
}
