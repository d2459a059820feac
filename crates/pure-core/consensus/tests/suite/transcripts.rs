//! Transcript tests, which run a script of commands and compare the cluster's output with the
//! recorded output.
//!
//! The scripts in `tests/transcripts/shared` run under every protocol, with separate output for
//! each. Those in `tests/transcripts/<protocol>` run under that protocol only. Set
//! `UPDATE_TRANSCRIPTS=1` to regenerate the output, and then review the diff.

use crate::world::{Flight, Output, World, content};
use base::{Lsn, NodeId};
use consensus::contract::{Input, Retention};
use consensus::protocol::ProtocolKind;
use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

#[test]
fn cluster_output_matches_the_recorded_transcripts() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../tests/transcripts");
    let mut actual = 0;
    for kind in ProtocolKind::ALL {
        for file in files(&root.join("shared")) {
            check(*kind, &file, &format!("> {}", kind.name()));
            actual += 1;
        }
        for file in files(&root.join(kind.name())) {
            check(*kind, &file, ">");
            actual += 1;
        }
    }
    assert!(actual >= 14, "only {actual} transcripts were found");
}

fn files(folder: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(folder).expect("failed to open the transcript directory");
    let paths = entries.map(|entry| entry.expect("failed to list the transcript directory").path());
    let mut paths: Vec<PathBuf> =
        paths.filter(|path| path.extension().is_some_and(|ext| ext == "txt")).collect();
    paths.sort();
    paths
}

/// Runs a transcript and compares its output.
///
/// Each line is a `# comment`, a command, or indented output from the preceding command. A shared
/// transcript has one `> name` block of output per protocol, and only the block for `kind` is
/// compared or updated.
fn check(kind: ProtocolKind, file: &Path, block: &str) {
    let text = fs::read_to_string(file).expect("failed to read the transcript");
    let mut world = None;
    let mut actual = String::new();
    let mut lines = text.lines().peekable();
    while let Some(line) = lines.next() {
        let _ = writeln!(actual, "{line}");
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        let printed = command(&mut world, kind, line);
        let mut blocks = blocks(&mut lines);
        match blocks.iter_mut().find(|(name, _)| name == block) {
            Some((_, mine)) => *mine = printed,
            None => blocks.push((block.to_owned(), printed)),
        }
        for (name, printed) in blocks.iter().filter(|(_, printed)| !printed.is_empty()) {
            let _ = writeln!(actual, "{name}");
            printed.iter().for_each(|line| actual.push_str(&format!("{line}\n")));
        }
    }
    if std::env::var_os("UPDATE_TRANSCRIPTS").is_some() {
        return fs::write(file, &actual).expect("failed to write the transcript");
    }
    for (number, (printed, written)) in (1..).zip(actual.lines().zip(text.lines())) {
        assert_eq!(printed, written, "{}:{number} as {}", file.display(), kind.name());
    }
    assert_eq!(
        actual.len(),
        text.len(),
        "{} has missing or extra output at the end",
        file.display()
    );
}

/// Consumes the output blocks that follow a command, and returns them by protocol.
fn blocks(lines: &mut std::iter::Peekable<std::str::Lines>) -> Vec<(String, Vec<String>)> {
    let mut blocks = Vec::new();
    while let Some(name) = lines.next_if(|line| line.starts_with('>')) {
        let mut printed = Vec::new();
        while let Some(line) = lines.next_if(|line| line.starts_with("  ")) {
            printed.push(line.to_owned());
        }
        blocks.push((name.to_owned(), printed));
    }
    blocks
}

fn command(world: &mut Option<World>, kind: ProtocolKind, line: &str) -> Vec<String> {
    let words: Vec<&str> = line.split_whitespace().collect();
    if let ["cluster", count] = words[..] {
        *world = Some(World::new(kind, number(count), 1));
        return Vec::new();
    }
    if let ["cluster", count, "tail", entries] = words[..] {
        let entries = number(entries) as usize;
        let mut made = World::new(kind, number(count), 1);
        made.retain(Retention { entries, ..Retention::default() });
        *world = Some(made);
        return Vec::new();
    }
    let world = world.as_mut().expect("a transcript must begin with `cluster N`");
    if arrange(world, &words) {
        return Vec::new();
    }
    match words[..] {
        ["regain", id] => turn(world, id, Input::RegainVote),
        ["campaign", id] => turn(world, id, Input::Campaign),
        ["timeout", id] => turn(world, id, Input::Timeout),
        ["transfer", id] => turn(world, id, Input::Transfer { to: None }),
        ["transfer", id, "->", to] => {
            turn(world, id, Input::Transfer { to: Some(NodeId(node(to))) })
        }
        ["beat", id] => turn(world, id, Input::Tick),
        ["link", id, peer, up] => {
            let peer = NodeId(node(peer));
            turn(world, id, Input::Link { peer, up: up == "up" })
        }
        ["read", id] => {
            let request = world.submit();
            turn(world, id, Input::Read { id: request })
        }
        ["checkpoint", id] => {
            let seen = world.checkpoint(node(id));
            describe(world, node(id), &seen)
        }
        ["install", from, "->", to] => {
            let checkpoint = world.node(node(from)).checkpoint.clone();
            let seen = world.install(node(to), checkpoint);
            describe(world, node(to), &seen)
        }
        ["propose", id, ref bodies @ ..] => propose(world, node(id), bodies),
        ["durable", id] => durable(world, node(id), u64::MAX),
        ["durable", id, upto] => durable(world, node(id), number(upto.trim_start_matches('s'))),
        ["deliver"] => deliver(world, &|_| true),
        ["deliver", from, "->", to] => deliver(world, &|f| on_way(f, from, to)),
        ["settle"] => settle(world, &[]),
        ["settle", "without", ref cut @ ..] => settle(world, cut),
        ["drop", from, "->", to] => drop_messages(world, &|f| on_way(f, from, to)),
        ["drop"] => drop_messages(world, &|_| true),
        ["log"] => log(world),
        ["commit"] => commit(world),
        _ => panic!("unknown command: {line}"),
    }
}

