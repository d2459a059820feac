//! `sim`: runs the deterministic simulator. Uses `args` and `help`, and `offline` for `sim ring`.

pub(crate) mod args;
mod progress;
mod trace;

use crate::failure::Failure;
use crate::help;
use crate::output::note;
use args::{Protocols, ReplayArgs, RunArgs, ShrinkArgs, SimArgs, SimCommand, WorldArgs};
use progress::{CpuTimer, Ticker};
use sim::Options;
use sim::faults::scenario;
use sim::faults::scenario::Scenario;
use sim::params::ProtocolKind;
use sim::run::report::Report;
use sim::run::summary::RunSummary;
use sim::world::Capture;
use sim_view::picture::Window;
use sim_view::side_by_side::side_by_side;
use sim_view::{page, picture};
use std::ffi::OsString;
use std::fs::File;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::slice;

const FAILURE_MESSAGE: &str = "the simulation failed; see the report above";

pub(crate) fn run(words: &[OsString]) -> Result<(), Failure> {
    match help::parse::<SimArgs>(words)?.command {
        SimCommand::Run(args) if args.seeds.is_some() => many(&args),
        SimCommand::Run(args)
            if args.world.protocol.0.len() > 1 && !args.story && !args.details =>
        {
            several(&args)
        }
        SimCommand::Run(args) => one(&args),
        SimCommand::Replay(args) => replay(&args),
        SimCommand::List => list(),
        SimCommand::Ring(args) => crate::offline::ring::run(&args),
        SimCommand::Shrink(args) => shrink(&args),
    }
}

fn options(
    seed: u64,
    scenario: Option<&str>,
    world: &WorldArgs,
    keep: Capture,
) -> Result<Options, Failure> {
    Ok(Options {
        seed,
        theme: world.theme,
        protocol: world.protocol.one().map_err(Failure::arguments)?,
        network: world.network,
        nodes: world.nodes,
        time: world.time,
        lying_disk: world.lying_disk,
        excess_corruption: false,
        scenario: scenario.map(read).transpose()?,
        keep,
    })
}

/// Loads a built-in scenario by name, or else a scenario file.
fn read(name: &str) -> Result<Scenario, Failure> {
    let named = scenario::text(name).map(ToString::to_string);
    let text = match named {
        Some(text) => text,
        None if Path::new(name).is_file() => flags::text_file::read(name)
            .map_err(|error| Failure::io(&format!("read {name}"), &error))?,
        None => {
            let names: Vec<&str> = scenario::named().into_iter().map(|(name, _)| name).collect();
            let names = names.join(", ");
            return Err(Failure::arguments(format!(
                "{name:?} is neither a file nor a scenario; the scenarios are {names}"
            )));
        }
    };
    let scenario = Scenario::parse(&text);
    let mut scenario = scenario.map_err(|fault| Failure::input(format!("{name}, {fault}")))?;
    scenario.name = name.into();
    Ok(scenario)
}

/// Returns the command that is running, for the title of a page.
fn command_line() -> String {
    let words = std::env::args_os().skip(1);
    words.fold("trimaran".into(), |line, word| line + " " + &word.to_string_lossy())
}

/// Returns what must be recorded for the requested output files.
fn capture(args: &RunArgs) -> Capture {
    match args.html {
        Some(_) => Capture::PLAYGROUND,
        None => Capture { timeline: args.svg.is_some(), ..Capture::default() },
    }
}

fn one(args: &RunArgs) -> Result<(), Failure> {
    let keep = Capture { trace: args.story, ..capture(args) };
    let seed = args.seed.unwrap_or(1);
    let options = options(seed, args.scenario.as_deref(), &args.world, keep)?;
    let [html, svg] = pages(args)?;
    let timer = CpuTimer::begin();
    let report = sim::run(options);
    let spent = timer.spent(&report.counts);
    let window = args.window.unwrap_or_else(|| Window::first_election(&report));
    draw(html, || page::recorded(&command_line(), slice::from_ref(&report), window.from))?;
    draw(svg, || match &args.reads {
        Some(level) => picture::reads(&report, level),
        None => picture::svg(slice::from_ref(&report), window),
    })?;
    if args.json {
        print(&spent.add_to(sim_view::json::report(&report)).to_string())?;
    } else if args.details || args.story {
        print(&report.to_string())?;
        note!("{spent}");
    } else {
        print(&RunSummary(&report).to_string())?;
    }
    if report.passed() { Ok(()) } else { Err(Failure::error(FAILURE_MESSAGE)) }
}

