//! Runs the network scenarios and prints their measurements for `bench links`.

use super::members::{Implementation, Members};
use super::scenes::{self, FAST, USUAL, link};
use crate::harness::network::{Shape, in_namespaces};
use std::time::Duration;

/// A scenario's name, and the function that runs it and prints its measurements.
type Scene = (&'static str, fn(&str, Implementation));

/// The scenarios. Each one runs on a fresh cluster.
const SCENES: &[Scene] = &[
    ("narrow", |name, make| writes(name, make, link(100, FAST), 300, 30, 0)),
    ("narrow-stall", |name, make| writes(name, make, link(100, FAST), 300, 30, 1)),
    ("thin-stall", |name, make| writes(name, make, link(30, 1_000_000), 40, 40, 2)),
    ("lost-200", |name, make| lost(name, make, 200)),
    ("lost-500", |name, make| lost(name, make, 500)),
    ("lost-1000", |name, make| lost(name, make, 1000)),
    ("lost-1500", |name, make| lost(name, make, 1500)),
    ("jump", jump),
    ("bytes-2", |name, make| bytes(name, make, 2)),
    ("bytes-100", |name, make| bytes(name, make, 100)),
    ("bytes-300", |name, make| bytes(name, make, 300)),
    ("reads-30", |name, make| reads(name, make, 30, 0)),
    ("reads-100", |name, make| reads(name, make, 100, 0)),
    ("reads-300", |name, make| reads(name, make, 300, 0)),
    ("reads-500", |name, make| reads(name, make, 500, 0)),
    ("reads-jitter", |name, make| reads(name, make, 30, 500)),
    ("catch-up", |name, make| catch_up(name, make, 130, 0)),
    ("catch-up-load", |name, make| catch_up(name, make, 30, 10)),
    ("forgotten", forgotten),
    ("cut", cut),
    ("hung-disk", hung_disk),
];

const MAKES: [Implementation; 4] = [
    Implementation::Trimaran("raft"),
    Implementation::Trimaran("paxos"),
    Implementation::Trimaran("zab"),
    Implementation::Etcd,
];

/// Runs the requested scenarios on the requested systems, such as `narrow,reads raft,etcd`. `all`
/// selects every scenario.
pub(crate) fn run(requested: &str) {
    let (scenes, makes) = requested.split_once(' ').unwrap_or((requested, "raft,etcd"));
    let named = |list: &str, name: &str| list.split(',').any(|it| it == name || it == "all");
    for name in scenes.split(',').filter(|name| *name != "all") {
        assert!(SCENES.iter().any(|(it, _)| *it == name), "unknown scene: {name}");
    }
    for name in makes.split(',').filter(|name| *name != "all") {
        assert!(MAKES.iter().any(|it| it.name() == name), "unknown system: {name}");
    }
    for (name, _) in SCENES.iter().filter(|(name, _)| named(scenes, name)) {
        for make in MAKES.iter().filter(|make| named(makes, make.name())) {
            let what = format!("{name} {}", make.name());
            in_namespaces(&what, |what| {
                let (name, make) = what.split_once(' ').expect("two words");
                let scene =
                    SCENES.iter().find(|(it, _)| *it == name).expect("known scene or system");
                let make =
                    MAKES.iter().find(|it| it.name() == make).expect("known scene or system");
                scene.1(name, *make);
            });
        }
    }
}

fn tell(members: &Members, what: &str, figures: impl std::fmt::Display) {
    println!("{:<9} {what:<28} {figures}", members.make.name());
}

fn writes(name: &str, make: Implementation, shape: Shape, rate: u32, seconds: usize, stall: u64) {
    let members = Members::up(make, shape);
    let results = scenes::writes(&members, rate, seconds, Duration::from_secs(stall), USUAL);
    tell(&members, name, results);
}

fn lost(name: &str, make: Implementation, sync_ms: u64) {
    let mut members = Members::up(make, Shape::default());
    let sync = Duration::from_millis(sync_ms);
    let back = scenes::leader_lost_on_slow_disks(&mut members, sync);
    let syncs = back.map(|back| back.as_secs_f64() / sync.as_secs_f64());
    tell(&members, name, format_args!("{}, {syncs:.1?} syncs", after(back)));
}

/// Raises the link latency from zero to 400 ms and lowers it again, under a write load.
fn jump(name: &str, make: Implementation) {
    let members = Members::up(make, Shape::default());
    for round_trip in [400, 1] {
        members.network.shape(members.network.members(), link(round_trip, 0));
        let (results, _) = scenes::bytes_for_a_put(&members);
        tell(&members, &format!("{name}, {round_trip} ms"), results);
    }
}

fn bytes(name: &str, make: Implementation, round_trip: u64) {
    let members = Members::up(make, link(round_trip, 0));
    let (results, bytes) = scenes::bytes_for_a_put(&members);
    tell(&members, name, format_args!("{bytes} bytes a put to a follower; {results}"));
}

fn reads(name: &str, make: Implementation, round_trip: u64, jitter_ms: u64) {
    let jitter = Duration::from_millis(jitter_ms);
    let members = Members::up(make, Shape { jitter, ..link(round_trip, 0) });
    for (clients, each) in [(1, 10), (16, 5)] {
        let results = scenes::reads(&members, clients, each, USUAL);
        let trips = results.took(50).as_secs_f64() * 1e3 / round_trip as f64;
        let what = format!("{name}, {clients} clients");
        tell(&members, &what, format_args!("{trips:.2} round trips; {results}"));
    }
}

fn catch_up(name: &str, make: Implementation, megabytes: usize, rate: u32) {
    let mut members = Members::up(make, Shape::default());
    let done = scenes::catch_up(&mut members, megabytes, rate);
    let share = |bytes: f64| bytes / done.lacked as f64;
    let took = done.took.as_secs_f64();
    let received = done.received as f64;
    let time = share(took * 1e6);
    let bytes = share(received);
    let text =
        format!("{took:.1} s, {time:.2} times the time and {bytes:.2} times the bytes needed");
    tell(&members, name, text);
}

fn forgotten(name: &str, make: Implementation) {
    let members = Members::up(make, Shape::default());
    let (whole, results) = scenes::forgotten(&members, 60);
    tell(&members, name, format_args!("all is well after {:.1} s; {results}", whole.as_secs_f64()));
}

fn cut(name: &str, make: Implementation) {
    let members = Members::up(make, Shape::default());
    let back = scenes::cut(&members, Duration::from_secs(20));
    tell(&members, name, after(back));
}

fn hung_disk(name: &str, make: Implementation) {
    let members = Members::up(make, Shape::default());
    tell(&members, name, scenes::leader_with_a_hung_disk(&members, 30));
}

fn after(back: Option<Duration>) -> String {
    back.map_or_else(
        || "no write in a minute".to_owned(),
        |back| format!("writes after {} ms", back.as_millis()),
    )
}
