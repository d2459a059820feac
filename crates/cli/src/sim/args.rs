//! Defines the arguments of `sim`.

use crate::offline::ring::args::RingArgs;
use clap::builder::{PossibleValue, PossibleValuesParser, TypedValueParser};
use clap::{Args, Parser, Subcommand};
use core::ops::Range;
use flags::duration;
use sim::params::{Network, ProtocolKind, Theme};
use sim::run::report::VERSION;
use sim_view::picture::Window;
use std::path::PathBuf;
use std::time::Duration;

/// Run the server code in a deterministic simulation
#[derive(Parser, Debug)]
#[command(name = "trimaran sim", args_override_self = true)]
pub(crate) struct SimArgs {
    #[command(subcommand)]
    pub(super) command: SimCommand,
}

#[derive(Subcommand, Debug)]
pub(super) enum SimCommand {
    /// Run one or more seeds, with random faults or a scenario
    Run(RunArgs),
    /// Print the events of one seed in chronological order
    Replay(ReplayArgs),
    /// List the built-in scenarios
    List,
    /// Reduce a failing seed to the fewest steps that still fail
    Shrink(ShrinkArgs),
    /// Place shards on a hash ring, without a cluster
    ///
    /// Shows where the shards of a keyspace would be placed, and which replicas move when nodes join or leave. For a
    /// running cluster, use `trimaran shard list`.
    Ring(RingArgs),
}

/// The simulation parameters shared by all subcommands.
#[derive(Args, Clone, Debug)]
pub(super) struct WorldArgs {
    /// Kind of workload and faults [default: chosen by the seed]
    #[arg(long, value_parser = one_of(Theme::ALL, Theme::word, Theme::about))]
    pub(super) theme: Option<Theme>,
    /// Consensus protocol: raft, paxos or zab. To compare protocols, pass a list such as raft,zab
    /// to `sim run` with one seed
    #[arg(long, default_value = "raft", value_parser = protocols)]
    pub(super) protocol: Protocols,
    /// Network model [default: chosen by the seed]
    #[arg(long, value_parser = one_of(Network::ALL, Network::word, Network::about))]
    pub(super) network: Option<Network>,
    /// Number of nodes, 1 to 7 [default: chosen by the seed]
    #[arg(long, value_name = "COUNT", value_parser = nodes)]
    pub(super) nodes: Option<usize>,
    /// Simulated time during which faults are injected
    #[arg(long, value_name = "DURATION", value_parser = time)]
    pub(super) time: Option<Duration>,
    /// Make disks acknowledge syncs before the data is durable, to test the checkers
    #[arg(long)]
    pub(super) lying_disk: bool,
}

#[derive(Args, Debug)]
pub(super) struct RunArgs {
    /// Name of a scenario (see `trimaran sim list`), or path of a scenario file
    pub(super) scenario: Option<String>,
    /// Seed that determines the whole run [default with a scenario: 1]
    #[arg(long, value_parser = seed, required_unless_present_any = ["seeds", "scenario"])]
    pub(super) seed: Option<u64>,
    /// Run the seeds from A up to but excluding B, or a number of seeds starting at --seed
    #[arg(long, value_name = "A..B")]
    pub(super) seeds: Option<String>,
    /// Number of seeds to run in parallel
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u64).range(1..=256))]
    pub(super) jobs: u64,
    #[command(flatten)]
    pub(super) world: WorldArgs,
    /// Print all parameters, counters and coverage marks instead of the summary
    #[arg(long, conflicts_with_all = ["seeds", "json"])]
    pub(super) details: bool,
    /// Print a raw trace of every internal event, for debugging
    #[arg(long, conflicts_with = "seeds")]
    pub(super) story: bool,
    /// Output format
    #[arg(
        short = 'w',
        long = "write-out",
        value_name = "FORMAT",
        default_value = "simple",
        conflicts_with = "story"
    )]
    #[arg(action = clap::ArgAction::Set, value_parser = crate::args::is_json())]
    pub(super) json: bool,
    /// Write a self-contained HTML page that plays the run back
    #[arg(long, value_name = "FILE", conflicts_with = "seeds")]
    pub(super) html: Option<PathBuf>,
    /// Write a diagram of the first election, or of --window, as SVG
    #[arg(long, value_name = "FILE", conflicts_with = "seeds")]
    pub(super) svg: Option<PathBuf>,
    /// With --svg, chart the staleness of the reads at this consistency level (needs the
    /// `consistency` theme)
    #[arg(long, value_name = "LEVEL", requires = "svg", conflicts_with = "window")]
    #[arg(value_parser = ["linearizable", "session", "bounded", "eventual", "adaptive"])]
    pub(super) reads: Option<String>,
    /// Time range for --svg, such as 1500ms..1600ms; --html opens at its start
    #[arg(long, value_name = "FROM..TO", value_parser = window, conflicts_with = "seeds")]
    pub(super) window: Option<Window>,
}

