//! Draws the runs of the impatient operator: no random faults, and links so narrow that a small store takes long to copy.

use super::{Params, TcpParams, ms, one_of, some};
use base::prng::Prng;
use core::fmt;
use core::time::Duration;

/// Bytes that a link carries in a second, which is one election timeout.
const RATE: u64 = 64_000;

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

impl Params {
    pub(super) fn draw_impatient(&mut self, prng: &mut Prng) {
        self.heartbeat = ms(200);
        self.election = ms(1_000);
        self.request_timeout = self.election * some(prng.between(3, 7));
        self.quiet();
        // Small clusters have the least to spare, and are the cheapest to run.
        let members_max = one_of(prng, &[2, 2, 3, 3, 3, 3, 4, 4, 5, 7]);
        // A newcomer needs a machine beside that of the voter that it replaces.
        self.nodes = members_max + 1;
        self.faults.notice = one_of(prng, &[0, 10_000, 10_000]);
        self.repair.replace_after = Some(Duration::from_secs(3_600));
        self.segment_bytes = 256 << 10;
        self.checkpoint_bytes = one_of(prng, &[128 << 10, 1 << 30]);
        self.tcp = Some(TcpParams {
            trip: one_of(prng, &[ms(1), ms(10), ms(60)]),
            rate: RATE,
            queue_bytes: 32 << 20,
            late: 0,
            timeout: self.election * 5,
            unit: self.election,
        });
        let has_consul = prng.chance(3, 4);
        self.impatient = Some(ImpatientParams {
            founders: one_of(prng, &[1, members_max - 1, members_max]),
            is_restored: prng.chance(1, 2),
            copy_time: self.election * one_of(prng, &[1, 5, 8, 16]),
            has_consul,
            fills_consul: has_consul && prng.chance(1, 3),
            has_shards: prng.chance(1, 4),
            is_idle: prng.chance(1, 3),
            procedures: prng.between(4, 7),
        });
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
