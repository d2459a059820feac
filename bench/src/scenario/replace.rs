//! A node is lost for good, with a gibibyte on it: how soon do others hold what it held, and what do
//! callers feel of that?

use crate::call::{signal, told};
use crate::options::Options;
use crate::peers::{Place, bench, prepare};
use crate::{Outcome, shell};
use serde_json::Value;
use std::path::PathBuf;
use std::thread;
use std::time::{Duration, Instant};

const HELP: &str = "\
Usage: bench replace [--keys N] [--seconds N] [--trimaran PROGRAM]

  --keys N     keys of 1 KiB in 12 shards, each shard on three of four nodes (1400000)
  --seconds N  duration of each load phase (40)
";

/// How long the cluster waits for a node that is away.
const GRACE: Duration = Duration::from_secs(10);
/// What is demanded: replicas are whole so soon after that, and callers wait so much longer at most.
const WHOLE: Duration = Duration::from_secs(60);
const SLOWER: f64 = 2.0;
/// How much of the greatest load goes on all the time.
const SHARE: f64 = 0.3;
/// When to stop looking.
const LIMIT: Duration = Duration::from_secs(600);

/// A dev cluster, gone when the value is.
struct Dev {
    trimaran: PathBuf,
    dir: PathBuf,
}

impl Drop for Dev {
    fn drop(&mut self) {
        let _ = self.told(&["stop"]);
        let _ = self.told(&["rm"]);
    }
}

/// A node as `dev ps` shows it.
#[derive(Clone, PartialEq, Eq, Debug)]
struct Node {
    name: String,
    pid: u32,
    endpoint: String,
}

impl Dev {
    fn told(&self, words: &[&str]) -> Result<String, String> {
        let (program, dir) = (self.trimaran.display().to_string(), self.dir.display().to_string());
        shell::output(&[&[program.as_str(), "dev", "--dir", &dir], words].concat())
    }
}

fn node(line: &str) -> Option<Node> {
    let words: Vec<&str> = line.split_whitespace().collect();
    let &[name, _state, pid, endpoint, ..] = words.as_slice() else { return None };
    Some(Node { name: name.into(), pid: pid.parse().ok()?, endpoint: endpoint.into() })
}

pub(crate) fn run(words: &[&str]) -> Outcome {
    let usual = ["--keys", "1400000", "--seconds", "40", "--val-size", "1024"];
    let options = Options::parse(&[&usual[..], words].concat()).map_err(|_| HELP.to_string())?;
    let place = prepare(&options)?;
    let dev = Dev { trimaran: place.trimaran.clone(), dir: place.dir.join("replace") };
    let grace = format!("replace-after={}s", GRACE.as_secs());
    let with = ["--with", &grace, "--with", "quota-backend-bytes=8589934592"];
    dev.told(&[&["-d", "--ports", "auto", "-n", "4"], &with[..]].concat())?;
    let nodes: Vec<Node> = dev.told(&["ps"])?.lines().filter_map(node).collect();
    let (Some(victim), others) = (nodes.last(), nodes.get(..3).unwrap_or_default()) else {
        return Err("there is no node".to_string());
    };
    let endpoints: Vec<&str> = others.iter().map(|node| node.endpoint.as_str()).collect();
    let endpoints = endpoints.join(",");
    let create = ["keyspace", "create", "data", "--shards", "12", "--replicas", "3"];
    told(&place.trimaran, &[&create[..], &["--endpoints", &endpoints]].concat())?;
    let load = Load { options: &options, endpoints: &endpoints };
    let most = load.put(&["--preload", "--seconds", "5"])?.0;
    let rate = (most * SHARE).max(1.0).round();
    println!("most: {most:.0} puts a second; {rate:.0} from now on");
    let before = load.put(&["--rate", &rate.to_string()])?.1;
    println!("before: p99 {before:.0} µs; now {} is killed", victim.name);
    signal(victim.pid, "KILL")?;
    let killed = Instant::now();
    thread::sleep(GRACE.saturating_sub(Duration::from_secs(1)));
    let (during, whole) = thread::scope(|scope| {
        let during = scope.spawn(|| load.put(&["--rate", &rate.to_string()]));
        let whole = wait_until_whole(&place, &endpoints, &victim.name, killed);
        (during.join(), whole)
    });
    let during = during.map_err(|_| "the load broke down".to_string())??.1;
    let whole = whole?.saturating_sub(GRACE);
    let verdict = |met: bool| if met { "met" } else { "NOT MET" };
    println!(
        "whole {:.1} s after the grace period, at most {}: {}",
        whole.as_secs_f64(),
        WHOLE.as_secs(),
        verdict(whole <= WHOLE)
    );
    println!(
        "p99 {before:.0} µs before, {during:.0} meanwhile: {:.2}x, at most {SLOWER}: {}",
        during / before,
        verdict(during <= SLOWER * before)
    );
    Ok(())
}