/// Runs a setup command, which produces no output. Returns false if `words` is not a setup command.
fn arrange(world: &mut World, words: &[&str]) -> bool {
    match *words {
        ["disk", id, how] => world.slow_disk(node(id), how == "slow"),
        // Elect a leader and let every node learn about it.
        ["lead", id] => world.elect(node(id)),
        // Advance the clock without firing any timers. Use `timeout` to fire them.
        ["pass", millis] => world.now += Duration::from_millis(number(millis)),
        // Store a checkpoint on disk without restoring it, as if the node crashed in between.
        ["flip", from, "->", to] => {
            let checkpoint = world.node(node(from)).checkpoint.clone();
            assert!(world.flip(node(to), checkpoint), "the checkpoint should be accepted");
        }
        // Wipe the node's disk, and restart it as non-voting.
        ["lose", id] => {
            world.lose_disk(node(id));
            world.node(node(id)).setup.non_voting = true;
            world.restart(node(id));
        }
        ["crash", id] => world.crash(node(id), 0),
        ["restart", id] => world.restart(node(id)),
        // Replace the other nodes' connections to this node.
        ["reconnect", id] => world.reconnect(node(id)),
        _ => return false,
    }
    true
}

fn number(word: &str) -> u64 {
    word.parse().unwrap_or_else(|_| panic!("{word} is not a number"))
}

fn node(word: &str) -> u64 {
    number(word.trim_start_matches('n'))
}

/// Formats a node's output. Message releases are only shown for a slow disk, because a fast disk
/// releases messages immediately.
fn describe(world: &mut World, id: u64, outputs: &[Output]) -> Vec<String> {
    let slow = world.node(id).slow_disk;
    let outputs = outputs.iter().filter(|output| slow || !matches!(output, Output::Leaves(..)));
    outputs.map(|output| content::output(NodeId(id), output)).collect()
}

fn turn(world: &mut World, id: &str, input: Input) -> Vec<String> {
    let id = node(id);
    let seen = world.turn(id, input);
    describe(world, id, &seen)
}

/// Proposes all of `bodies` in a single turn.
fn propose(world: &mut World, id: u64, bodies: &[&str]) -> Vec<String> {
    let mut seen = Vec::new();
    for body in bodies {
        let request = world.submit();
        let kind = consensus::entry::EntryKind::Command;
        let body = body.as_bytes().to_vec().into();
        world.step(id, Input::Propose { id: request, kind, body }, &mut seen);
    }
    world.end_turn(id, &mut seen);
    describe(world, id, &seen)
}

fn durable(world: &mut World, id: u64, upto: u64) -> Vec<String> {
    let upto = world.node(id).lsn.min(Lsn(upto));
    let seen = world.durable(id, upto);
    describe(world, id, &seen)
}

fn on_way(flight: &Flight, from: &str, to: &str) -> bool {
    let fits = |id: NodeId, word: &str| word == "*" || id.0 == node(word);
    fits(flight.from, from) && fits(flight.to, to)
}

/// Delivers the selected messages that are currently in flight, but not the messages sent in
/// response.
fn deliver(world: &mut World, which: &dyn Fn(&Flight) -> bool) -> Vec<String> {
    let (go, stay) = std::mem::take(&mut world.net).into_iter().partition(which);
    world.net = stay;
    let go: Vec<Flight> = go;
    go.into_iter().flat_map(|flight| arrive(world, flight)).collect()
}

fn arrive(world: &mut World, flight: Flight) -> Vec<String> {
    let to = flight.to;
    let mut printed = vec![format!("  {}", content::flight(&flight))];
    let seen = world.deliver(flight);
    printed.extend(describe(world, to.0, &seen).into_iter().map(|line| format!("  {line}")));
    printed
}

fn settle(world: &mut World, cut: &[&str]) -> Vec<String> {
    let mut printed = Vec::new();
    let gone = |id: NodeId| cut.iter().any(|word| node(word) == id.0);
    while !world.net.is_empty() {
        let flight = world.net.remove(0);
        if !gone(flight.from) && !gone(flight.to) {
            printed.extend(arrive(world, flight));
        }
    }
    printed
}

fn drop_messages(world: &mut World, which: &dyn Fn(&Flight) -> bool) -> Vec<String> {
    let (gone, stay): (Vec<Flight>, Vec<Flight>) =
        std::mem::take(&mut world.net).into_iter().partition(|flight| which(flight));
    world.net = stay;
    gone.iter().map(|flight| format!("  lost: {}", content::flight(flight))).collect()
}

fn log(world: &mut World) -> Vec<String> {
    let line = |node: &crate::world::Node| {
        let entries: Vec<String> = node.log().iter().map(ToString::to_string).collect();
        format!("  {} has {}", node.id, entries.join(", "))
    };
    world.nodes.values().map(line).collect()
}

fn commit(world: &mut World) -> Vec<String> {
    world.nodes.values().map(|node| format!("  {} committed {}", node.id, node.commit)).collect()
}
