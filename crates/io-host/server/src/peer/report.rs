//! Lets the node that serves a dashboard ask another member for its report, on a connection of its own.
//!
//! ```text
//! asking node   a hello with its id and no cluster | length u32 | ReportRequest
//! member        its hello | length u32 | MemberReport
//! ```
//!
//! The peer port works for this under every TLS setting, and no node needs the credentials of a user.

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

/// How long a member may take. `trimaran status` waits as long.
pub(crate) const REPORT_TIMEOUT: Duration = Duration::from_secs(2);

const REQUEST_BYTES_MAX: usize = 64;

/// A report of 4,096 replicas has less than a megabyte.
const REPORT_BYTES_MAX: usize = 8 << 20;

/// Makes this node's report.
pub(crate) trait Reporter: fmt::Debug + Send + Sync {
    /// The report, with the hash of `default` at this revision unless that is 0. `None` if the node is stopping.
    fn report(&self, hash_revision: u64) -> BoxFuture<'_, Option<MemberReport>>;
}

#[derive(Clone, PartialEq, Message)]
struct ReportRequest {
    #[prost(uint64, tag = "1")]
    cluster: u64,
    #[prost(uint64, tag = "2")]
    hash_revision: u64,
}

/// Asks a member at all its peer URLs. `None` if it does not answer in time.
pub(crate) async fn ask(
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

/// Answers a member that has sent this hello.
pub(super) async fn answer(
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
    // The node that asked may have given up, which is no fault of its own.
    let _ = timeout(REPORT_TIMEOUT, respond).await;
    Ok(())
}
