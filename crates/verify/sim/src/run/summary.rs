//! Tells on one screen what happened in a run, and what was checked.

use super::report::{Report, VERSION, write_result};
use crate::params::{Params, Theme};
use core::fmt;
use core::time::Duration;

/// The width of a small terminal.
const COLUMNS: usize = 80;

/// The width of a row's label, with its indentation.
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
            "{} machine{plural} ran {protocol} for {time:.1?} of simulated time.",
            params.nodes
        )?;
        if params.disk.lies {
            writeln!(f, "The disks lied: they reported syncs too early.")?;
        }
        writeln!(f, "\nWhat happened")?;
        self.write_faults(f)?;
        self.write_work(f)?;
        // A run ends at its first violation, before the other checks.
        if violations.is_empty() {
            writeln!(f, "\nWhat was checked")?;
            for guarantee in guarantees(params) {
                writeln!(f, "  {guarantee}")?;
            }
        }
        writeln!(
            f,
            "\n--html FILE draws the run; --details prints all parameters, counts and coverage."
        )?;
        writeln!(f, "trace {trace:016x}")?;
        write_result(f, again, violations)
    }
}

impl RunSummary<'_> {
    fn write_faults(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let it = &self.0.counts;
        let nodes = [
            ("killed", it.kills),
            ("lost power", it.power_losses),
            ("paused", it.pauses),
            ("clock jumps", it.jumps),
            ("removed", it.removals),
            ("moved", it.new_addresses),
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
            [("answered", it.ok), ("refused", it.failed), ("outcome unknown", it.unknown)];
        write_row(f, "requests", &requests)
    }
}

/// Writes the counts that are not zero, on as many lines as they need.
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

/// The main checks of a run. docs/internals/checkers.md has all.
fn guarantees(params: &Params) -> Vec<&'static str> {
    let mut all = vec![
        "No acknowledged write was lost.",
        "All replicas applied the same entries in the same order.",
    ];
    if !params.is_scripted() {
        all.push("The responses fit one order of all requests (linearizability).");
        if params.load.watchers > 0 {
            all.push("Watches delivered each change once and in order.");
        }
        if params.load.holders > 0 {
            all.push("No lease expired before its time.");
        }
        all.push("After the faults ended, every node served again in time.");
    }
    all.push(match params.theme {
        Theme::Shards | Theme::Repair | Theme::ShardDamage => {
            "Shards kept their data when they moved."
        }
        Theme::Users => "No request succeeded without its permission.",
        Theme::Far | Theme::Wan => "A connected majority committed writes, also between faults.",
        Theme::Consistency => "Each weaker read met the level that its response named.",
        Theme::ZooKeeper | Theme::Consul | Theme::Apis | Theme::Large => {
            "No two sessions held a lock at once."
        }
        Theme::Rebuilds => "Every rebuild ended, and lost or doubled no write.",
        Theme::Impatient if params.is_scripted() => {
            "Writes went on while a majority of the known voters ran."
        }
        Theme::Health if params.is_scripted() => {
            "The cluster survived every failure that `status` permitted."
        }
        Theme::Startup if params.is_scripted() => {
            "No node left its cluster, and no copy of a disk was admitted."
        }
        Theme::Recovery if params.is_scripted() => {
            "The recovery kept every readable write and deletion."
        }
        Theme::Space if params.is_scripted() => {
            "Full disks were reported, and the printed remedy worked."
        }
        Theme::Clients if params.is_scripted() => {
            "No lease, lock or watch was lost, and no write or event came twice."
        }
        _ => return all,
    });
    all
}
