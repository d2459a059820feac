//! Implements `cargo xtask explore`, which model-checks the named worlds, or all worlds by default.

use consensus::protocol::ProtocolKind;
use explore::model::scope::WorldSpec;
use explore::rules::{self, RULES};
use explore::search::{Search, SearchReport};
use explore::{trace, worlds};
use std::io::Write as _;
use std::process::ExitCode;

/// The maximum number of states, which bounds memory usage. Each state takes about 150 bytes in
/// total.
const STATES_MAX: usize = 16_000_000;

/// The file that a counterexample trace is written to.
const TRACE_FILE: &str = "target/explore.txt";

const ABSTRACTED: &str = "\
Not modeled: clocks, randomness, size and count limits, turns with more than one input,
and the encoding of messages and records. Timers may fire at any time, and log time does
not advance. A known leader always counts as recently heard from, except when a vote is
requested. Any message may be lost, duplicated or reordered. Pre-votes are always granted,
unless the world exchanges them as messages.";

fn main() -> ExitCode {
    let names: Vec<String> = std::env::args().skip(1).collect();
    // Worlds that are too large to explore exhaustively must be selected by their full name.
    let selects = |name: &String, scope: &WorldSpec| {
        let is_whole = worlds::whole().any(|it| it.full_name() == scope.full_name());
        *name == scope.full_name() || is_whole && worlds::is(scope, name)
    };
    let unknown = names.iter().find(|name| !worlds::all().any(|it| selects(name, it)));
    if let Some(name) = unknown {
        let known: Vec<String> = worlds::all().map(WorldSpec::full_name).collect();
        print_line(&format!("unknown world `{name}`; expected one of: {}", known.join(", ")));
        return ExitCode::FAILURE;
    }
    let named = |scope: &&WorldSpec| names.iter().any(|name| selects(name, scope));
    let wanted: Vec<&WorldSpec> = if names.is_empty() {
        worlds::whole().collect()
    } else {
        worlds::all().filter(named).collect()
    };
    print_line(ABSTRACTED);
    print_line("Properties checked in every state and step:");
    list(RULES);
    for kind in ProtocolKind::ALL {
        if wanted.iter().any(|scope| scope.protocol == *kind) {
            print_line(&format!("Additional properties for {}:", kind.name()));
            list(rules::of(*kind));
        }
    }
    let broken = wanted.into_iter().map(explore).filter(|well| !well).count();
    if broken == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn list(rules: &[&str]) {
    rules.iter().for_each(|rule| print_line(&format!("  - {rule}")));
}

/// Explores one world and prints the result. Returns true if the search was exhaustive and found no
/// violation.
fn explore(scope: &WorldSpec) -> bool {
    print_line(&format!("{}: {}\n  budget: {}", scope.full_name(), scope.about, scope.budget));
    let mut search = Search::new(scope);
    let report = search.run(STATES_MAX);
    print_line(&report.line(scope));
    report_violation(&mut search, &report);
    if !report.exhausted && report.violation.is_none() {
        print_line(&format!("  INCOMPLETE: exceeded the limit of {STATES_MAX} states"));
    }
    report.exhausted && report.violation.is_none()
}

fn report_violation(search: &mut Search<'_>, report: &SearchReport) {
    let Some(violation) = &report.violation else { return };
    let text = trace::render(search, &violation.steps, &violation.what);
    print_line(&text);
    match std::fs::write(TRACE_FILE, text) {
        Ok(()) => print_line(&format!("wrote trace to {TRACE_FILE}")),
        Err(why) => print_line(&format!("failed to write {TRACE_FILE}: {why}")),
    }
}

fn print_line(line: &str) {
    // Ignore write errors, since there is nowhere to report them if stdout is closed.
    let _ = writeln!(std::io::stdout(), "{line}");
}
