//! Streams a backup from a member and verifies its checksum.

use crate::client::Client;
use crate::error::Error;
use crate::members::metadata::MemberConnection;
use base::checksum::{Digest, SHA256_BYTES, Sha256};
use client_core::Repeat;
use proto::cause::Cause;
use proto::client::{BackupsClient, MaintenanceClient};
use proto::etcdserverpb::{SnapshotRequest, SnapshotResponse, StatusRequest};
use proto::trimaranpb::SaveRequest;
use tonic::{Code, Response, Status, Streaming};

/// The newest cluster version whose metadata this release's commands can read.
const CLUSTER_VERSION: u32 = 2;

/// The size of a snapshot, excluding its checksum, is a multiple of this many bytes.
const ALIGN_BYTES: u64 = 512;

/// A backup that is being streamed from a member. The stream has no timeout.
#[derive(Debug)]
pub struct Snapshot {
    responses: Streaming<SnapshotResponse>,
    verifier: ChecksumVerifier,
    server_version: String,
}

/// One chunk of a [`Snapshot`].
#[derive(Clone, Debug)]
pub struct SnapshotPart {
    /// The next bytes of the file.
    pub bytes: bytes::Bytes,
    /// The number of bytes still to come, excluding the checksum.
    pub remaining: u64,
}

impl Client {
    /// Starts streaming a backup of one consensus group from an endpoint. Group 0 is the metadata
    /// group, and group 1 is the `default` keyspace.
    ///
    /// If `partial` is set, a member that cannot reach a quorum sends its local state, and marks
    /// the backup as partial in the file header. An etcd server sends a regular etcd snapshot
    /// instead.
    pub async fn snapshot(&self, group: u64, partial: bool) -> Result<Snapshot, Error> {
        self.save(SaveRequest {
            group,
            partial,
            etcd_format: false,
            cluster_version: CLUSTER_VERSION,
        })
        .await
    }

    /// Starts streaming a snapshot in etcd's format from an endpoint.
    ///
    /// The snapshot contains the client's keyspace, which must have a single shard. A snapshot of
    /// the `default` keyspace also contains the users.
    pub async fn etcd_snapshot(&self) -> Result<Snapshot, Error> {
        self.save(SaveRequest { etcd_format: true, ..SaveRequest::default() }).await
    }

    async fn save(&self, request: SaveRequest) -> Result<Snapshot, Error> {
        let channel = self.live_connection().await?;
        match BackupsClient::new(channel.clone()).save(request).await {
            Err(why) if why.code() == Code::Unimplemented => {
                Snapshot::of(MaintenanceClient::new(channel).snapshot(SnapshotRequest {}).await)
            }
            response => Snapshot::of(response),
        }
    }

    /// Returns an authenticated connection to an endpoint that is known to respond. A frozen member
    /// still accepts connections, and would hang the backup, which has no timeout.
    async fn live_connection(&self) -> Result<MemberConnection, Error> {
        let ping = |connection: MemberConnection| async move {
            // Any response, even an error, shows that the member is alive.
            _ = MaintenanceClient::new(connection.clone()).status(StatusRequest {}).await;
            Ok(Response::new(connection))
        };
        self.clone().plain().unary(Repeat::SlowRead, ping).await.map_err(|error| match error {
            Error::Unavailable { cause: Cause::OutcomeUnknown, text } => {
                Error::Unreachable { tried: text, has_tls_failure: false }
            }
            error => error,
        })
    }
}

impl Snapshot {
    fn of(response: Result<Response<Streaming<SnapshotResponse>>, Status>) -> Result<Self, Error> {
        let responses = response.map_err(Error::of)?.into_inner();
        Ok(Self { responses, verifier: ChecksumVerifier::default(), server_version: String::new() })
    }

    /// Returns the server version reported in the parts received so far. It is empty for etcd
    /// versions before 3.6.
    #[must_use]
    pub fn server_version(&self) -> &str {
        &self.server_version
    }

    /// Returns the next part, or `None` once the whole file has been received and its checksum
    /// verified.
    pub async fn next(&mut self) -> Result<Option<SnapshotPart>, Error> {
        match self.responses.message().await.map_err(Error::of)? {
            Some(response) => {
                self.verifier.add(&response.blob);
                self.server_version = response.version;
                let remaining = response.remaining_bytes;
                Ok(Some(SnapshotPart { bytes: response.blob, remaining }))
            }
            None => {
                let verifier = std::mem::take(&mut self.verifier);
                verifier.finish().map(|()| None).map_err(Error::unavailable)
            }
        }
    }
}

/// Verifies that a file ends with the SHA-256 of the preceding bytes.
#[derive(Debug, Default)]
struct ChecksumVerifier {
    sum: Sha256,
    /// The most recent bytes, held back because they may be the checksum.
    last: Vec<u8>,
    before: u64,
}

impl ChecksumVerifier {
    fn add(&mut self, blob: &[u8]) {
        self.last.extend_from_slice(blob);
        let more = self.last.len().saturating_sub(SHA256_BYTES);
        let rest = self.last.split_off(more);
        self.sum.update(&self.last);
        self.before += self.last.len() as u64;
        self.last = rest;
    }

    fn finish(self) -> Result<(), String> {
        let bytes = self.before + self.last.len() as u64;
        if self.last.len() < SHA256_BYTES || !self.before.is_multiple_of(ALIGN_BYTES) {
            return Err(format!(
                "the snapshot is truncated: SHA-256 checksum not found after {bytes} bytes"
            ));
        }
        match self.last[..] == self.sum.finalize()[..] {
            true => Ok(()),
            false => Err(format!(
                "the snapshot is damaged: SHA-256 checksum does not match ({bytes} bytes \
                 received)"
            )),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::ChecksumVerifier;
    use base::checksum::{Digest, Sha256};

    fn checked(file: &[u8], part: usize) -> Result<(), String> {
        let mut verifier = ChecksumVerifier::default();
        file.chunks(part).for_each(|blob| verifier.add(blob));
        verifier.finish()
    }

    #[test]
    fn snapshot_must_end_with_its_own_sha256() {
        let mut file = vec![7; 1024];
        let mut sum = Sha256::new();
        sum.update(&file);
        file.extend_from_slice(&sum.finalize());
        for part in [1, 31, 32, 33, 512, 2000] {
            assert_eq!(checked(&file, part), Ok(()));
            let mut bad = file.clone();
            bad[500] ^= 1;
            assert!(checked(&bad, part).is_err_and(|why| why.contains("does not match")));
            let short = checked(&file[..file.len() - 1], part);
            assert!(short.is_err_and(|why| why.contains("checksum not found")));
        }
        assert!(ChecksumVerifier::default().finish().is_err());
    }
}
