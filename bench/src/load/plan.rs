//! The parameters of a load run, which double as the `bench load` flags.

use clap::{Parser, ValueEnum, value_parser};
use serde::Serialize;
use xtask::Result;

/// The maximum number of keys, since key names have ten digits.
const KEYS_MAX: u64 = 10_000_000_000;
/// The maximum duration of a run, which is about eleven days.
const SECONDS_MAX: u64 = 1_000_000;
/// The size in bytes of the timestamp at the start of each watched value. It holds the scheduled
/// send time.
pub(crate) const STAMP: usize = 8;

#[derive(Parser, Serialize, Clone, Debug)]
#[command(
    args_override_self = true,
    after_help = "Examples:
  bench load put                             maximum throughput with 256 clients
  bench load get --preload                   linearizable reads of existing keys
  bench load put --rate 1000 --seconds 30    latency at a fixed rate
  bench load put --pids 4242 --json          include the server's CPU time
  bench load watch --watchers 1000 --rate 500"
)]
pub(crate) struct Plan {
    /// Workload to run
    #[arg(value_enum)]
    pub(crate) verb: Verb,
    /// Endpoints of the cluster members
    #[arg(long, value_name = "HOST:PORT,…", value_delimiter = ',', value_parser = endpoint,
        default_value = "127.0.0.1:2379")]
    pub(crate) endpoints: Vec<String>,
    /// Which members to send requests to
    #[arg(long, value_enum, default_value = "all")]
    pub(crate) to: To,
    /// Keyspace to use instead of `default`
    #[arg(long, value_name = "NAME", value_parser = keyspace)]
    pub(crate) keyspace: Option<String>,
    /// Maximum number of operations in flight
    #[arg(long, default_value_t = 256)]
    pub(crate) clients: usize,
    /// Number of connections [default: 16, or --clients if lower]
    #[arg(long)]
    pub(crate) conns: Option<usize>,
    /// Start this many operations per second (open loop) [default: closed loop]
    #[arg(long, value_parser = value_parser!(u64).range(1..=10_000_000))]
    pub(crate) rate: Option<u64>,
    /// Duration of the measurement, in seconds
    #[arg(long, default_value_t = 10, value_parser = value_parser!(u64).range(1..=SECONDS_MAX))]
    pub(crate) seconds: u64,
    /// Duration of the warm-up before the measurement, in seconds
    #[arg(long, default_value_t = 1, value_parser = value_parser!(u64).range(..=SECONDS_MAX))]
    pub(crate) warmup: u64,
    /// Size of each value
    #[arg(long, value_name = "BYTES", default_value_t = 256)]
    pub(crate) val_size: usize,
    /// Number of keys, starting at bench/0000000000
    #[arg(long, default_value_t = 100_000, value_parser = value_parser!(u64).range(1..=KEYS_MAX))]
    pub(crate) keys: u64,
    /// Write every key once before the run
    #[arg(long)]
    pub(crate) preload: bool,
    /// Read consistency level
    #[arg(long, value_enum, default_value = "l")]
    pub(crate) consistency: Consistency,
    /// Number of watchers for `watch` and `listen`. Watchers on the same connection share a stream
    #[arg(long, default_value_t = 100)]
    pub(crate) watchers: usize,
    /// Number of watches on keys that are never written, spread over the same connections
    #[arg(long, default_value_t = 0)]
    pub(crate) idle_watches: usize,
    /// Random seed for key selection
    #[arg(long, default_value_t = 1)]
    pub(crate) seed: u64,
    /// Process IDs of the servers, used to measure their CPU time
    #[arg(long, value_name = "PID,…", value_delimiter = ',')]
    pub(crate) pids: Vec<u32>,
    /// Print the result as a single line of JSON
    #[arg(long)]
    #[serde(skip)]
    pub(crate) json: bool,
}

#[derive(ValueEnum, Serialize, Clone, Copy, PartialEq, Eq, Debug)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Verb {
    /// Write random keys
    Put,
    /// Read random keys, which must exist
    Get,
    /// Half puts, half gets
    Mixed,
    /// Compare and swap random keys
    Txn,
    /// Write watched keys and measure event latency
    Watch,
    /// Watch without writing, and print event counts as JSON lines
    Listen,
}

