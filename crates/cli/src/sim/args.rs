//! Defines the arguments of `sim`.

use crate::args::duration;
use clap::{Args, Parser, Subcommand, ValueEnum};
use core::ops::Range;
use sim::params::{Network, ProtocolKind, Theme};
use sim::run::report::VERSION;
use sim_view::picture::Window;
use std::path::PathBuf;
use std::time::Duration;

#[derive(Parser, Debug)]
#[command(
    name = "trimaran sim",
    args_override_self = true,
    about = "Run the server code in a deterministic simulation",
    disable_help_subcommand = true
)]
pub(super) struct SimArgs {
    #[command(subcommand)]
    pub(super) verb: SimVerb,
}

#[derive(Subcommand, Debug)]
pub(super) enum SimVerb {
    /// Run one seed or many, with random faults or a scenario
    #[command(before_help = "Examples:
  trimaran sim run --seed 7                     run seed 7 and check every guarantee
  trimaran sim run --seed 7 --html seven.html   the same, with an interactive diagram
  trimaran sim run minority-leader              a scenario; `trimaran sim ls` names them
  trimaran sim run minority-leader --protocol raft,paxos,zab --html three.html
                                                the same under each protocol, one below the other
  trimaran sim run --seeds 1..1001 --jobs 2     a thousand seeds, one summary
  trimaran sim run --seed 7 --theme elections --lying-disk")]
    Run(RunArgs),
    /// Print the events of one seed
    Replay(ReplayArgs),
    /// List the scenarios
    Ls,
    /// Reduce a failing seed to the fewest steps that still fail
    Shrink(ShrinkArgs),
}

/// The simulation parameters that all verbs share.
#[derive(Args, Clone, Debug)]
pub(super) struct WorldArgs {
    /// The kind of workload and faults [default: drawn from the seed]
    #[arg(long, value_enum)]
    pub(super) theme: Option<ThemeName>,
    /// The replication protocol: raft, paxos or zab; `sim run` of one seed
    /// takes several, as in raft,paxos,zab, and compares them
    #[arg(long, default_value = "raft", value_parser = protocols)]
    pub(super) protocol: Protocols,
    /// With paxos: draw the election and commit quorums from the seed too
    #[arg(long)]
    pub(super) flexible: bool,
    /// The network model [default: drawn from the seed]
    #[arg(long, value_enum)]
    pub(super) network: Option<NetworkName>,
    /// The number of nodes, 1 to 7 [default: drawn from the seed]
    #[arg(long, value_name = "COUNT", value_parser = nodes)]
    pub(super) nodes: Option<usize>,
    /// How long faults are injected
    #[arg(long, value_name = "DURATION", value_parser = time)]
    pub(super) time: Option<Duration>,
    /// Disks acknowledge syncs too early; the checkers should notice the lost writes
    #[arg(long)]
    pub(super) lying_disk: bool,
}

#[derive(Args, Debug)]
pub(super) struct RunArgs {
    /// One of `trimaran sim ls`, or a file of your own
    pub(super) scenario: Option<String>,
    /// Decides everything that happens; the same seed is the same run [a scenario's default: 1]
    #[arg(long, value_parser = seed, required_unless_present_any = ["seeds", "scenario"])]
    pub(super) seed: Option<u64>,
    /// Seeds A, A+1 … up to and without B; or so many from --seed on
    #[arg(long, value_name = "A..B")]
    pub(super) seeds: Option<String>,
    /// How many seeds run in parallel
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u64).range(1..=256))]
    pub(super) jobs: u64,
    #[command(flatten)]
    pub(super) world: WorldArgs,
    /// Print every step
    #[arg(long, conflicts_with = "seeds")]
    pub(super) story: bool,
    /// Print JSON
    #[arg(long, conflicts_with = "story")]
    pub(super) json: bool,
    /// Draw what happened: one page that needs nothing else
    #[arg(long, value_name = "FILE", conflicts_with = "seeds")]
    pub(super) html: Option<PathBuf>,
    /// Draw the first election, or --window, as an SVG image
    #[arg(long, value_name = "FILE", conflicts_with = "seeds")]
    pub(super) svg: Option<PathBuf>,
    /// The part of the run that the picture shows at first, as in 1500ms..1600ms
    #[arg(long, value_name = "FROM..TO", value_parser = window, conflicts_with = "seeds")]
    pub(super) window: Option<Window>,
}

#[derive(Args, Debug)]
pub(super) struct ReplayArgs {
    /// The seed
    #[arg(value_parser = seed)]
    pub(super) seed: u64,
    /// One of `trimaran sim ls`, or a file of your own
    pub(super) scenario: Option<String>,
    #[command(flatten)]
    pub(super) world: WorldArgs,
    /// Also heartbeats, syncs and the metadata group
    #[arg(long)]
    pub(super) all: bool,
}

#[derive(Args, Debug)]
pub(super) struct ShrinkArgs {
    /// The seed
    #[arg(value_parser = seed)]
    pub(super) seed: u64,
    #[command(flatten)]
    pub(super) world: WorldArgs,
    /// The maximum number of runs
    #[arg(long, default_value_t = 2_000)]
    pub(super) runs: usize,
    /// Draw the reduced run
    #[arg(long, value_name = "FILE")]
    pub(super) html: Option<PathBuf>,
}

