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

/// The newest cluster version whose metadata the commands of this release read.
const CLUSTER_VERSION: u32 = 2;

/// The length before the checksum is a multiple of this.
const ALIGN_BYTES: u64 = 512;

/// A backup that is being received. It has no timeout.
#[derive(Debug)]
pub struct Snapshot {
    responses: Streaming<SnapshotResponse>,
    verifier: ChecksumVerifier,
    server_version: String,
}

/// A part of a backup.
#[derive(Clone, Debug)]
pub struct SnapshotPart {
    /// The next bytes of the file.
    pub bytes: bytes::Bytes,
    /// The remaining bytes, excluding the checksum.
    pub remaining: u64,
}

impl Client {
    /// Starts a backup of a group from an endpoint: 0 is the metadata group, 1 the keyspace `default`. With
    /// `partial`, a member that cannot reach a quorum sends its local state and records that in the file header. An etcd
    /// server sends its own snapshot instead.
    pub async fn snapshot(&self, group: u64, partial: bool) -> Result<Snapshot, Error> {
        self.save(SaveRequest {
            group,
            partial,
            etcd_format: false,
            cluster_version: CLUSTER_VERSION,
        })
        .await
    }

    /// Starts a snapshot in etcd's format from an endpoint. It has the client's keyspace, which must have one shard, and
    /// for `default` the users.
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

    /// Connects to an endpoint and logs in. A backup has no timeout, and a frozen member accepts connections.
    async fn live_connection(&self) -> Result<MemberConnection, Error> {
        let ping = |connection: MemberConnection| async move {
            // Any response shows that the member runs, also an error.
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

    /// The version that the server has sent with the parts so far. Empty before etcd 3.6.
    #[must_use]
    pub fn server_version(&self) -> &str {
        &self.server_version
    }

    /// Returns the next part; `None` once the file is complete and verified.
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
    /// The last bytes so far: they may be the sum.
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
            return Err(format!("the snapshot ends without its SHA-256 [bytes: {bytes}]"));
        }
        match self.last[..] == self.sum.finalize()[..] {
            true => Ok(()),
            false => Err(format!("the SHA-256 of the snapshot does not match [bytes: {bytes}]")),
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
            assert!(short.is_err_and(|why| why.contains("ends without")));
        }
        assert!(ChecksumVerifier::default().finish().is_err());
    }
}
