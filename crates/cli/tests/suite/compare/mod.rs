//! Runs the documented etcdctl examples with etcdctl and with our client, against etcd and against
//! our server.
//!
//! The output of etcdctl with etcd is the reference. The other three combinations must produce the
//! same output and exit codes. Each combination starts with fresh servers, so that even the
//! revisions match. `known.rs` lists the known differences, and
//! docs/reference/etcd-compatibility.md explains them.
//!
//! `TRIMARAN_ETCD` is the path of etcd, and etcdctl must be in the same directory.
//! `cargo xtask interop etcd` uses 3.7, and our client must match that etcdctl in every example.
//! `cargo xtask test` uses 3.5, which is faster to install. In that case, the examples marked
//! `[new]` only compare the servers.

mod known;
mod mask;
mod peer;
mod play;

mod script;

use crate::scenes;
use client::Level;
use known::{Pair, is_known};
use peer::{Programs, Server};
use play::{ExampleOutput, play};
use script::Example;

const ONE: &str = include_str!("one.txt");
const FORMATS: &str = include_str!("formats.txt");
const THREE: &str = include_str!("three.txt");
const USERS: &str = include_str!("users.txt");
/// The documented differences.
const PAGE: &str = include_str!("../../../../../docs/reference/etcd-compatibility.md");

#[test]
#[ignore = "needs etcd"]
fn single_node_output_matches_etcd() {
    compare("one", 1, ONE);
}

#[test]
#[ignore = "needs etcd"]
fn every_format_and_flag_matches_etcd() {
    let (with_both, _) = FORMATS.split_once("\n# members").expect("a section about members");
    let script = if Programs::find().is_current { FORMATS } else { with_both };
    compare("formats", 1, &script.replace("\n$ ", "\n$ [new] "));
}

#[test]
#[ignore = "needs etcd"]
fn user_and_role_commands_match_etcd() {
    compare("users", 1, USERS);
}

#[test]
#[ignore = "needs etcd"]
fn three_node_output_matches_etcd() {
    compare("three", 3, THREE);
}

#[test]
#[ignore = "needs etcd"]
fn the_client_library_works_with_etcd() {
    let programs = Programs::find();
    let server = Server::start(&programs, Pair::THEIRS, "library", 3);
    scenes::examples(&server.endpoints());
    scenes::calls(&server.endpoints());
    scenes::block_on(async {
        let client = scenes::connect(&server.endpoints());
        for (requested, served) in
            [(Level::Session, Level::Linearizable), (Level::Eventual, Level::Eventual)]
        {
            assert_eq!(client.get("k").consistency(requested).await?.served.level, served);
        }
        assert_eq!(client.session_token(), None);
        Ok(())
    });
}

#[test]
fn every_known_difference_from_etcd_is_documented() {
    for example in known::KNOWN {
        assert!(
            PAGE.contains(&format!("`{example}`")),
            "docs/reference/etcd-compatibility.md is missing `{example}`"
        );
    }
    let examples: Vec<Example> =
        [ONE, FORMATS, THREE, USERS].into_iter().flat_map(script::parse).collect();
    let table = PAGE.split("| example |").nth(1).expect("a table").lines().skip(2);
    for row in table.take_while(|row| !row.is_empty()) {
        for line in row.split(" | ").next().expect("a cell").split('`').skip(1).step_by(2) {
            assert!(
                known::KNOWN.contains(&line),
                "`{line}` is documented, but not known to differ"
            );
            assert!(examples.iter().any(|it| it.line == line), "`{line}` is not in any script");
        }
    }
}

fn compare(name: &str, nodes: usize, text: &str) {
    let programs = Programs::find();
    let examples = script::parse(text);
    let programs = &programs;
    let examples = &examples;
    let output = |pair: Pair| {
        let server = Server::start(programs, pair, name, nodes);
        play(programs, pair, &server, examples)
    };
    let is_compared = |pair: Pair, example: &Example| {
        programs.is_current || !pair.our_client || !example.marked("new")
    };
    // Run all four combinations in parallel, since they share no state.
    let (measure, others) = std::thread::scope(|scope| {
        let pairs = Pair::OTHERS.into_iter();
        let pairs = pairs.filter(|pair| examples.iter().any(|it| is_compared(*pair, it)));
        let others: Vec<_> = pairs.map(|pair| (pair, scope.spawn(move || output(pair)))).collect();
        let measure = output(Pair::THEIRS);
        let others =
            others.into_iter().map(|(pair, heard)| (pair, heard.join().expect("join thread")));
        (measure, others.collect::<Vec<_>>())
    });
    for (example, right) in examples.iter().zip(&measure) {
        assert!(
            !right.was_unresponsive(),
            "etcd printed fewer lines than expected: {}",
            example.line
        );
    }
    let mut faults = Vec::new();
    for (pair, heard) in others {
        let all = examples.iter().zip(&measure).zip(&heard);
        let all = all.filter(|((example, _), _)| is_compared(pair, example));
        faults
            .extend(all.filter_map(|((example, right), heard)| fault(pair, example, right, heard)));
    }
    assert!(faults.is_empty(), "{} differences:\n{}", faults.len(), faults.join("\n"));
}

/// Returns an error message if the output has an unexpected difference, or if a known difference
/// has disappeared.
fn fault(
    pair: Pair,
    example: &Example,
    right: &ExampleOutput,
    heard: &ExampleOutput,
) -> Option<String> {
    let line = &example.line;
    match (right == heard, is_known(pair, line)) {
        (true, false) | (false, true) => None,
        (true, true) => Some(format!("{pair:?}: `{line}` differs no more: strike it out")),
        (false, false) => Some(format!("{pair:?}: `{line}`\n  etcd: {right:?}\n  here: {heard:?}")),
    }
}
