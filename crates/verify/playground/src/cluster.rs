//! Runs a simulated cluster, optionally with a deliberate bug.

use base::Time;
use base::mutant::{self, Mutant};
use core::time::Duration;
use serde::Deserialize;
use serde_json::{Value, json};
use sim::faults::scenario::{self, Scenario};
use sim::params::{ProtocolKind, Theme};
use sim::record::Violation;
use sim::run::report::Report;
use sim::world::Capture;
use sim::{Options, run};
use sim_view::recording::{recording, violation};

/// These limits keep a link from tying up the browser that opens it.
const COMMANDS_MAX: usize = 100;
const LAST_COMMAND_MAX: Duration = Duration::from_secs(60);

/// How long a run continues after its last command.
const AFTERMATH: Duration = Duration::from_secs(6);

/// A manual scenario.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Run {
    protocol: String,
    seed: u64,
    nodes: usize,
    checkpoint_bytes: Option<u64>,
    /// Scenario commands without their leading `at`, such as `2s kill n1`.
    commands: Vec<String>,
    /// The name of a mutant to enable.
    bug: Option<String>,
    /// Set when an earlier attempt at this run panicked in WebAssembly.
    panic: Option<Panic>,
}

#[derive(Deserialize)]
struct Panic {
    /// The result of [`sim::run::progress`], in nanoseconds.
    at: u64,
    message: String,
}

/// A random seed or a built-in scenario. Only its trace hash is returned, so that tests can compare
/// the native and WebAssembly builds.
#[derive(Deserialize)]
pub(crate) struct Trace {
    protocol: String,
    seed: u64,
    theme: Option<String>,
    scenario: Option<String>,
}

fn protocol(name: &str) -> Result<ProtocolKind, String> {
    ProtocolKind::named(name).ok_or_else(|| format!("unknown protocol {name:?}"))
}

fn run_with(mutant: Mutant, options: Options) -> Report {
    mutant.choose();
    run(options)
}

impl Run {
    pub(crate) fn run(self) -> Result<Value, String> {
        let (text, mut scenario) = self.scenario()?;
        let duration = scenario.time();
        if let Some(panic) = &self.panic {
            // Other events may share the time of the last one that completed.
            scenario.stop_at(Duration::from_nanos(panic.at.saturating_sub(2)).min(duration));
        }
        let options = Options {
            seed: self.seed,
            protocol: protocol(&self.protocol)?,
            scenario: Some(scenario),
            keep: Capture::PLAYGROUND,
            ..Options::default()
        };
        let mut report = run_with(self.mutant()?, options);
        report.params.fault_time = duration;
        let mut more = serde_json::Map::from_iter([("scenario".into(), text.into())]);
        if let Some(Panic { at, message }) = self.panic.filter(|_| report.passed()) {
            let failed = Violation { checker: "invariant", what: message };
            more.insert("violation".into(), violation(&failed, Some(Time(at))));
        }
        Ok(sim_view::json::with(recording(&report), more.into()))
    }

    /// Returns the scenario, and its text for `trimaran sim run`.
    fn scenario(&self) -> Result<(String, Scenario), String> {
        if self.commands.len() > COMMANDS_MAX {
            return Err(format!("a scenario can have at most {COMMANDS_MAX} commands"));
        }
        let mut text = format!("manual\nnodes {}\n", self.nodes);
        if let Some(bytes) = self.checkpoint_bytes {
            text += &format!("checkpoint {bytes} bytes\n");
        }
        let mut last = Duration::ZERO;
        let settings = text.clone();
        Scenario::parse(&settings).map_err(|why| why.what)?;
        for command in &self.commands {
            // A line break would let a link add settings, which have no limits.
            let line = format!("at {}\n", command.replace(['\n', '\r'], " "));
            let parsed = Scenario::parse(&format!("{settings}{line}"));
            let steps = parsed.map_err(|why| format!("in {command:?}: {}", why.what))?.steps;
            last = steps.iter().map(|it| it.at).fold(last, Duration::max);
            text += &line;
        }
        if last > LAST_COMMAND_MAX {
            return Err(format!("a scenario can last at most {} s", LAST_COMMAND_MAX.as_secs()));
        }
        text += &format!("time {}ms\n", (last + AFTERMATH).as_millis());
        let scenario = Scenario::parse(&text).map_err(|why| why.what)?;
        Ok((text, scenario))
    }

    /// Only the mutants that have a lesson are offered, because some of the others never terminate.
    fn mutant(&self) -> Result<Mutant, String> {
        let Some(name) = &self.bug else { return Ok(Mutant::None) };
        if !mutant::ARE_COMPILED_IN {
            return Err("this build does not contain the bugs; use `cargo playground`".into());
        }
        let is_offered = crate::lessons().iter().any(|it| it.get("bug") == Some(&json!(name)));
        let found = Mutant::ALL.iter().find(|it| is_offered && format!("{it:?}") == *name);
        found.copied().ok_or_else(|| format!("unknown bug {name:?}"))
    }
}

impl Trace {
    pub(crate) fn run(self) -> Result<Value, String> {
        let theme = |name: String| {
            Theme::ALL.iter().copied().find(|it| it.word() == name).ok_or("unknown theme")
        };
        let scenario = |name: String| {
            scenario::text(&name).and_then(|it| Scenario::parse(it).ok()).ok_or("unknown scenario")
        };
        let options = Options {
            seed: self.seed,
            protocol: protocol(&self.protocol)?,
            theme: self.theme.map(theme).transpose()?,
            scenario: self.scenario.map(scenario).transpose()?,
            ..Options::default()
        };
        let report = run_with(Mutant::None, options);
        Ok(json!({ "trace": format!("{:016x}", report.trace), "passed": report.passed() }))
    }
}