#[derive(ValueEnum, Serialize, Clone, Copy, PartialEq, Eq, Debug)]
#[serde(rename_all = "lowercase")]
pub(crate) enum To {
    All,
    Leader,
}

#[derive(ValueEnum, Serialize, Clone, Copy, PartialEq, Eq, Debug)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Consistency {
    /// Linearizable
    L,
    /// Serializable
    S,
}

impl Plan {
    /// Parses `bench load` arguments. If a flag is repeated, the last value wins.
    pub(crate) fn from_args(args: &str) -> Result<Self> {
        let plan = Self::try_parse_from(["load"].into_iter().chain(args.split_whitespace()))?;
        plan.check()?;
        Ok(plan)
    }

    pub(crate) fn conns(&self) -> usize {
        self.conns.unwrap_or(self.clients.min(16))
    }

    pub(crate) fn idle_watches_per_connection(&self) -> usize {
        self.idle_watches.div_ceil(self.conns())
    }

    pub(crate) fn has_watchers(&self) -> bool {
        matches!(self.verb, Verb::Watch | Verb::Listen)
    }

    /// Validates constraints that involve more than one flag.
    pub(crate) fn check(&self) -> Result {
        if !(1..=self.clients).contains(&self.conns()) {
            return Err("--conns must be between 1 and --clients".into());
        }
        if self.has_watchers() && (self.watchers == 0 || self.val_size < STAMP) {
            return Err(format!(
                "watch workloads require --watchers of at least 1 and --val-size of at least \
                 {STAMP}"
            )
            .into());
        }
        Ok(())
    }
}

/// Returns the size of part `index` when `whole` is split evenly into `parts` parts.
pub(crate) fn share(whole: usize, parts: usize, index: usize) -> usize {
    whole.saturating_sub(index).div_ceil(parts.max(1))
}

/// Parses `host:port`, with or without `http://`.
pub(crate) fn endpoint(text: &str) -> Result<String> {
    let bare = text.strip_prefix("http://").unwrap_or(text).trim_end_matches('/');
    let valid = bare.rsplit_once(':').is_some_and(|(host, port)| {
        !host.is_empty() && !bare.contains("//") && port.parse::<u16>().is_ok()
    });
    if valid { Ok(bare.into()) } else { Err("expected HOST:PORT; TLS is not supported".into()) }
}

fn keyspace(text: &str) -> Result<String> {
    let allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    let valid = !text.is_empty() && text.bytes().all(allowed);
    if valid { Ok(text.into()) } else { Err("expected letters, digits, `-`, `_` or `.`".into()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn later_flags_override_earlier_ones() {
        let args = "get --endpoints http://a:1,b:2 --clients 9 --clients 3 --pids 1,2";
        let plan = Plan::from_args(args).unwrap();
        assert_eq!(plan.endpoints, ["a:1", "b:2"]);
        assert_eq!((plan.verb, plan.conns(), plan.pids), (Verb::Get, 3, vec![1, 2]));
    }

    #[test]
    fn invalid_flags_are_rejected() {
        for args in [
            "put --clients 0",
            "put --conns 9 --clients 8",
            "put --seconds 0",
            "put --rate 0",
            "put --keys 10000000001",
            "put --warmup 18446744073709551615",
            "put --endpoints https://a:1",
            "put --endpoints a",
            "put --keyspace a:b",
            "watch --watchers 0",
            "watch --val-size 7",
        ] {
            assert!(Plan::from_args(args).is_err(), "{args}");
        }
    }

    #[test]
    fn shares_are_even_and_add_up() {
        for (whole, parts) in [(256, 16), (7, 3), (3, 3), (5, 1)] {
            let shares: Vec<usize> = (0..parts).map(|index| share(whole, parts, index)).collect();
            assert_eq!(shares.iter().sum::<usize>(), whole);
            assert!(shares.iter().max().unwrap() - shares.iter().min().unwrap() <= 1);
        }
    }
}
