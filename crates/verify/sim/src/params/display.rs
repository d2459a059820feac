//! Formats the parameters of a run as a table. Features and faults that are disabled are omitted.

use super::{DiskParams, Encryption, FaultParams, LoadParams, NetParams, Params, TcpParams};
use crate::record::name;
use core::fmt;
use core::time::Duration;

/// The width of a row label, including its indentation.
const LABEL_COLUMNS: usize = 12;

/// The width at which rows are wrapped.
const COLUMNS: usize = 100;

impl fmt::Display for Params {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { nodes, fault_time, .. } = self;
        let theme = self.theme.word();
        let protocol = self.protocol.name();
        if self.is_scripted() {
            write!(f, "  theme     {theme}: {} running {protocol}", count(*nodes, "machine"))?;
        } else {
            write!(f, "  theme     {theme}: {} running {protocol}", count(*nodes, "node"))?;
            write!(f, ", with a fault phase of {fault_time:.1?}")?;
        }
        write_row(f, "timing", &self.timing_items())?;
        write_row(f, "storage", &self.storage_items())?;
        write_row(f, "network", &self.network_items())?;
        write_row(f, "disks", &self.disk_items())?;
        if let Some(script) = self.script_row() {
            return write!(f, "\n{script}");
        }
        write_row(f, "clients", &self.load_items())?;
        if !self.faults.every.is_zero() {
            write_row(f, "faults", &self.faults.fault_items())?;
            write_row(f, "crashes", &self.faults.crash_items())?;
        }
        Ok(())
    }
}

impl Params {
    fn script_row(&self) -> Option<String> {
        let rows = [
            self.impatient.map(|it| it.to_string()),
            self.startup.map(|it| it.to_string()),
            self.recovery.map(|it| it.to_string()),
            self.space.map(|it| it.to_string()),
            self.clients.map(|it| it.to_string()),
        ];
        rows.into_iter().flatten().next()
    }

    fn timing_items(&self) -> Vec<String> {
        let mut items = vec![
            format!("heartbeat every {:.1?}", self.heartbeat),
            format!("election timeout {:.1?}", self.election),
            format!("events batched for up to {:.1?}", self.turn),
        ];
        if self.clocks > 0 {
            items.push(format!("clock drift up to {}", percent(self.clocks * 10)));
        }
        items
    }

    fn storage_items(&self) -> Vec<String> {
        let mut items = vec![
            format!("log segments of {}", size(self.segment_bytes)),
            format!("a checkpoint after {} of log", size(self.checkpoint_bytes)),
            format!("compaction removes {} per turn", count(self.sweep_per_turn, "change")),
        ];
        if self.memory != base::memory::MemoryShares::UNLIMITED {
            items.push(format!("{} of working memory", size(self.memory.working)));
        }
        items.extend(self.quota.map(|bytes| format!("quota {}", size(bytes))));
        items.extend(self.keep_history.map(|time| format!("history retained for {time:.1?}")));
        if self.large_value_bytes < base::limits::LARGE_VALUE_BYTES {
            items.push(format!("values of {} bytes or more stay on disk", self.large_value_bytes));
            items.push(format!("value cache of {}", size(self.cache_bytes)));
        }
        match self.encryption {
            Encryption::Never => {}
            Encryption::FromTheStart => items.push("encrypted with rotating keys".to_owned()),
            Encryption::AtRestart => {
                items.push("encrypted with rotating keys after the first restart".to_owned());
            }
        }
        items
    }

    fn network_items(&self) -> Vec<String> {
        let NetParams { delay_min, delay_max, loss, twice, reorder, corrupt } = self.net;
        let mut items = Vec::new();
        if let Some(TcpParams { trip, rate, queue_bytes, late, timeout, .. }) = &self.tcp {
            items.push(format!("TCP with round trips of up to {trip:.1?}"));
            items.push(format!("bandwidth {} kB/s", *rate / 1_000));
            items.push(format!("send queue {}", size(*queue_bytes as u64)));
            items.push(format!("connection timeout {timeout:.1?}"));
            items.extend(share(*late, "frames retransmitted"));
        } else {
            items.push(format!("delay {delay_min:.1?} to {delay_max:.1?}"));
        }
        items.extend(share(loss, "frames lost"));
        items.extend(share(twice, "frames duplicated"));
        items.extend(share(reorder, "frames reordered"));
        items.extend(share(corrupt, "frames corrupted"));
        items
    }

