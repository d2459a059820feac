//! Tests the `sim` command: its determinism and its output formats.

use crate::harness::{directory, run, text};
use std::fs;

#[test]
#[ignore = "long"]
fn same_seed_produces_the_same_output() {
    let once = run(&["sim", "run", "--seed", "3", "--details"]);
    assert!(once.out.starts_with("seed 3 of trimaran "), "{once:?}");
    assert!(once.out.contains("elections") && once.out.contains("never reached"), "{once:?}");
    assert!(once.err.contains("operations and") && once.err.contains("steps per CPU second"));
    assert_eq!(once.out, run(&["sim", "run", "--seed", "3", "--details"]).out);
}

#[test]
fn the_summary_of_a_seed_fits_on_one_screen() {
    let summary = run(&["sim", "run", "--seed", "5", "--time", "300ms"]).ok();
    assert!(summary.contains("What happened") && summary.contains("What was checked"), "{summary}");
    assert!(summary.lines().count() <= 24, "{summary}");
    assert!(summary.lines().all(|line| line.len() <= 80), "{summary}");
}

/// Regression test: this theme's script did not count requests, so the summary omitted that row.
#[test]
#[ignore = "long"]
fn the_summary_of_the_space_theme_counts_requests() {
    let output = run(&["sim", "run", "--seed", "1", "--theme", "space"]);
    assert!(output.out.contains("requests  completed"), "{output:?}");
}

#[test]
fn sim_run_requires_a_seed() {
    let output = run(&["sim", "run"]);
    assert_eq!(output.code, Some(1));
    assert!(output.err.contains("--seed"), "{output:?}");
}

#[test]
fn a_seed_of_another_version_is_rejected() {
    let output = run(&["sim", "run", "--seed", "0.0.1-7"]);
    assert_eq!(output.code, Some(1));
    assert!(output.err.contains("seed 0.0.1-7 is from trimaran 0.0.1, but this is "), "{output:?}");
}

#[test]
#[ignore = "long"]
fn run_with_a_theme_and_a_lying_disk_is_reproducible() {
    let words = ["sim", "run", "--seed", "3", "--theme", "elections", "--lying-disk", "--details"];
    let once = run(&words);
    assert!(once.out.contains("  theme     elections: 3 nodes"), "{once:?}");
    assert!(once.out.contains("syncs are acknowledged too early"), "{once:?}");
    assert_eq!(once.out, run(&words).out);
    let output = run(&["sim", "run", "--seed", "3", "--theme", "weather"]);
    for theme in ["mixed", "elections", "checkpoints", "leases"] {
        assert!(output.err.contains(theme), "{output:?}");
    }
}

#[test]
#[ignore = "long"]
fn seed_range_summary_is_independent_of_the_job_count() {
    let sum = |jobs: &str| {
        let words = ["sim", "run", "--seeds", "40..46", "--jobs", jobs, "--time", "500ms"];
        run(&words).ok()
    };
    let one = sum("1");
    assert!(one.starts_with("6 seeds starting at 40") && one.contains("0 failed"), "{one}");
    assert_eq!(one, sum("3"));
    assert_eq!(run(&["sim", "run", "--seeds", "9..3"]).code, Some(128));
}

#[test]
fn sim_run_prints_its_result_as_json() {
    let output =
        run(&["sim", "run", "--seed", "5", "--time", "300ms", "--nodes", "5", "-w=json"]).ok();
    let run: serde_json::Value = serde_json::from_str(&output).expect("JSON");
    assert_eq!((&run["seed"], &run["passed"]), (&5.into(), &true.into()), "{run}");
    for field in ["operations", "steps_per_cpu_second"] {
        assert!(run[field].is_number(), "{field} in {run}");
    }
    assert!(run["version"].is_string(), "{run}");
}

#[test]
fn built_in_scenarios_are_listed_and_replayed() {
    let named = run(&["sim", "list"]).ok();
    assert!(named.contains("minority-leader    The leader is isolated"), "{named}");
    let output = run(&["sim", "replay", "4", "minority-leader"]).ok();
    for told in [
        "RequestVote",
        "becomes leader in term 1",
        "is isolated from all other nodes",
        "becomes leader in term 2",
    ] {
        assert!(output.contains(told), "{told} in {output}");
    }
    assert!(output.trim_end().ends_with("no violations found"), "{output}");
    assert_eq!(output, run(&["sim", "replay", "4", "minority-leader"]).ok());
}

#[test]
fn scenario_syntax_error_names_the_line_and_word() {
    let folder = directory("scenario");
    fs::create_dir_all(&folder).expect("a folder");
    let file = folder.join("mine.txt");
    fs::write(&file, "# Mine.\nnodes 3\nat 1s cut n9\n").expect("a file");
    let output = run(&["sim", "run", text(&file)]);
    assert_eq!(output.code, Some(3));
    assert!(
        output.err.contains("mine.txt, line 3, word 4: unknown node \"n9\"; expected n1 to n3"),
        "{output:?}"
    );
    let output = run(&["sim", "run", "no-such"]);
    assert!(
        output.err.contains("is neither a file nor a scenario; the scenarios are "),
        "{output:?}"
    );
    fs::remove_dir_all(&folder).expect("remove directory");
}

