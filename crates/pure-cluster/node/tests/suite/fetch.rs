//! Tests a node that fetches a checkpoint onto a disk from which it cannot be read back.

use crate::harness::Cluster;
use base::GroupId;
use journal::disk::DiskOp;
use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

/// Regression test: the node refetched the chunks as fast as the network and the disks allowed.
#[test]
#[ignore = "long"]
fn refetching_of_unreadable_chunks_backs_off() {
    let mut cluster = Cluster::new();
    cluster.put(0, "a", "old");
    let lost = (cluster.leader() + 1) % 3;
    cluster.kill(lost);
    for _ in 0..3000 {
        cluster.put(
            (lost + 1) % 3,
            "a",
            "a value of some length, so that the log outgrows its tail",
        );
    }
    cluster.start(lost);
    let reads = Rc::new(Cell::new(0));
    let failed = Rc::clone(&reads);
    cluster.sick = Some(Box::new(move |at, op, _| {
        let fails =
            at == lost && matches!(op, DiskOp::Read { file, .. } if file.starts_with("state-1-"));
        failed.set(failed.get() + u32::from(fails));
        fails
    }));
    let [early, late] = [10, 10].map(|seconds| {
        let until = cluster.now + Duration::from_secs(seconds);
        cluster.run(|cluster| cluster.now >= until || reads.get() > 100);
        reads.take()
    });
    assert!(late < early && early <= 100, "{early} reads, then {late}");
    assert!(cluster.halts.is_empty());
    cluster.sick = None;
    cluster.run(|cluster| {
        let state =
            |at: usize| cluster.nodes[at].as_ref().unwrap().lane.state_hash(GroupId::DEFAULT);
        state(lost) == state((lost + 1) % 3)
    });
}