    fn disk_items(&self) -> Vec<String> {
        let DiskParams { min, max, slow, fails, bad_value_reads, lies } = self.disk;
        let mut items = vec![format!("latency {min:.1?} to {max:.1?}")];
        if let Some((node, sync)) = self.slower {
            items.push(format!("{}'s disk takes {sync:.1?}", name(node)));
        }
        items.extend(share(slow, "operations are slow"));
        items.extend(share(fails, "operations fail"));
        items.extend(share(bad_value_reads, "value reads fail or return damaged data"));
        if lies {
            items.push("syncs are acknowledged too early".to_owned());
        }
        items
    }

    fn load_items(&self) -> Vec<String> {
        let LoadParams { clients, watchers, holders, keys, think_time, timeout, .. } = self.load;
        let mut items = vec![
            count(clients, "client"),
            count(watchers, "watcher"),
            count(holders, "lease holder"),
            count(keys as usize, "key"),
            format!("up to {think_time:.1?} between requests"),
            format!("request timeout {timeout:.1?}"),
        ];
        items.extend(self.load.pipeline.map(|depth| format!("pipeline depth {depth}")));
        items.extend(share(self.load.numbered, "clients use idempotent writes"));
        items.extend(share(self.load.compactions, "writes are compactions"));
        items.extend(share(self.load.large, "values are large"));
        if self.faults.operator > Duration::ZERO {
            items.push(format!("an operator action every {:.1?}", self.faults.operator));
        }
        if self.churn > 0 {
            items.push(format!("keyspaces of up to {} shards are created and deleted", self.churn));
        }
        items
    }
}

impl FaultParams {
    fn fault_items(&self) -> Vec<String> {
        let mut items = vec![
            format!("one every {:.1?} on average", self.every),
            format!("partitions last up to {:.1?}", self.cut),
            format!("pauses last up to {:.1?}", self.pause),
        ];
        items.extend(share(self.total_partitions, "faults isolate every node"));
        items.extend(share(self.fills, "faults fill a disk"));
        items.extend(share(self.disk_fault, "faults slow down or hang a disk"));
        items.extend(share(self.losses, "faults destroy a disk"));
        items.extend(share(self.jumps, "faults move a clock forward"));
        items.extend(share(self.new_leader_isolations, "new leaders are isolated"));
        items
    }

    fn crash_items(&self) -> Vec<String> {
        let mut items = vec![format!("nodes stay down for up to {:.1?}", self.down)];
        items.extend(share(self.power, "crashes are power losses"));
        items.extend(share(self.majority_crashes, "crashes may hit a majority"));
        items.extend(share(self.notice, "crashes are signalled to peers by a closed socket"));
        items.extend(share(self.corruption, "crashes damage one checkpoint"));
        items.extend(share(self.double_corruption, "crashes damage both checkpoints"));
        items.extend(share(self.log_corruption, "crashes damage the log"));
        items.extend(share(self.misreads, "restarts hit a read error"));
        items
    }
}

/// Starts a new line with `label`, followed by the items. Long rows are wrapped between items.
fn write_row(f: &mut fmt::Formatter<'_>, label: &str, items: &[String]) -> fmt::Result {
    let mut line = format!("  {label}");
    for item in items {
        if line.len() > LABEL_COLUMNS {
            line += ", ";
        }
        if line.len() + item.len() >= COLUMNS {
            write!(f, "\n{}", line.trim_end())?;
            line.clear();
        }
        line = format!("{line:LABEL_COLUMNS$}{item}");
    }
    write!(f, "\n{line}")
}

/// Formats a number with a noun, such as `1 key` or `3 keys`.
fn count(number: usize, noun: &str) -> String {
    format!("{number} {noun}{}", if number == 1 { "" } else { "s" })
}

/// Formats a rate in parts per 10,000 as `5% of frames lost`. Returns `None` if the rate is zero.
fn share(rate: u64, what: &str) -> Option<String> {
    (rate > 0).then(|| format!("{} of {what}", percent(rate)))
}

/// Formats a rate in parts per 10,000 as a percentage.
fn percent(rate: u64) -> String {
    let text = format!("{}.{:02}", rate / 100, rate % 100);
    format!("{}%", text.trim_end_matches('0').trim_end_matches('.'))
}

/// Formats a size in the largest binary unit that divides it.
fn size(bytes: u64) -> String {
    for (unit, factor) in [("GiB", 1_u64 << 30), ("MiB", 1 << 20), ("KiB", 1 << 10)] {
        if bytes > 0 && bytes.is_multiple_of(factor) {
            return format!("{} {unit}", bytes / factor);
        }
    }
    format!("{bytes} bytes")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rates_and_sizes_are_formatted_for_humans() {
        assert_eq!([5, 10, 1_000, 10_000].map(percent), ["0.05%", "0.1%", "10%", "100%"]);
        assert_eq!([0, 1_500, 65_536].map(size), ["0 bytes", "1500 bytes", "64 KiB"]);
        assert_eq!(share(0, "frames lost"), None);
    }
}
