//! `cargo xtask explore`: checks all worlds, or the named ones.

use consensus::protocol::ProtocolKind;
use explore::model::scope::WorldSpec;
use explore::rules::{self, RULES};
use explore::search::{Search, SearchReport};
use explore::{trace, worlds};
use std::io::Write as _;
use std::process::ExitCode;

/// The bound on memory: a state takes about 150 bytes with all that belongs to it.
const STATES_MAX: usize = 16_000_000;

/// The file for the trace of a counterexample.
const TRACE_FILE: &str = "target/explore.txt";

const ABSTRACTED: &str = "\
Left out: clocks and chance (a timer may be over at any time; every leader that was
ever heard was heard just now, or long ago where a vote is asked for; log time stands
still), bounds on bytes and counts, turns of more than one input, the bytes of
messages and records. Any message may be lost, repeated or reordered. Pre-votes are
granted to whoever asks, but in the worlds that say otherwise.";

fn main() -> ExitCode {
    let names: Vec<String> = std::env::args().skip(1).collect();
    // A world that is too large to exhaust is searched only if its full name is given.
    let selects = |name: &String, scope: &WorldSpec| {
        let is_whole = worlds::whole().any(|it| it.full_name() == scope.full_name());
        *name == scope.full_name() || is_whole && worlds::is(scope, name)
    };
    let unknown = names.iter().find(|name| !worlds::all().any(|it| selects(name, it)));
    if let Some(name) = unknown {
        let known: Vec<String> = worlds::all().map(WorldSpec::full_name).collect();
        print_line(&format!("no world is called `{name}`; there are {}", known.join(", ")));
        return ExitCode::FAILURE;
    }
    let named = |scope: &&WorldSpec| names.iter().any(|name| selects(name, scope));
    let wanted: Vec<&WorldSpec> = if names.is_empty() {
        worlds::whole().collect()
    } else {
        worlds::all().filter(named).collect()
    };
    print_line(ABSTRACTED);
    print_line("Asked in every state and of every step:");
    list(RULES);
    for kind in ProtocolKind::ALL {
        if wanted.iter().any(|scope| scope.protocol == *kind) {
            print_line(&format!("and where {} is spoken:", kind.name()));
            list(rules::of(*kind));
        }
    }
    let broken = wanted.into_iter().map(explore).filter(|well| !well).count();
    if broken == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn list(rules: &[&str]) {
    rules.iter().for_each(|rule| print_line(&format!("  - {rule}")));
}

/// Whether no rule breaks and no state is left.
fn explore(scope: &WorldSpec) -> bool {
    print_line(&format!("{}: {}\n  {:?}", scope.full_name(), scope.about, scope.budget));
    let mut search = Search::new(scope);
    let report = search.run(STATES_MAX);
    print_line(&report.line(scope));
    report_violation(&mut search, &report);
    if !report.exhausted && report.violation.is_none() {
        print_line(&format!("  NOT EXHAUSTED: more than {STATES_MAX} states"));
    }
    report.exhausted && report.violation.is_none()
}

fn report_violation(search: &mut Search<'_>, report: &SearchReport) {
    let Some(violation) = &report.violation else { return };
    let text = trace::render(search, &violation.steps, &violation.what);
    print_line(&text);
    match std::fs::write(TRACE_FILE, text) {
        Ok(()) => print_line(&format!("written to {TRACE_FILE}")),
        Err(why) => print_line(&format!("{TRACE_FILE} cannot be written: {why}")),
    }
}

fn print_line(line: &str) {
    // Nothing can be done about a closed stdout.
    let _ = writeln!(std::io::stdout(), "{line}");
}
