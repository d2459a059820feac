//! Checks that each lesson's run still shows what its text says, and that bad requests are rejected.
//!
//! A change to a protocol or to the simulator can change these runs. If a test fails for that
//! reason, watch the lesson, and adjust its commands, its seed or its text.

#![allow(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    reason = "in a test a panic is the message"
)]

use serde_json::{Value, json};
use std::path::Path;
use std::sync::{Mutex, PoisonError};

fn ask(request: &Value) -> Value {
    // The enabled mutant is a global setting.
    static ENGINE: Mutex<()> = Mutex::new(());
    let _guard = ENGINE.lock().unwrap_or_else(PoisonError::into_inner);
    serde_json::from_str(&playground::respond(request.to_string().as_bytes())).unwrap()
}

fn request(lesson: &Value, protocol: &Value, bug: &Value) -> Value {
    json!({
        "kind": "run",
        "protocol": protocol,
        "bug": bug,
        "seed": lesson["seed"].as_u64().unwrap_or(1),
        "nodes": 3,
        "commands": lesson["commands"].as_array().cloned().unwrap_or_default(),
        "checkpointBytes": lesson["checkpointBytes"],
    })
}

/// Returns the runs that the page shows for a lesson.
fn runs(lesson: &Value) -> Vec<Value> {
    let protocols = lesson["protocols"].as_array().cloned().unwrap_or(vec![json!("raft")]);
    let mut runs =
        Vec::from_iter(protocols.iter().map(|it| ask(&request(lesson, it, &lesson["bug"]))));
    if !lesson["bug"].is_null() {
        runs.push(ask(&request(lesson, &protocols[0], &Value::Null)));
    }
    runs
}

/// Returns the time of the first caption after `after` that contains `text`, in milliseconds.
fn find(run: &Value, text: &Value, after: u64) -> Option<u64> {
    let captions = run["captions"].as_array().unwrap_or_else(|| panic!("{run}"));
    let matching =
        captions.iter().filter(|it| it["text"].as_str().unwrap().contains(text.as_str().unwrap()));
    matching.map(|it| it["at"].as_u64().unwrap().div_ceil(1_000)).find(|at| *at > after)
}

#[test]
fn every_step_happens_in_order_and_only_bugs_fail_a_checker() {
    for lesson in playground::lessons().iter().filter(|it| it["lab"].is_null()) {
        let (id, runs) = (&lesson["id"], runs(lesson));
        let mut previous = 0;
        for step in lesson["steps"].as_array().unwrap() {
            let find = |(text, run)| {
                find(run, text, previous).unwrap_or_else(|| panic!("{id}: no {text}"))
            };
            let end = match &step["until"] {
                Value::Number(ms) => ms.as_u64().unwrap(),
                Value::Array(texts) => texts.iter().zip(&runs).map(find).max().unwrap(),
                text => find((text, &runs[0])),
            };
            assert!(end > previous, "{id}: {step}");
            previous = end;
        }
        assert_eq!(runs[0]["violation"]["checker"], lesson["checker"], "{id}");
        assert!(runs[1..].iter().all(|it| it["violation"].is_null()), "{id}");
        if !lesson["bug"].is_null() {
            let shows_harm = [0, 1].map(|run| find(&runs[run], &lesson["harm"], 0).is_some());
            assert_eq!(shows_harm, [true, false], "{id}");
        }
    }
}

#[test]
fn actions_without_an_effect_are_explained() {
    for (commands, text) in [
        (json!(["600ms lose n3"]), "n3 cannot be wiped now"),
        (json!(["1s kill n2", "2s lose n3"]), "n3 cannot be wiped now"),
        (json!(["1s lock n1 bob", "1010ms stall n1 bob"]), "bob cannot stall"),
    ] {
        let run = ask(&request(&json!({ "commands": commands }), &json!("raft"), &Value::Null));
        assert!(find(&run, &json!(text), 0).is_some(), "{commands}");
    }
}

#[test]
fn the_labs_show_what_their_text_says() {
    let keys = |nodes| ask(&json!({ "kind": "ring", "nodes": nodes, "points": 1 }))["keys"].clone();
    let (before, after) = (keys(json!([0, 1, 2])), keys(json!([0, 1, 2, 3])));
    let moved = |scheme| {
        let pairs = before.as_array().unwrap().iter().zip(after.as_array().unwrap());
        Vec::from_iter(
            pairs
                .filter(|(old, new)| old[scheme] != new[scheme])
                .map(|(_, new)| new[scheme].clone()),
        )
    };
    assert!((700..800).contains(&moved("modulo").len()));
    assert!(moved("ring").len() < 500 && moved("ring").iter().all(|owner| owner == 3));

    let result = ask(&json!({ "kind": "balance", "servers": [2, 2, 50], "rate": 600 }));
    for policy in result["policies"].as_array().unwrap() {
        let is_blind = policy["policy"] == "random" || policy["policy"] == "round-robin";
        assert_eq!(policy["p99"].as_f64().unwrap() > 2_000.0, is_blind, "{policy}");
    }
}

#[test]
fn invalid_and_oversized_requests_are_rejected() {
    let valid = request(&json!({}), &json!("raft"), &Value::Null);
    for (field, value, message) in [
        ("commands", json!(["1s explode n1"]), "unknown command"),
        ("commands", json!(["1s kill n4"]), "unknown node"),
        ("commands", json!(["1s heal\nchurn 1000 shards"]), "unknown node"),
        ("commands", json!(["61s kill n1"]), "at most 60 s"),
        ("commands", json!(vec!["1s heal"; 101]), "at most 100 commands"),
        ("commands", json!(["x".repeat(20_000)]), "larger than"),
        ("nodes", json!(70), "expected 1 to 7 nodes"),
        ("protocol", json!("gossip"), "unknown protocol"),
        ("bug", json!("TxnUnbounded"), "unknown bug"),
        ("kind", json!("other"), "invalid request"),
    ] {
        let mut request = valid.clone();
        request[field] = value;
        let error = ask(&request)["error"].as_str().unwrap_or_default().to_owned();
        assert!(error.contains(message), "{message}: {error}");
    }
}

#[test]
fn the_tour_links_to_every_lesson() {
    let tour = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../docs/learn");
    let pages = std::fs::read_dir(tour)
        .unwrap()
        .filter_map(|it| std::fs::read_to_string(it.ok()?.path()).ok());
    let text: String = pages.collect();
    let linked =
        Vec::from_iter(text.split("#lesson=").skip(1).filter_map(|it| it.split(')').next()));
    let lessons = playground::lessons();
    for lesson in lessons.iter().filter(|it| it["section"] == "lesson") {
        assert!(linked.iter().any(|id| lesson["id"] == *id), "{}", lesson["id"]);
    }
    for id in linked {
        assert!(lessons.iter().any(|it| it["id"] == id), "{id}");
    }
}
