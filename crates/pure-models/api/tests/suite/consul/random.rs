//! Tests random and corrupted requests.

use super::{Condition, Site};
use api::consul::Call;
use base::prng::Prng;
use consul::{Response, Uuid, Value, WatchFilter};
use model::contract::DataModel;
use std::sync::Arc;

/// Templates for writes. `#` is replaced with 0, 1 or 2, and `@` with a session ID.
const WRITES: &[(&str, &str, &str)] = &[
    ("PUT", "kv/d#/k#", "#"),
    ("PUT", "kv/d#/k#?acquire=@", "#"),
    ("PUT", "kv/d#/k#?release=@&flags=#", ""),
    ("DELETE", "kv/d#/k#", ""),
    ("DELETE", "kv/d#?recurse", ""),
    (
        "PUT",
        "txn",
        r##"[{"KV":{"Verb":"delete","Key":"d#/k#"}},{"KV":{"Verb":"lock","Key":"d#/k#","Session":"@","Value":"AA=="}}]"##,
    ),
    ("PUT", "session/create", r##"{"TTL":"1#s","LockDelay":#}"##),
    (
        "PUT",
        "session/create",
        r##"{"Behavior":"delete","Checks":["service:i#"],"LockDelay":"0.00#s"}"##,
    ),
    ("PUT", "session/create", r##"{"Node":"n#","NodeChecks":["c#"]}"##),
    ("PUT", "session/create", r##"{"Node":"n#","Checks":[],"TTL":"1#s"}"##),
    ("PUT", "session/destroy/@", ""),
    (
        "PUT",
        "agent/service/register?replace-existing-checks",
        r##"{"ID":"i#","Name":"s#","Tags":["t#"]}"##,
    ),
    (
        "PUT",
        "agent/service/register",
        r##"{"ID":"i#","Name":"s#","Check":{"TTL":"#5s","DeregisterCriticalServiceAfter":"#m"}}"##,
    ),
    (
        "PUT",
        "agent/check/register",
        r##"{"Name":"c#","ServiceID":"i#","HTTP":"http://h/#","Interval":"1s","Header":{"a":["b"]}}"##,
    ),
    ("PUT", "agent/check/pass/service:i#", ""),
    ("PUT", "agent/service/maintenance/i#?enable=#", ""),
    ("PUT", "agent/maintenance?enable=#", ""),
    ("PUT", "agent/service/deregister/i#", ""),
    (
        "PUT",
        "catalog/register",
        r##"{"Node":"n#","Address":"a#","NodeMeta":{"m":"#"},"Service":{"Service":"s#"},"Check":{"Name":"c#","Status":"passing"}}"##,
    ),
    (
        "PUT",
        "catalog/register",
        r##"{"Node":"N#","SkipNodeUpdate":true,"Checks":[{"Name":"c#","ServiceID":"s#"}]}"##,
    ),
    ("PUT", "catalog/deregister", r##"{"Node":"n#"}"##),
    ("PUT", "catalog/deregister", r##"{"Node":"n#","CheckID":"c#"}"##),
    ("PUT", "agent/force-leave/h#", ""),
    ("PUT", "event/fire/e#", "#"),
    (
        "PUT",
        "acl/policy",
        r##"{"Name":"p#","Rules":"key \"#\" { policy = \"read\" } /* # */ acl = \"read\""}"##,
    ),
];

const READS: &[&str] = &[
    "kv/d0/k0",
    "kv/d1?recurse",
    "kv/?keys&separator=/",
    "session/list",
    "session/node/n0",
    "catalog/nodes",
    "catalog/services?node-meta=m:0",
    "catalog/service/s0",
    "catalog/node/n1",
    "health/service/s1?passing",
    "health/service/s2?tag=t0",
    "health/checks/s0",
    "health/node/h1",
    "health/node/h2",
    "health/state/any?node-meta=m:1",
    "event/list",
];

/// Picks a write and fills in its placeholders. IDs are sequential, so a recent ID often belongs to
/// a session.
fn draw(prng: &mut Prng) -> (&'static str, String, String) {
    let (method, path, body) = *prng.pick(WRITES).unwrap();
    let mut fill = |it| match it {
        '#' => prng.below(3).to_string(),
        '@' => Uuid(super::IDS.get() - u128::from(prng.below(8))).to_string(),
        other => other.into(),
    };
    (method, path.chars().map(&mut fill).collect(), body.chars().map(&mut fill).collect())
}

/// Strips check outputs from a response, because a change of output without a change of status
/// wakes no query.
fn without_outputs(mut response: Response) -> Response {
    for row in &mut response.rows {
        if let Value::Check(check) = &mut Arc::make_mut(row).value {
            check.output.clear();
        }
    }
    response
}

#[test]
fn whenever_a_result_changes_its_index_rises_and_its_watch_fires() {
    let mut prng = Prng::new(1);
    let mut site = Site::with_hosts(2);
    let mut changes = [0; READS.len()];
    let parse = |path: &&str| match site.route("GET", path, "") {
        Ok(Call::Read { query, render, .. }) => (query, render),
        _ => panic!("{path} is no read"),
    };
    let reads: Vec<_> = READS.iter().map(parse).collect();
    let look = |site: &Site| -> Vec<_> {
        let responses = reads
            .iter()
            .map(|(query, render)| (without_outputs(site.machine.query(query)), render));
        responses
            .map(|(response, render)| (response.index, render(&response).body.to_vec()))
            .collect()
    };
    let mut before = look(&site);
    for step in 0..1500 {
        let from = site.machine.revision().next();
        let (method, path, body) = draw(&mut prng);
        site.call(method, &path, &body);
        site.wait(prng.below(1000));
        site.machine.validate();
        let after = look(&site);
        for (at, (old, new)) in before.iter().zip(&after).enumerate() {
            let filter = WatchFilter::of(&reads[at].0.read).unwrap();
            let fires = !site.machine.changes(&filter, from, usize::MAX).unwrap().events.is_empty();
            assert!(
                new.0 >= old.0 && (old.1 == new.1 || new.0 > old.0 && fires),
                "{} after {path} {body}",
                READS[at]
            );
            changes[at] += usize::from(old.1 != new.1);
        }
        before = after;
        if step % 100 == 0 {
            site.restart();
            site.hosts[1].condition = [Condition::CutOff, Condition::Connected][step / 100 % 2];
        }
    }
    assert!(changes.iter().all(|count| *count > 3), "{changes:?}");
}

#[test]
fn mutated_requests_get_a_response_and_leave_the_state_consistent() {
    let mut prng = Prng::new(2);
    let mut site = Site::with_hosts(1);
    let pieces = [
        "",
        "null",
        "[]",
        "{}",
        "-1",
        "1e99",
        "\"",
        "\\u0000",
        "é",
        "%",
        "%00",
        "/",
        ".",
        "&",
        "=",
        "99999999999999999999",
    ];
    for _ in 0..10_000 {
        let (mut method, mut path, mut body) = draw(&mut prng);
        if prng.chance(1, 8) {
            (method, path) = (
                "GET",
                format!("{}&index=1&wait=1.5s&max-stale=1m", prng.pick(READS).unwrap())
                    .replacen('&', "?", 1),
            );
        }
        let text = if body.len() > 2 && prng.chance(3, 4) { &mut body } else { &mut path };
        let start = prng.below(text.len() as u64) as usize;
        text.replace_range(
            start..text.len().min(start + prng.below(5) as usize),
            prng.pick(&pieces).unwrap(),
        );
        assert!((200..=507).contains(&site.call(method, &path, &body).status));
    }
    site.machine.validate();
}
