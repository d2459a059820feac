//! Tests the checkers by applying random mutations to the history of a passing simulation.
//!
//! Some mutations can produce another valid history, so they cannot always be detected. Each of
//! those comes with an explanation. The test prints the detection rate for every kind of mutation.
#![allow(
    clippy::indexing_slicing,
    clippy::expect_used,
    clippy::panic,
    reason = "in a test a panic is the message"
)]

use base::prng::Prng;
use base::{Index, Revision};
use core::time::Duration;
use etcd::{Command, KeyValue, KvError, OpResult, Query};
use model::BadRequest;
use model::Unavailable;
use node::event::{Consistency, RequestError, Response, ServiceResponse};
use sim::check::etcd::evidence::Evidence;
use sim::check::etcd::replay::Replay;
use sim::params::Theme;
use sim::record::history::{Op, Operation, Outcome};
use sim::world::Capture;
use sim::{Options, run};
use std::io::Write;

/// The seeds and themes of the runs whose histories are mutated.
const SEEDS: [(u64, Option<Theme>); 3] = [(3, None), (11, None), (27, Some(Theme::Leases))];
/// The number of times that each kind of mutation is applied to each run.
const TRIES: u64 = 8;

/// Applies a mutation. Returns false if the history has nothing that it applies to.
type Damage = fn(&mut Evidence, &mut Prng) -> bool;

struct EventKind {
    name: &'static str,
    damage: Damage,
    /// The reason why this mutation can go undetected, or `None` if it must always be detected.
    unseen: Option<&'static str>,
}

const fn always(name: &'static str, damage: Damage) -> EventKind {
    EventKind { name, damage, unseen: None }
}

const fn mostly(name: &'static str, unseen: &'static str, damage: Damage) -> EventKind {
    EventKind { name, damage, unseen: Some(unseen) }
}

