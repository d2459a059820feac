//! The parameters of the impatient operator.

use core::fmt;
use core::time::Duration;

/// Bytes that a link carries in a second, which is one election timeout.
pub(super) const RATE: u64 = 64_000;

/// The cluster that the impatient operator finds, and how much it does.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ImpatientParams {
    /// The members at the first start.
    pub founders: usize,
    /// Whether they begin with a restored `default`. Otherwise a client fills it.
    pub is_restored: bool,
    /// How long a link needs for a filled keyspace, at the least.
    pub copy_time: Duration,
    /// Whether there is a keyspace of Consul's, which like ZooKeeper's has a replica on every voter.
    pub has_consul: bool,
    /// Whether that is filled too.
    pub fills_consul: bool,
    /// Whether there is a keyspace with several shards.
    pub has_shards: bool,
    /// Clients write only after the operator has stopped something, so no write helps a change along.
    pub is_idle: bool,
    /// How many procedures the operator carries out.
    pub procedures: u64,
}

impl ImpatientParams {
    /// The bytes of the values in a filled keyspace.
    pub(crate) const fn filled_bytes(&self) -> u64 {
        RATE * self.copy_time.as_secs()
    }
}

impl fmt::Display for ImpatientParams {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { founders, copy_time, procedures, .. } = self;
        write!(
            f,
            "  script {procedures} procedures, {founders} founders, a copy takes {copy_time:?}"
        )?;
        for (applies, words) in [
            (self.is_restored, ", restored"),
            (self.has_consul, ", a keyspace of Consul's"),
            (self.fills_consul, " that is filled"),
            (self.has_shards, ", a sharded keyspace"),
            (self.is_idle, ", no writes during changes"),
        ] {
            if applies {
                f.write_str(words)?;
            }
        }
        Ok(())
    }
}