/// Runs one seed under several protocols, and prints the comparison.
fn several(args: &RunArgs) -> Result<(), Failure> {
    if args.reads.is_some() {
        return Err(Failure::arguments("--reads supports only one protocol at a time"));
    }
    let protocols = &args.world.protocol.0;
    let world =
        WorldArgs { protocol: Protocols(vec![ProtocolKind::default()]), ..args.world.clone() };
    let options = options(args.seed.unwrap_or(1), args.scenario.as_deref(), &world, capture(args))?;
    let [html, svg] = pages(args)?;
    let timer = CpuTimer::begin();
    let side_by_side = side_by_side(&options, protocols);
    let spent = timer.spent(&side_by_side.counts());
    let window = args.window.unwrap_or_else(|| Window::first_elections(&side_by_side.reports));
    draw(html, || page::recorded(&command_line(), &side_by_side.reports, window.from))?;
    draw(svg, || picture::svg(&side_by_side.reports, window))?;
    if args.json {
        print(&spent.add_to(sim_view::json::side_by_side(&side_by_side)).to_string())?;
    } else {
        print(&side_by_side.to_string())?;
        note!("{spent}");
    }
    if side_by_side.passed() { Ok(()) } else { Err(Failure::error(FAILURE_MESSAGE)) }
}

fn many(args: &RunArgs) -> Result<(), Failure> {
    let text = args.seeds.as_deref().unwrap_or_default();
    let seeds = args::seeds(text, args.seed).map_err(Failure::arguments)?;
    let options = options(0, args.scenario.as_deref(), &args.world, Capture::default())?;
    let jobs = usize::try_from(args.jobs).unwrap_or(1);
    let timer = CpuTimer::begin();
    let ticker = Ticker::new();
    let report =
        sim::swarm::swarm_with(seeds, &options, jobs, &|progress| ticker.show_progress(progress));
    ticker.end();
    let spent = timer.spent(&report.counts);
    if args.json {
        print(&spent.add_to(sim_view::json::swarm(&report)).to_string())?;
    } else {
        print(&report.to_string())?;
        note!("{spent}");
    }
    if report.passed() { Ok(()) } else { Err(Failure::error(FAILURE_MESSAGE)) }
}

fn replay(args: &ReplayArgs) -> Result<(), Failure> {
    let keep = Capture { timeline: true, ..Capture::default() };
    let report = sim::run(options(args.seed, args.scenario.as_deref(), &args.world, keep)?);
    print(&trace::render(&report, args.all))?;
    if report.passed() { Ok(()) } else { Err(Failure::error(FAILURE_MESSAGE)) }
}

fn list() -> Result<(), Failure> {
    let lines: Vec<String> =
        scenario::named().iter().map(|(name, about)| format!("{name:<18} {about}")).collect();
    print(&lines.join("\n"))
}

fn shrink(args: &ShrinkArgs) -> Result<(), Failure> {
    let options = options(args.seed, None, &args.world, Capture::default())?;
    let html = args.html.as_deref().map(open).transpose()?;
    let ticker = Ticker::new();
    let shrunk = sim::run::shrink::shrink(&options, args.runs, &mut |runs, left| {
        ticker.show(|| format!("{runs} runs, {left} steps left"));
    });
    ticker.end();
    let shrunk = shrunk.map_err(|why| Failure::error(format!("seed {}: {why}", args.seed)))?;
    let start = Window::first_election(&shrunk.report).from;
    draw(html, || page::recorded(&command_line(), slice::from_ref(&shrunk.report), start))?;
    print(&shrunk.to_string())
}

/// The path and open handle of a diagram file.
type Page = (PathBuf, File);

/// Opens the output files before the run, so that a bad path fails early.
fn pages(args: &RunArgs) -> Result<[Option<Page>; 2], Failure> {
    let page = |path: &Option<PathBuf>| path.as_deref().map(open).transpose();
    Ok([page(&args.html)?, page(&args.svg)?])
}

fn open(path: &Path) -> Result<Page, Failure> {
    let file = File::create(path).map_err(|error| Failure::file("write", path, &error))?;
    Ok((path.into(), file))
}

fn draw(page: Option<Page>, picture: impl FnOnce() -> String) -> Result<(), Failure> {
    let Some((path, mut file)) = page else { return Ok(()) };
    let text = picture();
    file.write_all(text.as_bytes()).map_err(|error| Failure::file("write", &path, &error))?;
    note!("wrote {} ({} KiB)", path.display(), text.len().div_ceil(1024));
    Ok(())
}

fn print(text: &str) -> Result<(), Failure> {
    writeln!(std::io::stdout(), "{}", text.trim_end()).map_err(|error| Failure::output(&error))
}

/// Formats the verdict that ends a replay.
fn passed(report: &Report) -> String {
    match report.violations.as_slice() {
        [] => "passed: no violations found".into(),
        found => {
            let found: Vec<String> = found.iter().map(|it| format!("  {it}")).collect();
            format!("FAILED\n{}", found.join("\n"))
        }
    }
}
