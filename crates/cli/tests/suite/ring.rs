//! Tests `ring`, which computes and draws placement plans without a cluster.

use crate::harness::{directory, run, text};

#[test]
fn ring_prints_shard_placement_and_the_moves_for_a_join() {
    let output =
        run(&["sim", "ring", "n1", "n2", "n3", "n4", "--join", "n5", "--key", "greeting"]).ok();
    assert!(output.starts_with("12 shards of 3 replicas on 4 nodes\nn5 joins: "), "{output}");
    assert!(output.contains("\"greeting\" is in slot 1857, shard 1: "), "{output}");
    let joined = output.lines().find(|line| line.starts_with("n5  ")).expect("a row for n5");
    assert!(joined.contains("0 → "), "{joined}");
    let shards = output.lines().filter(|line| line.starts_with("  ")).count();
    assert_eq!(shards, 12, "{output}");
}

#[test]
fn ring_reports_zone_imbalance_and_lists_new_replicas_as_json() {
    let output = run(&["sim", "ring", "n1@a", "n2@a", "n3@a", "n4@b", "--replicas", "2"]).ok();
    assert!(output.contains("n4 has 2.0 times its fair share of replicas"), "{output}");
    let output =
        run(&["sim", "ring", "n1", "n2:2", "n3", "n4", "n5", "--shards", "60", "-w=json"]).ok();
    let copies = output.matches("\"instead_of\":null").count();
    assert_eq!(copies, 180, "all replicas of a new keyspace must be created: {output}");
}

#[test]
fn ring_svg_shows_placement_before_and_after_a_change() {
    let dir = directory("ring");
    std::fs::create_dir_all(&dir).expect("a directory");
    let path = dir.join("ring.svg");
    let words = ["sim", "ring", "a@x", "b@y", "c<&>@z", "d", "--leave", "d", "--svg", text(&path)];
    run(&words).ok();
    let drawn = std::fs::read_to_string(&path).expect("a picture");
    assert!(drawn.starts_with("<svg ") && drawn.ends_with("</svg>\n"));
    assert!(drawn.contains(">before</text>") && drawn.contains(">after</text>"));
    assert!(drawn.contains("c&lt;&amp;&gt;") && !drawn.contains("c<"), "names should be escaped");
}

#[test]
fn invalid_ring_arguments_fail_with_an_explanation() {
    for (words, part) in [
        (&["sim", "ring"][..], "required"),
        (&["sim", "ring", "n1", "n2"], "not enough members for 3 replicas"),
        (&["sim", "ring", "n1", "n1", "--replicas", "1"], "\"n1\" is listed twice"),
        (&["sim", "ring", "n1:0"], "n1@east:2"),
        (&["sim", "ring", "n1", "--replicas", "0"], "at least one"),
        (
            &["sim", "ring", "n1", "--replicas", "1", "--shards", "0"],
            "a keyspace must have 1 to 4096",
        ),
        (
            &["sim", "ring", "n1", "--replicas", "1", "--shards", "4097"],
            "a keyspace must have 1 to 4096",
        ),
        (&["sim", "ring", "n1", "n2", "n3", "--leave", "n4"], "no such node"),
        (&["sim", "ring", "n1", "n2", "n3", "--leave", "n3"], "(only 2 available)"),
    ] {
        let output = run(words);
        assert!(output.code != Some(0) && output.err.contains(part), "{words:?}: {output:?}");
    }
}
