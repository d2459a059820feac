//! Counts the instructions and allocations of three lanes in one thread. The counts are the same in every run.

use std::fs;
use std::path::Path;
use std::process::Command;
use xtask::{Result, shell};

/// The committed counts: one line of operation, batch size, instructions, allocations and allocated bytes each.
const REFERENCE: &str = "bench/lane_cost.txt";

/// Operations and their batch sizes.
const CASES: &[(&str, u64)] =
    &[("put", 64), ("put", 1), ("get", 64), ("get", 1), ("put-as-user", 64), ("get-as-user", 64)];

/// The operations of two runs. Their difference excludes the cost of the start.
const FEW: u64 = 1_000;
const MANY: u64 = 4_000;

/// Instructions, allocations and allocated bytes.
type Cost = [f64; 3];

/// Prints the counts next to the reference. `keep` then replaces the reference.
pub(super) fn run(keep: bool) -> Result {
    shell::output("valgrind --version")?;
    shell::run(&[], "cargo build --profile=dist --locked -p bench --bin lane_cost")?;
    let program = shell::target()?.join("dist/lane_cost");
    let reference = shell::read(REFERENCE)?;
    let mut counts = String::new();
    println!("per operation in all three lanes, and the change from {REFERENCE}:");
    println!("{:<16}{:>20}{:>20}{:>20}", "batch", "instructions", "allocations", "bytes");
    for &(operation, batch) in CASES {
        let args = |count: u64| [operation.to_string(), count.to_string(), batch.to_string()];
        let few = total(&program, &args(FEW))?;
        let mut cost = total(&program, &args(MANY))?;
        cost.iter_mut().zip(few).for_each(|(it, few)| *it = (*it - few) / (MANY - FEW) as f64);
        let name = format!("{operation} {batch}");
        println!("{name:<16}{}", compare(cost, find(&reference, &name)));
        print!("  {}", shell::capture(Command::new(&program).args(args(MANY)))?);
        let [instructions, allocations, bytes] = cost;
        counts.push_str(&format!("{name} {instructions:.0} {allocations:.2} {bytes:.0}\n"));
    }
    if keep {
        fs::write(shell::root().join(REFERENCE), counts)?;
    }
    Ok(())
}

/// The cost of a whole run.
fn total(program: &Path, args: &[String]) -> Result<Cost> {
    let mut log = String::new();
    for tool in ["callgrind", "dhat"] {
        let flags = format!("--tool={tool} --{tool}-out-file=/dev/null --log-fd=1");
        let mut valgrind = Command::new("valgrind");
        log += &shell::capture(valgrind.args(flags.split(' ')).arg(program).args(args))?;
    }
    Ok(parse(&log).ok_or(format!("cannot parse valgrind's output:\n{log}"))?)
}

fn parse(log: &str) -> Option<Cost> {
    let after = |label| log.lines().find_map(|line| Some(line.split_once(label)?.1));
    let number = |text: &str| text.replace(|c: char| !c.is_ascii_digit(), "").parse().ok();
    let (bytes, blocks) = after("Total:")?.split_once("bytes in")?;
    Some([number(after("Collected :")?)?, number(blocks)?, number(bytes)?])
}

fn find(reference: &str, name: &str) -> Option<Cost> {
    let line = reference.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '))?;
    line.split(' ').map(|it| it.parse().ok()).collect::<Option<Vec<_>>>()?.try_into().ok()
}

fn compare(cost: Cost, reference: Option<Cost>) -> String {
    let columns = cost.iter().zip(reference.unwrap_or([f64::NAN; 3])).zip([0, 2, 0]);
    let column = |((now, before), digits): ((&f64, f64), usize)| {
        format!("{now:>10.digits$} ({:+5.1} %)", (now / before - 1.0) * 100.0)
    };
    columns.map(column).collect::<Vec<_>>().concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_output_of_valgrind_is_compared_with_the_reference() {
        let cost = parse("==1== Collected : 1100\n==2== Total:     1,234 bytes in 9 blocks\n");
        let row = compare(cost.unwrap(), find("put 6 1 1 1\nput 64 1000 10.00 1234\n", "put 64"));
        assert_eq!(row, "      1100 (+10.0 %)      9.00 (-10.0 %)      1234 ( +0.0 %)");
    }

    #[test]
    fn reference_file_covers_every_case() {
        let reference = shell::read(REFERENCE).unwrap();
        for (operation, batch) in CASES {
            assert!(find(&reference, &format!("{operation} {batch}")).is_some(), "{operation}");
        }
    }
}
