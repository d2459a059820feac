//! Implements `cargo xtask swarm`, which runs simulations for a given duration or range of seeds.

use sim::Options;
use sim::params::{Network, ProtocolKind, Theme};
use sim::run::scale::IdleCosts;
use sim::swarm::soak::{Soak, progress};
use sim::swarm::{SeedOutcome, swarm_while};
use std::fs::OpenOptions;
use std::io::{self, Write};
use std::ops::Range;
use std::process::ExitCode;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

/// The allocator that the `trimaran` binary uses. Simulations run slightly faster with it than with
/// the system allocator.
#[cfg(feature = "jemalloc")]
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

/// The default first seed, chosen so that it does not overlap with the seeds that the tests use.
const FROM: u64 = 1_000_000;

/// The interval between progress reports.
const TICK: Duration = Duration::from_secs(10);

#[derive(Debug)]
struct SoakArgs {
    seeds: Range<u64>,
    time_limit: Option<Duration>,
    jobs: usize,
    results_file: Option<String>,
    commit: String,
    protocol: ProtocolKind,
    theme: Option<Theme>,
    network: Option<Network>,
}

fn main() -> ExitCode {
    let words: Vec<String> = std::env::args().skip(1).collect();
    if let [flag, nodes, shards] = words.as_slice()
        && flag == "--scale"
    {
        let sizes = nodes
            .parse()
            .ok()
            .zip(shards.parse().ok())
            .ok_or("usage: --scale NODES SHARDS".to_owned());
        return match sizes.and_then(|(nodes, shards)| sim::run::scale::idle_costs(nodes, shards)) {
            Ok(IdleCosts { neighbours, neighbours_max, frames }) => {
                print_line(&format!(
                    "idle cluster with {nodes} nodes and {shards} shards: a typical node has \
                     {neighbours} heartbeat peers (the leader has {neighbours_max}) and sends \
                     {frames} frames per second"
                ));
                ExitCode::SUCCESS
            }
            Err(why) => fail(&why),
        };
    }
    let args = match parse_args(&words) {
        Ok(args) => args,
        Err(why) => return fail(&why),
    };
    // Open the results file first, so that a bad path is reported before the long run starts.
    let results_file = args.results_file.as_ref().map(|file| {
        OpenOptions::new()
            .create(true)
            .append(true)
            .open(file)
            .map_err(|why| format!("cannot open {file}: {why}"))
    });
    let results_file = match results_file.transpose() {
        Ok(results_file) => results_file,
        Err(why) => return fail(&why),
    };
    let soak = soak(&args);
    print_line(&soak.to_string());
    if let Some(mut file) = results_file
        && let Err(why) = writeln!(file, "{}", soak.line(&args.commit))
    {
        return fail(&format!("cannot write the results file: {why}"));
    }
    if soak.passed() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn parse_args(words: &[String]) -> Result<SoakArgs, String> {
    let mut args = SoakArgs {
        seeds: FROM..u64::MAX,
        time_limit: None,
        jobs: 2,
        results_file: None,
        commit: "unknown".into(),
        protocol: ProtocolKind::default(),
        theme: None,
        network: None,
    };
    let mut from = None;
    let mut range = None;
    let mut words = words.iter();
    while let Some(flag) = words.next() {
        let value = words.next().ok_or_else(|| format!("{flag} requires a value"))?;
        let number =
            || value.parse::<u64>().map_err(|_| format!("{flag} {value}: expected a number"));
        match flag.as_str() {
            "--minutes" => args.time_limit = Some(Duration::from_secs(60 * number()?)),
            "--from" => from = Some(number()?),
            "--seeds" => {
                range = Some(seeds(value).ok_or(format!("--seeds {value}: expected A..B"))?)
            }
            "--jobs" => args.jobs = usize::try_from(number()?.clamp(1, 64)).unwrap_or(1),
            "--results" => args.results_file = Some(value.clone()),
            "--protocol" => {
                let kind = ProtocolKind::named(value);
                args.protocol = kind.ok_or_else(|| format!("{flag} {value}: unknown protocol"))?;
            }
            "--theme" => {
                let theme = Theme::ALL.iter().find(|theme| theme.word() == value).copied();
                args.theme = Some(theme.ok_or_else(|| format!("{flag} {value}: unknown theme"))?);
            }
            "--network" => {
                let network = Network::named(value);
                args.network =
                    Some(network.ok_or_else(|| format!("{flag} {value}: unknown network model"))?);
            }
            "--commit" => args.commit.clone_from(value),
            _ => return Err(format!("unknown flag {flag}")),
        }
    }
    args.seeds = match (range, from) {
        (Some(_), Some(_)) => return Err("--seeds cannot be combined with --from".into()),
        (Some(range), None) => range,
        (None, _) if args.time_limit.is_none() => {
            return Err("either --minutes M or --seeds A..B is required".into());
        }
        (None, from) => from.unwrap_or(FROM)..u64::MAX,
    };
    Ok(args)
}

fn seeds(text: &str) -> Option<Range<u64>> {
    let (from, to) = text.split_once("..")?;
    let range = from.parse().ok()?..to.parse().ok()?;
    (!range.is_empty()).then_some(range)
}

fn soak(args: &SoakArgs) -> Soak {
    let begun = Instant::now();
    let last_report = Mutex::new(begun);
    let protocol = args.protocol;
    let theme = args.theme;
    let network = args.network;
    let options = Options { protocol, theme, network, ..Options::default() };
    let swarm = swarm_while(args.seeds.clone(), &options, args.jobs, &|now| {
        let passed = begun.elapsed();
        // Report the seed immediately, so that it can be investigated while the swarm continues.
        if now.ending != SeedOutcome::Passed {
            let again = options.again(now.seed);
            let ending = if now.ending == SeedOutcome::Failed { "FAILED" } else { "too short" };
            let _ = writeln!(io::stderr(), "{ending}: trimaran sim run {again}");
        }
        let mut last_report = last_report.lock().unwrap_or_else(PoisonError::into_inner);
        if last_report.elapsed() >= TICK {
            *last_report = Instant::now();
            // A failed write to stderr cannot be reported.
            let _ = writeln!(io::stderr(), "{}", progress(&now, passed, args.time_limit));
        }
        args.time_limit.is_none_or(|time_limit| passed < time_limit)
    });
    Soak { swarm, cpu: cpu(), wall: begun.elapsed(), jobs: args.jobs }
}

/// Returns the user and system CPU time of all threads, from fields 14 and 15 of `/proc/self/stat`
/// (in hundredths of a second). Field 2 is the process name in parentheses, which may contain
/// spaces.
fn cpu() -> Duration {
    let text = std::fs::read_to_string("/proc/self/stat").unwrap_or_default();
    let words = text.rsplit_once(')').map_or("", |(_, rest)| rest).split_whitespace();
    let ticks: u64 = words.skip(11).take(2).filter_map(|word| word.parse::<u64>().ok()).sum();
    Duration::from_millis(10 * ticks)
}

fn fail(why: &str) -> ExitCode {
    let _ = writeln!(io::stderr(), "soak: {why}");
    ExitCode::FAILURE
}

fn print_line(text: &str) {
    // Ignore a closed stdout.
    let _ = writeln!(io::stdout(), "{text}");
}

#[cfg(test)]
mod tests {
    use super::*;

    fn args(text: &str) -> Result<SoakArgs, String> {
        parse_args(&text.split_whitespace().map(ToString::to_string).collect::<Vec<_>>())
    }

    #[test]
    fn arguments_are_parsed() {
        let it = args("--seeds 5..9 --jobs 3 --results here").expect("words");
        assert_eq!((it.seeds, it.jobs, it.results_file.as_deref()), (5..9, 3, Some("here")));
        let it = args("--minutes 2 --from 7").expect("words");
        assert_eq!((it.seeds.start, it.time_limit), (7, Some(Duration::from_secs(120))));
        for wrong in
            ["", "--seeds 9..5", "--seeds 1..2 --from 3", "--minutes", "--dance 1", "--theme x"]
        {
            assert!(args(wrong).is_err(), "{wrong}");
        }
    }
}
