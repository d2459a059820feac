//! Our replication cores beside others' crates, in one thread and without a disk or a
//! socket: what does an entry cost that three replicas agree on?

use crate::cost::lane::{instructions, valgrind};
use crate::figures::median;
use crate::shell::{self, Program};
use crate::{Outcome, target};
use std::path::Path;
use std::process::Command;

/// A workspace of its own: what the others' crates need never enters our lock file.
const MANIFEST: &str = "bench/cores/Cargo.toml";

/// The others', then ours.
const PEERS: [&str; 3] = ["raft-rs", "omnipaxos", "openraft"];
const OURS: [&str; 3] = ["raft", "paxos", "zab"];

/// Bytes of an entry and proposals a turn.
const LOADS: &[(usize, usize)] = &[(16, 64), (256, 64), (4096, 64), (16, 1), (256, 1), (4096, 1)];

/// Entries of a run that is timed, and of one whose allocations are counted.
const TIMED: u64 = 400_000;
const HEAPED: u64 = 40_000;

/// Entries of the two runs whose instructions are counted: what the start costs, and the
/// growth of what is reused, is in both.
const COUNTED: [u64; 2] = [20_000, 40_000];

const HELP: &str = "\
Usage: bench cores [--pairs N]

  --pairs N  alternating runs of each implementation for each load (5)
";

/// What one entry costs all three replicas of a core.
#[derive(Clone, Copy, Debug)]
struct Cost {
    core: &'static str,
    cpu_ns: f64,
    allocations: f64,
    instructions: f64,
}

pub(crate) fn run(words: &[&str]) -> Outcome {
    let pairs: usize = match words {
        [] => 5,
        ["--pairs", number] => number.parse().map_err(|_| HELP.to_string())?,
        _ => return Err(HELP.into()),
    };
    let dir = target().join("cores");
    let own = dir.display().to_string();
    let build = Program {
        env: &[("CARGO_TARGET_DIR", &own)],
        words: &["cargo", "build", "--release", "--locked", "--manifest-path", MANIFEST],
    };
    println!("{}", build.line());
    build.run()?;
    let counts = Command::new("valgrind").arg("--version").output().is_ok();
    if !counts {
        println!("instructions are not counted: there is no valgrind");
    }
    for load in LOADS {
        print!("\n{}", table(*load, &measure(&dir.join("release"), *load, pairs, counts)?));
    }
    Ok(())
}

/// All cores in turn, every other time in the opposite order, so that what disturbs the
/// machine disturbs all of them.
fn measure(
    dir: &Path,
    load: (usize, usize),
    pairs: usize,
    counts: bool,
) -> Result<Vec<Cost>, String> {
    let mut cores: Vec<(&str, Vec<f64>)> =
        PEERS.iter().chain(&OURS).map(|core| (*core, Vec::new())).collect();
    for _ in 0..pairs.max(1) {
        for (core, runs) in &mut cores {
            runs.push(said(&dir.join("cores"), core, load, TIMED)?.0);
        }
        cores.reverse();
    }
    let mut costs = Vec::new();
    for core in PEERS.iter().chain(&OURS) {
        let runs = cores.iter().find(|(name, _)| name == core).map(|(_, runs)| runs.clone());
        costs.push(Cost {
            core,
            cpu_ns: median(runs.unwrap_or_default()),
            allocations: said(&dir.join("counted"), core, load, HEAPED)?.1,
            instructions: if counts { counted(&dir.join("cores"), core, load)? } else { f64::NAN },
        });
    }
    Ok(costs)
}

fn words(core: &str, (bytes, batch): (usize, usize), entries: u64) -> [String; 4] {
    [core.into(), bytes.to_string(), batch.to_string(), entries.to_string()]
}

/// Nanoseconds and allocations.
fn said(
    program: &Path,
    core: &str,
    load: (usize, usize),
    entries: u64,
) -> Result<(f64, f64), String> {
    let words = words(core, load, entries);
    let program = program.display().to_string();
    let line: Vec<&str> = [&program].into_iter().chain(&words).map(String::as_str).collect();
    let said = shell::output(&line)?;
    let mut numbers = said.split_whitespace().filter_map(|word| word.parse().ok());
    numbers.next().zip(numbers.next()).ok_or(format!("`{}` says {said}", line.join(" ")))
}

fn counted(program: &Path, core: &str, load: (usize, usize)) -> Result<f64, String> {
    let count = |entries| {
        let words = words(core, load, entries);
        let words: Vec<&str> = words.iter().map(String::as_str).collect();
        let said = valgrind("callgrind", program, &words)?;
        instructions(&said).ok_or("valgrind says something else than it used to".to_string())
    };
    let [few, many] = COUNTED;
    // A run begins with a quarter of its entries to warm up.
    let more = (many - few) as f64 * 1.25;
    Ok(count(many)?.saturating_sub(count(few)?) as f64 / more)
}

fn table((bytes, batch): (usize, usize), costs: &[Cost]) -> String {
    let peers = costs.iter().filter(|cost| PEERS.contains(&cost.core));
    let fastest = peers.map(|cost| cost.cpu_ns).fold(f64::INFINITY, f64::min);
    let mut text = format!(
        "{:<28} {:>12} {:>8} {:>12} {:>12}  beside the fastest peer\n",
        format!("{bytes} bytes, {batch} a turn"),
        "entries/s",
        "ns",
        "allocations",
        "instructions"
    );
    for Cost { core, cpu_ns, allocations, instructions } in costs {
        let rate = 1e9 / cpu_ns;
        let ratio = fastest / cpu_ns;
        let bar = match ratio {
            _ if PEERS.contains(core) => "",
            ratio if ratio >= 2.0 => "twice as fast: met",
            ratio if ratio >= 1.0 => "as fast: met",
            _ => "as fast: MISSED",
        };
        let line = format!(
            "  {core:<26} {rate:>12.0} {cpu_ns:>8.0} {allocations:>12.2} {instructions:>12.0}  \
             {ratio:.2}x {bar}"
        );
        text.push_str(line.trim_end());
        text.push('\n');
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ours_stand_beside_the_fastest_peer() {
        let cost = |core, cpu_ns| Cost { core, cpu_ns, allocations: 0.5, instructions: 700.0 };
        let costs = [cost("raft-rs", 900.0), cost("omnipaxos", 400.0), cost("raft", 200.0)];
        let text = table((256, 64), &[&costs[..], &[cost("zab", 500.0)]].concat());
        let line = |core| text.lines().find(|line| line.contains(core)).expect("a line");
        assert!(line("raft-rs").ends_with("0.44x"), "{text}");
        assert!(line(" raft ").ends_with("2.00x twice as fast: met"), "{text}");
        assert!(line("zab").ends_with("0.80x as fast: MISSED"), "{text}");
    }
}
