//! Fuzz targets, which feed arbitrary bytes to a parser and check the result.
//!
//! `cargo xtask fuzz` runs them under libFuzzer, and the tests replay the corpus in
//! `tests/fuzz/corpus`. Each target recomputes the checksums in its input, so that mutated inputs
//! get past checksum validation (docs/design/verification.md).

mod backups;
mod checkpoints;
mod consul_client;
mod foreign_files;
mod input;
mod peers;
mod shard;
mod wal;
mod zookeeper_client;

/// The peak memory limit for a target. Inputs are only a few kilobytes, but each chunk reserves a
/// megabyte.
const MEMORY_BYTES_MAX: u64 = 32 << 20;

/// A fuzz target.
#[derive(Clone, Copy, Debug)]
pub struct Target {
    /// The target name, which is also the name of its corpus directory.
    pub name: &'static str,
    /// The fuzz function. Returns `None` if the parser rejects any part of the input.
    body: fn(&[u8]) -> Option<()>,
}

/// All fuzz targets.
pub const TARGETS: &[Target] = &[
    Target { name: "backups", body: backups::run },
    Target { name: "checkpoints", body: checkpoints::run },
    Target { name: "consul-client", body: consul_client::requests },
    Target { name: "consul-rules", body: consul_client::rules },
    Target { name: "entries", body: peers::entries },
    Target { name: "etcd-files", body: foreign_files::etcd },
    Target { name: "peer-frames", body: peers::frames },
    Target { name: "wal", body: wal::run },
    Target { name: "zookeeper-client", body: zookeeper_client::run },
    Target { name: "zookeeper-files", body: foreign_files::zookeeper },
];

impl Target {
    /// Runs the target on one input and returns true if the parser accepted it.
    ///
    /// # Panics
    /// Panics if the input triggers a bug.
    pub fn run(&self, input: &[u8]) -> bool {
        let mut is_accepted = false;
        let memory = allocation_counter::measure(|| is_accepted = (self.body)(input).is_some());
        assert!(
            memory.bytes_max <= MEMORY_BYTES_MAX,
            "memory limit exceeded: allocated {} bytes",
            memory.bytes_max
        );
        is_accepted
    }
}