/// Puts to the nodes that stay.
struct Load<'a> {
    options: &'a Options,
    endpoints: &'a str,
}

impl Load<'_> {
    /// How many a second, and the 99th percentile of their times in microseconds.
    fn put(&self, more: &[&str]) -> Result<(f64, f64), String> {
        let own = ["put", "--json", "--keyspace", "data", "--endpoints", self.endpoints];
        let words = own.iter().chain(more).map(ToString::to_string);
        let line = bench(words.chain(self.options.load(more)).collect())?;
        let said: Value = serde_json::from_str(&line).map_err(|why| why.to_string())?;
        let number = |path: &str| said.pointer(path).and_then(Value::as_f64).unwrap_or(f64::NAN);
        let errors = number("/errors");
        if errors > 0.0 {
            println!("  {errors} puts were not answered");
        }
        Ok((number("/per_second"), number("/latency_us/p99")))
    }
}

/// How long it takes from `since` on until no shard is at the victim or on its way.
fn wait_until_whole(
    place: &Place,
    endpoints: &str,
    victim: &str,
    since: Instant,
) -> Result<Duration, String> {
    let words = ["shard", "ls", "-w", "json", "--endpoints", endpoints];
    while since.elapsed() < LIMIT {
        thread::sleep(Duration::from_millis(250));
        let table = told(&place.trimaran, &words)?;
        if is_whole(&table, victim)? {
            return Ok(since.elapsed());
        }
    }
    Err(format!("replicas are not whole after {} s", LIMIT.as_secs()))
}

fn is_whole(table: &str, victim: &str) -> Result<bool, String> {
    let rows: Vec<Value> = serde_json::from_str(table).map_err(|why| why.to_string())?;
    let nodes = |row: &Value| row["nodes"].as_str().unwrap_or("(moving)").to_string();
    let fit = |nodes: String| !nodes.split(' ').any(|word| word == victim || word == "(moving)");
    Ok(!rows.is_empty() && rows.iter().map(nodes).all(fit))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_is_read_from_its_line() {
        let wanted = Node { name: "n4".into(), pid: 42, endpoint: "127.0.0.1:5".into() };
        assert_eq!(node("n4  running  42  127.0.0.1:5  127.0.0.1:6  leads"), Some(wanted));
        assert_eq!(node("NAME STATE PID CLIENT PEER"), None);
    }

    #[test]
    fn shards_are_whole_when_nobody_misses_the_victim() {
        let whole = |nodes: &str| is_whole(&format!("[{{\"nodes\":\"{nodes}\"}}]"), "n4");
        assert_eq!(whole("n1 n2 n3"), Ok(true));
        assert_eq!((whole("n1 n2 n4"), whole("n1 n2 n3 (moving)")), (Ok(false), Ok(false)));
        assert_eq!(is_whole("[]", "n4"), Ok(false));
    }
}
