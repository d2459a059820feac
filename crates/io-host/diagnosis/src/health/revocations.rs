//! Compares the certificate revocation lists that the members have loaded.

use crate::cluster_status::ClusterStatus;
use crate::text::size::counted;
use proto::trimaranpb::{Exposure, Revocations};

/// The suggested fix for [`mismatches`].
pub(crate) const HINT: &str = "copy the current revocation list (crl.pem) to every member, and check the log \
     of any member that does not load it";

/// Describes each member that has not loaded the longest revocation list for one of its ports.
pub(crate) fn mismatches(status: &ClusterStatus) -> Vec<String> {
    let clients = mismatches_at(status, "client", |it| it.client_revocations);
    [clients, mismatches_at(status, "peer", |it| it.peer_revocations)].concat()
}

fn mismatches_at(
    status: &ClusterStatus,
    port: &str,
    of_port: fn(&Exposure) -> Option<Revocations>,
) -> Vec<String> {
    let lists = || status.exposures.iter().filter_map(|(id, it)| Some((*id, of_port(it)?)));
    let Some((source, longest)) = lists().max_by_key(|(_, it)| it.count) else { return Vec::new() };
    let describe = |(id, list): (u64, Revocations)| {
        format!(
            "{} may accept revoked {port} certificates: its revocation list has {}, and differs from \
             that of {}",
            status.name(id),
            counted(list.count, "certificate"),
            status.name(source)
        )
    };
    lists().filter(|(_, it)| *it != longest).map(describe).collect()
}
