//! Describes a member of release 0.1, which tells only whether some of its ports are open beyond loopback.

use crate::cluster_status::ClusterStatus;
use proto::trimaranpb::exposure::Level;
use proto::trimaranpb::listener_report::Kind;
use proto::trimaranpb::{Exposure, ListenerReport, OpenPorts};

/// It stands for the addresses of those ports.
pub(super) const ADDRESS: &str = "beyond loopback (release 0.1)";

pub(super) fn exposure(ports: OpenPorts, status: &ClusterStatus) -> Exposure {
    let listener = |kind: Kind| ListenerReport {
        kind: kind.into(),
        address: ADDRESS.into(),
        ..ListenerReport::default()
    };
    let mut listeners = Vec::new();
    if ports.unverified_clients {
        let has_tls = !ports.plain_clients;
        listeners.push(ListenerReport { has_tls, serves_calls: true, ..listener(Kind::Client) });
    }
    if ports.plain_peers {
        listeners.push(listener(Kind::Peer));
    }
    let is_guarded = status.with_acls().next().is_some();
    let level = if is_guarded { Level::ClosedExceptEtcd } else { Level::Open };
    // Its operator cannot pass `--open`, so the lack of that flag is no fault.
    Exposure { enforced: level.into(), has_open_flag: true, listeners, ..Exposure::default() }
}