#[expect(clippy::too_many_lines, reason = "one row for each kind of damage")]
fn kinds() -> Vec<EventKind> {
    vec![
        always("an acknowledged write is lost", |it, prng| lose(it, prng, true)),
        mostly("a write of unknown fate is lost", "nobody may have seen it", |it, prng| {
            lose(it, prng, false)
        }),
        always("an entry is there twice", |it, prng| {
            let places = written(it, true);
            let Some(place) = prng.pick(&places).copied() else { return false };
            let again = it.log[place].clone();
            it.log.insert(place + 1, again);
            level(it)
        }),
        mostly("two writes are swapped", "they may have overlapped, and commute", swap),
        always("a write that is there was said to have failed", |it, prng| {
            let places = written(it, true);
            let Some(requested) = prng.pick(&places).and_then(|place| requested(it, *place)) else {
                return false;
            };
            it.history.ops[requested].outcome =
                Outcome::Failed(RequestError::Unavailable(Unavailable::NoLeader));
            true
        }),
        always("an answer names another revision", |it, prng| {
            reply(
                it,
                prng,
                |op, _| matches!(op.what, Operation::Write(..)),
                |reply, prng| {
                    let back = prng.chance(1, 2);
                    reply.revision =
                        if back { reply.revision.prev() } else { reply.revision.next() };
                    true
                },
            )
        }),
        always("a read shows another value", |it, prng| {
            pair(it, prng, |kv| kv.value = "never".into())
        }),
        always("a read shows another creation", |it, prng| {
            pair(it, prng, |kv| kv.create = kv.create.next())
        }),
        always("a read shows another version", |it, prng| pair(it, prng, |kv| kv.version += 1)),
        always("a read lacks a pair", |it, prng| {
            reply(it, prng, read_pairs, |reply, prng| {
                let Ok(OpResult::Range(range)) = &mut reply.result else { return false };
                range.kvs.remove(prng.below(range.kvs.len() as u64) as usize);
                true
            })
        }),
        mostly("a read is of one revision before", "it may have begun before that was over", stale),
        mostly(
            "a revision that is kept is said to be gone",
            "it may have been gone just then",
            |it, prng| {
                reply(it, prng, read_old, |reply, _| {
                    let oldest = reply.revision;
                    reply.result = Err(KvError::Compacted { oldest });
                    true
                })
            },
        ),
        mostly(
            "a retry is answered otherwise",
            "it is the only one that was answered",
            |it, prng| {
                let numbered =
                    |op: &Op, _: &Response| matches!(op.what, Operation::Write(_, Some(_)));
                reply(it, prng, numbered, |reply, _| {
                    reply.result = Err(KvError::LeaseTtlTooLarge);
                    true
                })
            },
        ),
        always("an event is missing", |it, prng| {
            watch_history(it, prng, 3, |batches, place| drop(batches.remove(place.max(1))))
        }),
        always("an event is repeated", |it, prng| {
            watch_history(it, prng, 2, |batches, place| {
                batches.insert(place, batches[place].clone())
            })
        }),
        always("two events are out of order", |it, prng| {
            watch_history(it, prng, 2, |batches, place| {
                batches.swap(place.max(1), place.max(1) - 1)
            })
        }),
        always("an event has another value", |it, prng| {
            event(it, prng, |kv| kv.value = "never".into())
        }),
        always("an event has a wrong create flag", |it, prng| {
            event(it, prng, |kv| {
                (kv.create, kv.version) =
                    if kv.version == 1 { (Revision(1), 9) } else { (kv.modified, 1) };
            })
        }),
        always("a revision is torn", |it, prng| {
            let complete_watches: Vec<(usize, usize)> = places(it, |batch| batch.1.len() > 1);
            let Some((watch_history, place)) = prng.pick(&complete_watches).copied() else {
                return false;
            };
            it.history.watch_histories[watch_history].batches[place].1.pop();
            true
        }),
        mostly("the pair before is missing", "at a compacted revision it may be", |it, prng| {
            let with = places(it, |batch| batch.1.iter().any(|it| it.previous.is_some()));
            let Some((watch_history, place)) = prng.pick(&with).copied() else { return false };
            let changes = &mut it.history.watch_histories[watch_history].batches[place].1;
            changes.iter_mut().for_each(|change| change.previous = None);
            true
        }),
        always("progress is told too early", |it, prng| {
            let batches = places(it, |_| true);
            let Some((watch_history, place)) = prng.pick(&batches).copied() else { return false };
            let watch_history = &mut it.history.watch_histories[watch_history];
            watch_history.progress.push((watch_history.batches[place].0, place));
            true
        }),
        mostly("a lease ends half a second sooner", "it may have ended late", |it, prng| {
            let ends = |it: &Evidence, place: usize| {
                let body = it.log[place].entry.body.clone();
                let command =
                    model::machine::entry::decode::<etcd::Data>(body).map(|(_, command)| command);
                matches!(
                    command,
                    Ok(model::machine::entry::Payload::Command(Command::LeaseExpire { .. }))
                )
            };
            let all: Vec<usize> = (0..it.log.len()).filter(|place| ends(it, *place)).collect();
            let Some(place) = prng.pick(&all).copied() else { return false };
            // Delay the later entries slightly, so that the early expiry is the only ordering
            // violation.
            for line in it.log.iter_mut().skip(place) {
                line.at.time += Duration::from_millis(1);
            }
            let line = &mut it.log[place];
            line.at.time = base::Time(line.at.time.0.saturating_sub(501_000_000));
            line.entry.log_time = line.entry.log_time.saturating_sub(500);
            true
        }),
        mostly(
            "a renewal is of a lease that is gone",
            "it may have ended just then",
            |it, prng| {
                let renewed = |op: &Op| match &op.outcome {
                    Outcome::Ok(Response::Service(ServiceResponse::Etcd(etcd::Response {
                        result: Ok(OpResult::Lease { status, .. }),
                        ..
                    }))) => status.ttl_s > 0,
                    _ => false,
                };
                let all: Vec<usize> = ops(it, renewed);
                let Some(place) = prng.pick(&all).copied() else { return false };
                let Outcome::Ok(Response::Service(ServiceResponse::Etcd(etcd::Response {
                    result: Ok(OpResult::Lease { status, keys }),
                    ..
                }))) = &mut it.history.ops[place].outcome
                else {
                    return false;
                };
                (status.ttl_s, status.remaining_ms) = (0, 0);
                keys.clear();
                true
            },
        ),
        always("log time goes back", |it, prng| {
            let place = prng.between(1, it.log.len() as u64 - 1) as usize;
            it.log[place - 1].entry.log_time += 1;
            it.log[place].entry.log_time = 0;
            true
        }),
        always("a node holds less than the others", |it, prng| {
            let node = prng.below(it.applied_indexes.len() as u64) as usize;
            it.applied_indexes[node] = it.applied_indexes[node].prev();
            true
        }),
        always("a refusal has no reason", |it, prng| {
            let all = ops(it, |op| matches!(op.outcome, Outcome::Unknown));
            let Some(place) = prng.pick(&all).copied() else { return false };
            it.history.ops[place].outcome =
                Outcome::Failed(RequestError::Bad(BadRequest::NoSuchKeyspace));
            true
        }),
    ]
}

