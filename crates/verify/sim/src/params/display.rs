//! Prints the parameters of a run.

use super::Encryption;
use super::{DiskParams, FaultParams, LoadParams, NetParams, Params, TcpParams};
use core::fmt;

/// A line, or nothing.
impl fmt::Display for Encryption {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Never => Ok(()),
            Self::FromTheStart => writeln!(f, "  the disks are encrypted, and their keys rotate"),
            Self::AtRestart => {
                writeln!(f, "  each disk is encrypted at its first restart, and its keys rotate")
            }
        }
    }
}

impl Params {
    fn describe_hardware(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let NetParams { delay_min, delay_max, loss, twice, reorder, corrupt } = self.net;
        writeln!(
            f,
            "  net    delay {delay_min:.1?} to {delay_max:.1?}; of 10000 frames {loss} lost, {twice} duplicated, {reorder} reordered, {corrupt} corrupted"
        )?;
        if let Some(TcpParams { trip, rate, queue_bytes, late, timeout, .. }) = &self.tcp {
            writeln!(
                f,
                "  tcp    round trips to {trip:.1?}, {rate} bytes/s, send queue of {queue_bytes} bytes, {late} of 10000 frames retransmitted by the kernel, timeout {timeout:.1?}"
            )?;
        }
        let DiskParams { min, max, slow, fails, lies, .. } = self.disk;
        let honest = if lies { "lying" } else { "honest" };
        writeln!(
            f,
            "  disk   {honest}, {min:.1?} to {max:.1?}; {slow} of 10000 slow, {fails} fail"
        )?;
        if let Some((node, sync)) = self.slower {
            writeln!(f, "         that of {} takes {sync:.1?}", crate::record::name(node))?;
        }
        Ok(())
    }

    fn describe_cluster(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { theme, nodes, fault_time, .. } = self;
        let protocol = self.protocol.name();
        if self.is_scripted() {
            return writeln!(f, "  {theme:?}: {nodes} machines running {protocol}");
        }
        writeln!(
            f,
            "  {theme:?}: {nodes} nodes running {protocol}, faults for {fault_time:.1?}, then recovery"
        )
    }

    fn describe_values(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.large_value_bytes < base::limits::LARGE_VALUE_BYTES {
            let Self { large_value_bytes, cache_bytes, .. } = self;
            let bad = self.disk.bad_value_reads;
            writeln!(
                f,
                "  values of {large_value_bytes} bytes stay on disk, with a cache of {cache_bytes}; {bad} of 10000 reads are bad"
            )?;
        }
        Ok(())
    }
}

impl fmt::Display for Params {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { heartbeat, election, segment_bytes, turn, .. } = self;
        let Self { clocks, quota, keep_history, checkpoint_bytes, sweep_per_turn, .. } = self;
        self.describe_cluster(f)?;
        writeln!(
            f,
            "  heartbeat {heartbeat:.1?}, election {election:.1?}, turn {turn:.1?}, segments of {segment_bytes} bytes"
        )?;
        writeln!(
            f,
            "  clocks off by {clocks} of 1000, quota {quota:?}, history kept for {keep_history:?}"
        )?;
        write!(f, "{}", self.encryption)?;
        self.describe_values(f)?;
        if self.churn > 0 {
            writeln!(f, "  keyspaces of up to {} shards are created and deleted", self.churn)?;
        }
        self.describe_hardware(f)?;
        if let Some(impatient) = &self.impatient {
            return impatient.fmt(f);
        }
        if let Some(startup) = &self.startup {
            return startup.fmt(f);
        }
        if let Some(recovery) = &self.recovery {
            return recovery.fmt(f);
        }
        if let Some(space) = &self.space {
            return space.fmt(f);
        }
        if let Some(clients) = &self.clients {
            return clients.fmt(f);
        }
        self.load.fmt(f)?;
        let FaultParams { corruption, double_corruption, log_corruption, losses, operator, .. } =
            self.faults;
        writeln!(
            f,
            "  disks  of 10000 nodes that are down {corruption} find a damaged checkpoint, {double_corruption} two of them, {log_corruption} a damaged log, of 10000 faults {losses} lose a disk; checkpoints every {checkpoint_bytes} bytes, sweeps of {sweep_per_turn}; an admin request every {operator:.1?}"
        )?;
        let FaultParams { every, down, cut, pause, power, majority_crashes, .. } = self.faults;
        let FaultParams {
            total_partitions,
            fills,
            new_leader_isolations,
            notice,
            disk_fault,
            jumps,
            misreads,
            ..
        } = self.faults;
        write!(
            f,
            "  fault  every {every:.1?}, down {down:.1?}, cut {cut:.1?}, pause {pause:.1?}; of 10000 crashes {power} cut the power, {majority_crashes} may hit a majority, {notice} are noticed; of 10000 faults {total_partitions} isolate all nodes, {fills} fill a disk, {disk_fault} make one slow or hang, {jumps} a clock jump; of 10000 starts {misreads} fail to read; of 10000 new leaders {new_leader_isolations} are isolated"
        )
    }
}

impl fmt::Display for LoadParams {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let LoadParams { clients, watchers, keys, large, think_time, timeout, .. } = *self;
        let LoadParams { holders, numbered, compactions, .. } = *self;
        writeln!(
            f,
            "  load   {clients} clients and {watchers} watchers on {keys} keys, {large} of 10000 values large, pause {think_time:.1?}, timeout {timeout:.1?}"
        )?;
        writeln!(
            f,
            "         {holders} hold leases; of 10000 clients {numbered} number their writes, of 10000 writes {compactions} compact"
        )?;
        match self.pipeline {
            Some(depth) => writeln!(
                f,
                "         each keeps a connection, with up to {depth} requests in flight"
            ),
            None => Ok(()),
        }
    }
}
