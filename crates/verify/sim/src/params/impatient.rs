//! The parameters of the `impatient` and `health` themes.

use core::fmt;
use core::time::Duration;

/// The link bandwidth, in bytes per second. The election timeout in these themes is one second.
pub(super) const RATE: u64 = 64_000;

/// The initial cluster and the amount of work for the impatient operator.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ImpatientParams {
    /// The number of initial members.
    pub initial_members: usize,
    /// If true, the initial members start with a restored `default` keyspace. Otherwise a client
    /// fills it.
    pub is_restored: bool,
    /// The minimum time needed to copy a filled keyspace over a link.
    pub copy_time: Duration,
    /// Whether there is a Consul keyspace. Like a ZooKeeper keyspace, it has a replica on every
    /// voter.
    pub has_consul: bool,
    /// Whether the Consul keyspace is also filled with data.
    pub fills_consul: bool,
    /// Whether there is a keyspace with several shards.
    pub has_shards: bool,
    /// If true, clients write only after the operator has stopped a node, so membership changes
    /// must complete without any write traffic.
    pub is_idle: bool,
    /// The number of procedures that the operator performs.
    pub procedures: u64,
}

impl ImpatientParams {
    /// Returns the total size of the values in a filled keyspace, in bytes.
    pub(crate) const fn filled_bytes(&self) -> u64 {
        RATE * self.copy_time.as_secs()
    }
}

impl fmt::Display for ImpatientParams {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { initial_members, copy_time, procedures, .. } = self;
        write!(
            f,
            "  script    {procedures} procedures, {initial_members} initial members, copying a \
             keyspace takes {copy_time:?}"
        )?;
        for (applies, words) in [
            (self.is_restored, ", restored from a snapshot"),
            (self.has_consul, ", a Consul keyspace"),
            (self.fills_consul, " filled with data"),
            (self.has_shards, ", a sharded keyspace"),
            (self.is_idle, ", no writes during membership changes"),
        ] {
            if applies {
                f.write_str(words)?;
            }
        }
        Ok(())
    }
}