#[test]
fn html_and_svg_are_written_and_a_bad_path_fails_before_the_run() {
    let folder = directory("picture");
    fs::create_dir_all(&folder).expect("a folder");
    let page = folder.join("a.html");
    let still = folder.join("a.svg");
    let output = run(&[
        "sim",
        "run",
        "quiet",
        "--time",
        "500ms",
        "--html",
        text(&page),
        "--svg",
        text(&still),
    ]);
    assert_eq!(output.code, Some(0), "{output:?}");
    let drawn = fs::read_to_string(&page).expect("a page");
    assert!(drawn.contains("Trimaran playground") && drawn.ends_with("</html>\n"));
    assert!(fs::read_to_string(&still).expect("read image").starts_with("<svg "));
    let nowhere = folder.join("no/such/folder.html");
    let output = run(&["sim", "run", "--seed", "7", "--html", text(&nowhere)]);
    assert_eq!((output.code, output.out.as_str()), (Some(6), ""), "{output:?}");
    fs::remove_dir_all(&folder).expect("remove directory");
}

#[test]
fn three_protocols_are_compared_side_by_side() {
    let folder = directory("abreast");
    fs::create_dir_all(&folder).expect("a folder");
    let page = folder.join("three.html");
    let still = folder.join("three.svg");
    let words = ["sim", "run", "minority-leader", "--seed", "4", "--protocol", "raft,paxos,zab"];
    let output = run(&[&words[..], &["--html", text(&page), "--svg", text(&still)]].concat()).ok();
    for told in ["Raft   Multi-Paxos           Zab\n", "  messages between nodes  ", "Zab: passed"]
    {
        assert!(output.contains(told), "{told} in {output}");
    }
    let trips = output.lines().find(|line| line.contains("round trips per write")).expect("a row");
    assert_eq!(trips.split_whitespace().rev().take(3).collect::<Vec<_>>(), ["1"; 3], "{output}");

    let drawn = fs::read_to_string(&page).expect("a page");
    let messages = ["RequestVote reply", "promise: ", "accepted: ", "NEWEPOCH", "ACKEPOCH: "];
    for told in messages.iter().chain(&[
        "becomes the leader of term 1",
        "becomes the leader of ballot ",
        "becomes the leader of epoch 1",
    ]) {
        assert!(drawn.contains(told), "{told}");
    }
    let drawn = fs::read_to_string(&still).expect("read image");
    for told in ["leader of term 1", "leader of ballot ", "leader of epoch 1"] {
        assert!(drawn.contains(told), "{told}");
    }
    fs::remove_dir_all(&folder).expect("remove directory");
}

#[test]
fn json_for_several_protocols_lists_each_with_its_statistics() {
    let words = ["sim", "run", "quiet", "--time", "500ms", "--protocol", "zab,raft", "-w=json"];
    let json = run(&words).ok();
    let run: serde_json::Value = serde_json::from_str(&json).expect("JSON");
    let all = run["protocols"].as_array().expect("a list");
    let names: Vec<&str> = all.iter().filter_map(|one| one["protocol"].as_str()).collect();
    assert_eq!(names, ["zab", "raft"], "protocols should be in the order given");
    assert!(all.iter().all(|one| one["figures"]["writes"].is_number()), "{run}");
}

#[test]
fn invalid_protocol_list_or_option_is_rejected_before_the_run() {
    let nowhere = "no/such/folder/three.html";
    for (protocols, more, why) in [
        (
            "raft,pigeons",
            &["--seed", "1"][..],
            "unknown protocol \"pigeons\"; expected one of raft, paxos, zab",
        ),
        ("raft,zab,raft", &["--seed", "1"], "raft is listed twice"),
        ("raft,zab", &["--seeds", "1..3"], "comparing protocols requires"),
        ("raft,zab", &["--seed", "1", "--story"], "comparing protocols requires"),
        ("raft,zab", &["--seed", "1", "--html", nowhere], "cannot write no/such/folder/three.html"),
        ("raft", &["--seed", "1", "--window", "2s..1s"], "FROM must be before TO"),
    ] {
        let output = run(&[&["sim", "run", "--protocol", protocols], more].concat());
        assert!(output.code != Some(0) && output.out.is_empty(), "{output:?}");
        assert!(output.err.contains(why), "{why} in {output:?}");
    }
}

#[test]
#[ignore = "long"]
fn sim_shrink_minimizes_a_failing_seed() {
    let lying = |seed: &str| {
        let output = run(&["sim", "run", "--seed", seed, "--lying-disk"]);
        (output.code == Some(1)).then(|| seed.to_owned())
    };
    let seed = (0..36).find_map(|seed: u32| lying(&seed.to_string())).expect("some seed fails");
    let output = run(&["sim", "shrink", &seed, "--lying-disk", "--runs", "40"]).ok();
    assert!(
        output.contains(" steps to ") && output.contains("After the faults end, the checkers"),
        "{output}"
    );
    let output = run(&["sim", "shrink", &seed, "--time", "100ms"]);
    assert!(output.err.contains("this seed passes"), "{output:?}");
}