#[derive(Args, Debug)]
pub(super) struct ReplayArgs {
    /// Seed to replay
    #[arg(value_parser = seed)]
    pub(super) seed: u64,
    /// Name of a scenario (see `trimaran sim list`), or path of a scenario file
    pub(super) scenario: Option<String>,
    #[command(flatten)]
    pub(super) world: WorldArgs,
    /// Also print heartbeats, disk syncs and the events of the metadata group
    #[arg(long)]
    pub(super) all: bool,
}

#[derive(Args, Debug)]
pub(super) struct ShrinkArgs {
    /// Failing seed to reduce
    #[arg(value_parser = seed)]
    pub(super) seed: u64,
    #[command(flatten)]
    pub(super) world: WorldArgs,
    /// Maximum number of simulations to run
    #[arg(long, default_value_t = 2_000)]
    pub(super) runs: usize,
    /// Write a self-contained HTML page that plays the reduced run back
    #[arg(long, value_name = "FILE")]
    pub(super) html: Option<PathBuf>,
}

/// Returns a parser that accepts the name of any item in `all`. The help lists each name with its
/// description.
fn one_of<T: Copy + Send + Sync>(
    all: &'static [T],
    name: fn(T) -> &'static str,
    about: fn(T) -> &'static str,
) -> impl TypedValueParser<Value = T> {
    let values = all.iter().map(|it| PossibleValue::new(name(*it)).help(about(*it)));
    let named = move |word: String| {
        *all.iter().find(|it| name(**it) == word).expect("clap accepts only listed names")
    };
    PossibleValuesParser::new(values).map(named)
}

/// Parses `NUMBER` or `VERSION-NUMBER`.
fn seed(text: &str) -> Result<u64, String> {
    let (version, number) = text.rsplit_once('-').unwrap_or((VERSION, text));
    let number = number
        .parse()
        .map_err(|_| format!("invalid seed {text:?}; expected NUMBER or VERSION-NUMBER"))?;
    if version == VERSION {
        return Ok(number);
    }
    Err(format!(
        "seed {text} is from trimaran {version}, but this is {VERSION}, where it would produce \
         a different run; use version {version}, or pass only {number}"
    ))
}

/// Parses `A..B`, or a number of seeds starting at `first`.
pub(super) fn seeds(text: &str, first: Option<u64>) -> Result<Range<u64>, String> {
    let range = match text.split_once("..") {
        Some((from, to)) if first.is_none() => seed(from)?..seed(to)?,
        Some(_) => return Err(format!("--seeds {text} cannot be combined with --seed")),
        None => {
            let count: u64 = text.parse().map_err(|_| format!("--seeds {text}: expected A..B"))?;
            let from = first.ok_or_else(|| {
                format!(
                    "--seeds {text} requires --seed; alternatively, pass a range such as 1..100"
                )
            })?;
            let high = || format!("--seed {from} --seeds {count}: the last seed is too large");
            from..from.checked_add(count).ok_or_else(high)?
        }
    };
    if range.is_empty() { Err(format!("--seeds {text}: the range is empty")) } else { Ok(range) }
}

/// One protocol, or several to compare.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Protocols(pub(super) Vec<ProtocolKind>);