/// Returns the index of the operation that produced the log entry at position `line`.
fn requested(it: &Evidence, line: usize) -> Option<usize> {
    let envelope = model::machine::entry::envelope(&it.log[line].entry.body).ok()?;
    usize::try_from(envelope.wall_ms).ok()?.checked_sub(1)
}

/// Returns the log positions of acknowledged writes, or of writes with an unknown outcome if
/// `acknowledged` is false.
fn written(it: &Evidence, acknowledged: bool) -> Vec<usize> {
    let of = |line: &usize| {
        let op = requested(it, *line).and_then(|place| it.history.ops.get(place));
        op.is_some_and(|op| op.responded().is_some() == acknowledged)
    };
    (0..it.log.len()).filter(of).collect()
}

/// Sets every node's applied index to the length of the log, so that the entry count alone does not
/// reveal the mutation. Always returns true.
fn level(it: &mut Evidence) -> bool {
    it.applied_indexes.fill(Index(it.log.len() as u64));
    true
}

fn lose(it: &mut Evidence, prng: &mut Prng, acknowledged: bool) -> bool {
    let places = written(it, acknowledged);
    let Some(place) = prng.pick(&places).copied() else { return false };
    it.log.remove(place);
    level(it)
}

fn swap(it: &mut Evidence, prng: &mut Prng) -> bool {
    let places = written(it, true);
    let pairs: Vec<usize> =
        places.windows(2).filter(|two| two[0] + 1 == two[1]).map(|two| two[0]).collect();
    let Some(place) = prng.pick(&pairs).copied() else { return false };
    it.log.swap(place, place + 1);
    let one = it.log[place].clone();
    let two = it.log[place + 1].clone();
    it.log[place].at = two.at;
    it.log[place].entry.log_time = two.entry.log_time;
    it.log[place + 1].at = one.at;
    it.log[place + 1].entry.log_time = one.entry.log_time;
    true
}

fn ops(it: &Evidence, which: impl Fn(&Op) -> bool) -> Vec<usize> {
    let all = it.history.ops.iter().enumerate();
    all.filter(|(_, op)| which(op)).map(|(place, _)| place).collect()
}

/// Applies `change` to a random successful response that matches `which`.
fn reply(
    it: &mut Evidence,
    prng: &mut Prng,
    which: fn(&Op, &Response) -> bool,
    change: fn(&mut etcd::Response, &mut Prng) -> bool,
) -> bool {
    let fits = |op: &Op| {
        op.responded().is_some_and(|(_, response)| {
            let good =
                matches!(response, Response::Service(ServiceResponse::Etcd(reply)) if reply.result.is_ok());
            good && which(op, response)
        })
    };
    let all = ops(it, fits);
    let Some(place) = prng.pick(&all).copied() else { return false };
    let Outcome::Ok(Response::Service(ServiceResponse::Etcd(reply))) =
        &mut it.history.ops[place].outcome
    else {
        return false;
    };
    change(reply, prng)
}

fn read_pairs(op: &Op, response: &Response) -> bool {
    let Response::Service(ServiceResponse::Etcd(etcd::Response {
        result: Ok(OpResult::Range(range)),
        ..
    })) = response
    else {
        return false;
    };
    matches!(op.what, Operation::Read(..)) && !range.kvs.is_empty()
}

fn read_old(op: &Op, response: &Response) -> bool {
    let Response::Service(ServiceResponse::Etcd(reply)) = response else { return false };
    match &op.what {
        Operation::Read(Query::Range(query), _) => {
            query.revision.is_some_and(|at| at < reply.revision)
        }
        _ => false,
    }
}

fn pair(it: &mut Evidence, prng: &mut Prng, change: fn(&mut KeyValue)) -> bool {
    let all = ops(it, |op| op.responded().is_some_and(|(_, response)| read_pairs(op, response)));
    let Some(place) = prng.pick(&all).copied() else { return false };
    let Outcome::Ok(Response::Service(ServiceResponse::Etcd(reply))) =
        &mut it.history.ops[place].outcome
    else {
        return false;
    };
    let Ok(OpResult::Range(range)) = &mut reply.result else { return false };
    let place = prng.below(range.kvs.len() as u64) as usize;
    change(&mut range.kvs[place]);
    true
}

