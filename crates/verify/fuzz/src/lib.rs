//! The fuzz targets: functions that give a parser arbitrary bytes and check what comes out.
//!
//! `cargo xtask fuzz` runs them under libFuzzer, and the tests replay the corpus in `tests/fuzz/corpus`. A target
//! recomputes the checksums of its input, so that mutations reach the code behind them
//! (docs/decisions/0075-fuzzing.md).

mod backups;
mod checkpoints;
mod consul_client;
mod foreign_files;
mod input;
mod peers;
mod shard;
mod wal;
mod zookeeper_client;

/// The most memory that a target may hold at a time. Inputs have some kilobytes, and chunks reserve a megabyte each.
const MEMORY_BYTES_MAX: u64 = 32 << 20;

/// A fuzz target.
#[derive(Clone, Copy, Debug)]
pub struct Target {
    /// Its name, which is also that of its folder in the corpus.
    pub name: &'static str,
    /// Returns `None` if the parser refuses the input, or a part of it.
    body: fn(&[u8]) -> Option<()>,
}

/// All targets.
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
    /// Runs one input, and returns whether the parser has accepted it.
    ///
    /// # Panics
    /// If the input shows a defect.
    pub fn run(&self, input: &[u8]) -> bool {
        let mut is_accepted = false;
        let memory = allocation_counter::measure(|| is_accepted = (self.body)(input).is_some());
        assert!(memory.bytes_max <= MEMORY_BYTES_MAX, "{} bytes were allocated", memory.bytes_max);
        is_accepted
    }
}