impl Protocols {
    /// Returns the protocol, or an error if several were given.
    pub(super) fn one(&self) -> Result<ProtocolKind, String> {
        match self.0.as_slice() {
            [one] => Ok(*one),
            all => Err(format!(
                "--protocol lists {} protocols, but comparing protocols requires `sim run` with \
                 a single seed, and without --story or --details",
                all.len()
            )),
        }
    }
}

fn protocols(text: &str) -> Result<Protocols, String> {
    let mut all = Vec::new();
    for name in text.split(',') {
        let protocol = protocol(name)?;
        if all.contains(&protocol) {
            return Err(format!("{name} is listed twice"));
        }
        all.push(protocol);
    }
    Ok(Protocols(all))
}

fn protocol(name: &str) -> Result<ProtocolKind, String> {
    ProtocolKind::named(name).ok_or_else(|| {
        let names: Vec<&str> = ProtocolKind::ALL.iter().map(|kind| kind.name()).collect();
        format!("unknown protocol {name:?}; expected one of {}", names.join(", "))
    })
}

/// Parses `FROM..TO`, where both are offsets from the start of the run.
fn window(text: &str) -> Result<Window, String> {
    let (from, to) = text.split_once("..").ok_or("expected FROM..TO, such as 1500ms..1600ms")?;
    let from = duration::parse(from)?;
    let to = duration::parse(to)?;
    if from >= to { Err("FROM must be before TO".into()) } else { Ok(Window::between(from, to)) }
}

fn nodes(text: &str) -> Result<usize, String> {
    let sizes = sim::faults::scenario::SIZES;
    let number = text.parse().ok().filter(|number| sizes.contains(number));
    number.ok_or_else(|| "expected 1 to 7 nodes".into())
}

fn time(text: &str) -> Result<Duration, String> {
    let time = duration::parse(text)?;
    let most = Duration::from_secs(600);
    if time > most { Err("the maximum is 600s".into()) } else { Ok(time) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_seed_from_another_version_is_rejected() {
        assert_eq!(seed("7"), Ok(7));
        assert_eq!(seed(&format!("{VERSION}-7")), Ok(7));
        let why = seed("99.0.0-7").expect_err("another version");
        assert!(why.contains("is from trimaran 99.0.0, but this is"), "{why}");
        assert!(seed("seven").is_err() && seed("-7").is_err());
    }

    #[test]
    fn protocol_list_rejects_empty_and_duplicate_names() {
        use ProtocolKind::{Paxos, Raft, Zab};
        assert_eq!(protocols("zab"), Ok(Protocols(vec![Zab])));
        assert_eq!(protocols("paxos,raft"), Ok(Protocols(vec![Paxos, Raft])));
        for (text, why) in
            [("raft,", "expected one of raft, paxos, zab"), ("zab,raft,zab", "zab is listed twice")]
        {
            let output = protocols(text).expect_err(text);
            assert!(output.contains(why), "{output}");
        }
        assert!(Protocols(vec![Raft, Zab]).one().is_err());
    }

    #[test]
    fn window_must_end_after_it_starts() {
        assert!(window("0s..1500ms").is_ok());
        for text in ["1s", "2s..1s", "1s..1s", "1..2", ""] {
            assert!(window(text).is_err(), "{text}");
        }
    }

    #[test]
    fn seeds_are_a_range_or_a_count() {
        assert_eq!(seeds("3..9", None), Ok(3..9));
        assert_eq!(seeds("10", Some(5)), Ok(5..15));
        for (text, first) in [("9..3", None), ("10", None), ("x", Some(1)), ("1..2", Some(1))] {
            assert!(seeds(text, first).is_err(), "{text}");
        }
        assert!(seeds("2", Some(u64::MAX)).is_err());
    }

    #[test]
    fn every_theme_can_be_chosen() {
        for theme in Theme::ALL {
            let args = SimArgs::parse_from(["sim", "replay", "1", "--theme", theme.word()]);
            assert!(
                matches!(args.command, SimCommand::Replay(it) if it.world.theme == Some(*theme))
            );
        }
    }
}