/// Replaces the response to a linearizable read with the result from the previous revision.
fn stale(it: &mut Evidence, prng: &mut Prng) -> bool {
    let replay = Replay::new(&it.log).expect("a log");
    let mut before = Vec::new();
    for (place, op) in it.history.ops.iter().enumerate() {
        let Operation::Read(query @ Query::Range(range), Consistency::LINEARIZABLE) = &op.what
        else {
            continue;
        };
        let Some((_, Response::Service(ServiceResponse::Etcd(reply)))) = op.responded() else {
            continue;
        };
        let old = replay.steps.iter().rposition(|step| step.revision < reply.revision);
        let Some(step) = old.and_then(|place| replay.steps.get(place)) else { continue };
        let response = replay.model.read(step.revision, &step.unversioned, query);
        if range.revision.is_none() && response.result != reply.result {
            before.push((place, response));
        }
    }
    let Some((place, response)) = prng.pick(&before).cloned() else { return false };
    it.history.ops[place].outcome = Outcome::Ok(Response::Service(ServiceResponse::Etcd(response)));
    true
}

type Batch = sim::record::history::Batch;

/// Returns the watch index and batch index of every batch that matches `which`.
fn places(it: &Evidence, which: impl Fn(&Batch) -> bool) -> Vec<(usize, usize)> {
    let mut found = Vec::new();
    for (watch_history, batches) in it.history.watch_histories.iter().enumerate() {
        let fits = batches.batches.iter().enumerate().filter(|(_, batch)| which(batch));
        found.extend(fits.map(|(place, _)| (watch_history, place)));
    }
    found
}

fn watch_history(
    it: &mut Evidence,
    prng: &mut Prng,
    least: usize,
    change: fn(&mut Vec<Batch>, usize),
) -> bool {
    let long: Vec<usize> = (0..it.history.watch_histories.len())
        .filter(|place| it.history.watch_histories[*place].batches.len() >= least)
        .collect();
    let Some(watch_history) = prng.pick(&long).copied() else { return false };
    let batches = &mut it.history.watch_histories[watch_history].batches;
    // Never pick the last batch. A watch can end at any time, so omitting that batch is valid.
    let place = prng.below(batches.len() as u64 - 1) as usize;
    change(batches, place);
    true
}

fn event(it: &mut Evidence, prng: &mut Prng, change: fn(&mut KeyValue)) -> bool {
    let puts = places(it, |batch| batch.1.iter().any(|change| !change.deleted));
    let Some((watch_history, place)) = prng.pick(&puts).copied() else { return false };
    let changes = &mut it.history.watch_histories[watch_history].batches[place].1;
    let Some(put) = changes.iter_mut().find(|change| !change.deleted) else { return false };
    let mut kv = KeyValue::from(put.kv.clone());
    change(&mut kv);
    put.kv = kv.into();
    true
}

#[test]
#[ignore = "long"]
fn checkers_detect_mutations_of_a_valid_history() {
    let keep = Capture { evidence: true, ..Capture::default() };
    let runs: Vec<Evidence> = SEEDS
        .iter()
        .map(|(seed, theme)| {
            run(Options { seed: *seed, theme: *theme, keep, ..Options::default() })
        })
        .map(|report| {
            assert!(report.passed(), "{report}");
            report.evidence.expect("evidence was requested")
        })
        .collect();
    let mut prng = Prng::new(1);
    let mut out = std::io::stdout();
    let mut missed = Vec::new();
    writeln!(out, "damage that was seen, of {} tries each", TRIES * SEEDS.len() as u64)
        .expect("write output");
    for EventKind { name, damage, unseen } in kinds() {
        let mut tried = 0;
        let mut seen = 0;
        for run in &runs {
            for _ in 0..TRIES {
                let mut bad = run.clone();
                if damage(&mut bad, &mut prng) {
                    tried += 1;
                    seen += u64::from(!bad.check_all().is_empty());
                }
            }
        }
        let why = unseen.map(|why| format!(" ({why})")).unwrap_or_default();
        writeln!(out, "  {seen:3} of {tried:3}: {name}{why}").expect("write output");
        if tried == 0 || seen == 0 || (unseen.is_none() && seen < tried) {
            missed.push(name);
        }
    }
    assert!(missed.is_empty(), "not seen: {missed:?}");
}
