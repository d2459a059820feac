//! Tests that each cluster has one random identity that never changes.

use crate::backup_all::{backups, restored, sharded};
use crate::harness::{Cluster, options};
use crate::keyspaces::rescued;
use base::ClusterIdentity;
use node::lane::boot::BootOptions;
use std::time::Duration;

/// Waits for a while, and returns the identity that all nodes report.
fn identity(cluster: &mut Cluster) -> Option<ClusterIdentity> {
    let end = cluster.now + Duration::from_secs(3);
    cluster.run(|it| it.now >= end);
    let first = cluster.status(0).identity;
    for at in 1..cluster.nodes.len() {
        assert_eq!(cluster.status(at).identity, first);
    }
    first
}

/// Returns options with a different seed. By default, the harness gives every new cluster the same
/// seeds.
fn with_other_seed(name: &str, seed: u64) -> BootOptions {
    options(name, seed + 100)
}

fn restart_all(cluster: &mut Cluster) {
    (0..3).for_each(|at| cluster.kill(at));
    (0..3).for_each(|at| cluster.start(at));
}

#[test]
fn an_identity_survives_restarts_and_a_new_bootstrap_gets_a_different_one() {
    let mut cluster = Cluster::new();
    let first = identity(&mut cluster).unwrap();
    restart_all(&mut cluster);
    assert_eq!(identity(&mut cluster), Some(first));
    assert_ne!(identity(&mut Cluster::started(with_other_seed)).unwrap(), first);
}

#[test]
fn a_restore_and_a_rescue_get_new_identities() {
    let (mut old, _) = sharded();
    let first = identity(&mut old).unwrap();
    let mut new = restored(&backups(&mut old), None, with_other_seed);
    assert_ne!(identity(&mut new).unwrap(), first);
    let (mut alone, _) = rescued(&mut old, &[0, 1]);
    assert_ne!(identity(&mut alone).unwrap(), first);
}
