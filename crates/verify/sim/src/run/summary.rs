//! Formats a one-screen summary of what happened in a run and what was checked.

use super::report::{Report, VERSION, write_result};
use crate::params::{Params, Theme};
use core::fmt;
use core::time::Duration;

/// The width of a small terminal.
const COLUMNS: usize = 80;

/// The width of a row label, including its indentation.
const LABEL_COLUMNS: usize = 12;

/// The short form of a [`Report`].
#[derive(Debug)]
pub struct RunSummary<'a>(pub &'a Report);

impl fmt::Display for RunSummary<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Report { seed, params, counts, trace, again, violations, .. } = self.0;
        let theme = params.theme.word();
        let protocol = params.protocol.name();
        let time = Duration::from_millis(counts.millis);
        let plural = if params.nodes == 1 { "" } else { "s" };
        writeln!(f, "seed {seed} of trimaran {VERSION}, theme {theme}")?;
        writeln!(
            f,
            "Simulated {} machine{plural} running {protocol} for {time:.1?}.",
            params.nodes
        )?;
        if params.disk.lies {
            writeln!(
                f,
                "The disks acknowledged syncs before the data was durable (--lying-disk)."
            )?;
        }
        writeln!(f, "\nWhat happened")?;
        self.write_faults(f)?;
        self.write_work(f)?;
        // A run stops at its first violation, so the remaining checks did not run.
        if violations.is_empty() {
            writeln!(f, "\nWhat was checked")?;
            for guarantee in guarantees(params) {
                writeln!(f, "  {guarantee}")?;
            }
        }
        writeln!(
            f,
            "\nUse --html FILE to watch the run, or --details for all parameters and counters."
        )?;
        writeln!(f, "trace {trace:016x}")?;
        write_result(f, again, violations)
    }
}

impl RunSummary<'_> {
    fn write_faults(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let it = &self.0.counts;
        let nodes = [
            ("kills", it.kills),
            ("power losses", it.power_losses),
            ("pauses", it.pauses),
            ("clock jumps", it.jumps),
            ("removals", it.removals),
            ("address changes", it.new_addresses),
        ];
        write_row(f, "nodes", &nodes)?;
        let network = [
            ("partitions", it.isolations + it.total_partitions + it.cuts + it.partitions),
            ("slow or flapping links", it.slow_links + it.flaps),
            ("broken connections", it.hang_ups),
            ("lost messages", it.lost),
        ];
        write_row(f, "network", &network)?;
        let disks = [
            ("slow or hung", it.slow_disks + it.hung_disks),
            ("full", it.fills),
            ("errors", it.misreads + it.bad_reads + it.bad_syncs),
            ("damaged", it.corrupted_checkpoints + it.corrupted_logs + it.lost_ends + it.rollbacks),
            ("lost", it.losses),
        ];
        write_row(f, "disks", &disks)
    }

    fn write_work(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let it = &self.0.counts;
        let cluster = [
            ("elections", it.elections),
            ("checkpoints copied", it.installs),
            ("logs repaired", it.repairs),
        ];
        write_row(f, "cluster", &cluster)?;
        let requests =
            [("completed", it.ok), ("rejected", it.failed), ("outcome unknown", it.unknown)];
        write_row(f, "requests", &requests)
    }
}

/// Writes a labelled row of the nonzero counts, wrapping it as needed.
fn write_row(f: &mut fmt::Formatter<'_>, label: &str, counts: &[(&str, u64)]) -> fmt::Result {
    let mut line = format!("  {label}");
    for (name, count) in counts.iter().filter(|(_, count)| *count > 0) {
        let item = format!("{name} {count}");
        if line.len() > LABEL_COLUMNS {
            line += ", ";
        }
        if line.len() + item.len() >= COLUMNS {
            writeln!(f, "{}", line.trim_end())?;
            line.clear();
        }
        line = format!("{line:LABEL_COLUMNS$}{item}");
    }
    if line.len() > LABEL_COLUMNS { writeln!(f, "{line}") } else { Ok(()) }
}

/// Returns the main guarantees that a run checks. See docs/design/verification.md for the full
/// list.
fn guarantees(params: &Params) -> Vec<&'static str> {
    let mut all = vec![
        "No acknowledged write was lost.",
        "All replicas applied the same entries in the same order.",
    ];
    if !params.is_scripted() {
        all.push("The client history was linearizable.");
        if params.load.watchers > 0 {
            all.push("Watches delivered each change exactly once and in order.");
        }
        if params.load.holders > 0 {
            all.push("No lease expired early.");
        }
        all.push("Every node recovered in time after the faults ended.");
    }
    all.push(match params.theme {
        Theme::Shards | Theme::Repair | Theme::ShardDamage => "No data was lost when shards moved.",
        Theme::Users => "No request succeeded without the required permission.",
        Theme::Far | Theme::Wan => {
            "Writes were committed whenever a majority was healthy and connected."
        }
        Theme::Consistency => {
            "Every read satisfied the consistency level reported in its response."
        }
        Theme::ZooKeeper | Theme::Consul | Theme::Apis | Theme::Large => {
            "No two sessions held a lock at the same time."
        }
        Theme::Rebuilds => "Every rebuild finished without losing or duplicating a write.",
        Theme::Impatient if params.is_scripted() => {
            "Writes succeeded whenever a majority of the known voters was running."
        }
        Theme::Health if params.is_scripted() => {
            "The cluster survived every failure that `status` reported as tolerable."
        }
        Theme::Startup if params.is_scripted() => {
            "No node split off from its cluster, and no cloned disk was admitted."
        }
        Theme::Recovery if params.is_scripted() => {
            "The recovery preserved every write and deletion that was still readable."
        }
        Theme::Space if params.is_scripted() => {
            "Full disks were reported, and the suggested fixes worked."
        }
        Theme::Clients if params.is_scripted() => {
            "No lease, lock or watch was lost, and no write or event was duplicated."
        }
        _ => return all,
    });
    all
}
