//! How fast is Trimaran, beside the fastest that others use, and what does it cost?

mod bars;
mod call;
mod cluster;
mod cores;
mod cost;
#[path = "../../xtask/src/etcd.rs"]
mod etcd;
mod events;
mod failover;
mod failure;
mod figures;
mod links;
mod load;
mod options;
#[path = "../../crates/cli/src/outage.rs"]
mod outage;
mod peers;
mod replace;
mod restart;
mod rings;
#[path = "../../xtask/src/shell.rs"]
mod shell;
mod speak;
mod spread;
mod watch;

use std::path::PathBuf;
use std::process::ExitCode;

const HELP: &str = "\
Benchmarks of Trimaran and other systems. Run them on an otherwise idle machine.

Usage: cargo run --release --manifest-path bench/Cargo.toml -- <COMMAND>

  peers [--pairs N] [--seconds N] ...
                       three Trimaran nodes and three etcd nodes, alternately under the same load
  failover [--times N] [--steady SECONDS]
                       write outage after kill -9 and SIGSTOP of the leader, for Trimaran and
                       etcd; whether full load causes a leader change
  links [SCENE,...] [--of raft,etcd]
                       effect of high latency, low bandwidth, and slow and hung disks on clients,
                       for Trimaran and etcd; needs root
  watch [--watchers N] [--rate N] [--seconds N] ...
                       many watchers with open-loop puts, for Trimaran and etcd: put latency,
                       memory and watcher lag
  events [keys|prefixes|history] [--pairs N] [--seconds N]
                       time from a put to its event with 100,000 watched keys and with 10,000
                       watched prefixes, and watches that start in the past, for Trimaran and etcd
  restart [--keys N] [--seconds N] ...
                       a million keys in Trimaran and etcd: memory, puts during checkpoints, time
                       to the first read after a restart
  cost [lane]          system calls, context switches, syncs and bytes per put, compared with etcd;
                       instructions and allocations of three nodes in one thread
  protocols [--rounds N] [--times N] ...
                       Raft, Multi-Paxos and Zab: CPU per put, and write outage when the leader
                       dies or hangs
  replace [--keys N] [--seconds N]
                       permanent loss of a node with a gibibyte: time to restore its replicas, and
                       the effect on client latency
  shards [--shards N] [--rounds N] ...
                       cost of a put in a keyspace with 200 shards and in one with a single shard
  cores [--pairs N]    our protocols and the crates raft, openraft and omnipaxos in one thread: time,
                       allocations and instructions per entry
  rings [NODES]        our hash ring and placement plan, compared with other crates
  load <ARGS>          the load generator alone, for any server with etcd's API; see `load --help`
";

/// What a word comes to: an error is in words.
type Outcome = Result<(), String>;

/// Where programs are built, and what is measured is kept.
fn target() -> PathBuf {
    shell::root().join("target")
}

fn main() -> ExitCode {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let words: Vec<&str> = args.iter().map(String::as_str).collect();
    match run(&words) {
        Ok(()) => ExitCode::SUCCESS,
        Err(why) => {
            eprintln!("{why}");
            ExitCode::FAILURE
        }
    }
}

fn run(words: &[&str]) -> Outcome {
    match words {
        ["load", words @ ..] => load::run(words).map_err(|why| why.to_string()),
        ["peers", words @ ..] => peers::run(words),
        ["failover", words @ ..] => failover::run(words),
        ["links", words @ ..] => links::run(words),
        ["watch", words @ ..] => watch::run(words),
        ["events", words @ ..] => events::run(words),
        ["restart", words @ ..] => restart::run(words),
        ["cost", words @ ..] => cost::run(words),
        ["protocols", words @ ..] => speak::run(words),
        ["replace", words @ ..] => replace::run(words),
        ["shards", words @ ..] => spread::run(words),
        ["cores", words @ ..] => cores::run(words),
        ["rings", words @ ..] => rings::run(words),
        _ => Err(HELP.into()),
    }
}