/// What carries messages between nodes.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub(super) enum NetworkName {
    /// Connections: what is sent over one arrives once and in order, until it ends
    Tcp,
    /// Single messages are lost, duplicated and reordered
    Lossy,
}

impl From<NetworkName> for Network {
    fn from(name: NetworkName) -> Self {
        match name {
            NetworkName::Tcp => Self::Tcp,
            NetworkName::Lossy => Self::Lossy,
        }
    }
}

/// The themes that can be asked for by name.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub(super) enum ThemeName {
    /// A little of everything
    Mixed,
    /// Leaders fail right after their election
    Elections,
    /// Checkpoints all the time, and corrupted or lost disks
    Checkpoints,
    /// Many leases, and leaders who are cut off while they are renewed
    Leases,
    /// A keyspace whose shards move all the time
    Shards,
    /// A user whose permissions are granted and revoked all the time
    Users,
    /// Nodes far apart, links of any width, disks that stay slow
    Far,
    /// The same in short runs with many faults, and with the user of `users`
    Wan,
}

impl From<ThemeName> for Theme {
    fn from(name: ThemeName) -> Self {
        match name {
            ThemeName::Mixed => Self::Mixed,
            ThemeName::Elections => Self::Elections,
            ThemeName::Checkpoints => Self::Checkpoints,
            ThemeName::Leases => Self::Leases,
            ThemeName::Shards => Self::Shards,
            ThemeName::Users => Self::Users,
            ThemeName::Far => Self::Far,
            ThemeName::Wan => Self::Wan,
        }
    }
}

/// A seed, alone or behind the version that it is of.
fn seed(text: &str) -> Result<u64, String> {
    let (version, number) = text.rsplit_once('-').unwrap_or((VERSION, text));
    let number =
        number.parse().map_err(|_| format!("{text:?} is no number and no VERSION-NUMBER"))?;
    if version == VERSION {
        return Ok(number);
    }
    Err(format!(
        "seed {text} is of trimaran {version}, and this is {VERSION}, where the same number is another \
         run; repeat it with {version}, or ask for {number} alone to see what it is here"
    ))
}

/// `A..B`, or a count from `first` on.
pub(super) fn seeds(text: &str, first: Option<u64>) -> Result<Range<u64>, String> {
    let range = match text.split_once("..") {
        Some((from, to)) if first.is_none() => seed(from)?..seed(to)?,
        Some(_) => return Err(format!("--seeds {text} cannot be combined with --seed")),
        None => {
            let count: u64 = text.parse().map_err(|_| format!("--seeds {text}: write A..B"))?;
            let from =
                first.ok_or_else(|| format!("--seeds {text} needs --seed, or write A..B"))?;
            let high = || format!("--seed {from} --seeds {count}: there are no seeds that high");
            from..from.checked_add(count).ok_or_else(high)?
        }
    };
    if range.is_empty() { Err(format!("--seeds {text}: there are none")) } else { Ok(range) }
}

/// One protocol, or several to be held against each other.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Protocols(pub(super) Vec<ProtocolKind>);

impl Protocols {
    /// The only one.
    pub(super) fn one(&self) -> Result<ProtocolKind, String> {
        match self.0.as_slice() {
            [one] => Ok(*one),
            all => Err(format!(
                "--protocol names {}, but only `sim run` of one seed, without --story, takes several",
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
        format!("{name:?} is none; there are {}", names.join(", "))
    })
}

/// `FROM..TO`, both counted from the beginning of the run.
fn window(text: &str) -> Result<Window, String> {
    let (from, to) = text.split_once("..").ok_or("write FROM..TO, as in 1500ms..1600ms")?;
    let (from, to) = (duration::parse(from)?, duration::parse(to)?);
    if from >= to { Err("it ends before it begins".into()) } else { Ok(Window::between(from, to)) }
}

fn nodes(text: &str) -> Result<usize, String> {
    let sizes = sim::faults::scenario::SIZES;
    let number = text.parse().ok().filter(|number| sizes.contains(number));
    number.ok_or_else(|| "a cluster has 1 to 7 nodes".into())
}

fn time(text: &str) -> Result<Duration, String> {
    let time = duration::parse(text)?;
    let most = Duration::from_secs(600);
    if time > most { Err("600s is the longest".into()) } else { Ok(time) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_seed_of_another_version_is_refused() {
        assert_eq!(seed("7"), Ok(7));
        assert_eq!(seed(&format!("{VERSION}-7")), Ok(7));
        let why = seed("99.0.0-7").expect_err("another version");
        assert!(why.contains("is of trimaran 99.0.0, and this is"), "{why}");
        assert!(seed("seven").is_err() && seed("-7").is_err());
    }

    #[test]
    fn protocols_are_named_once_each() {
        use ProtocolKind::{Paxos, Raft, Zab};
        assert_eq!(protocols("zab"), Ok(Protocols(vec![Zab])));
        assert_eq!(protocols("paxos,raft"), Ok(Protocols(vec![Paxos, Raft])));
        for (text, why) in
            [("raft,", "there are raft, paxos, zab"), ("zab,raft,zab", "zab is listed twice")]
        {
            let output = protocols(text).expect_err(text);
            assert!(output.contains(why), "{output}");
        }
        assert!(Protocols(vec![Raft, Zab]).one().is_err());
    }

    #[test]
    fn a_window_has_a_beginning_and_a_later_end() {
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
}
