//! Tests the retry policy against three scripted members, in simulated time.

use crate::members::shards::ShardMap;
use crate::*;
use Repeat::{Blocking, IfDeclined, IfUnsent, Numbered, Read, SlowRead, Stream, Urgent, WeakRead};
use base::Time;
use proto::cause::Cause;
use std::time::Duration;

/// Proxy calls have no deadline, while client library calls do.
const PROXY: Option<Duration> = None;
const CLIENT: Option<Duration> = Some(Duration::from_secs(5));

/// A test case: the retry policy, the deadline, the script and the expected transcript (see
/// [`Cluster::run`]).
type Row = (Repeat, Option<Duration>, &'static str, &'static str);

struct Cluster(Members<String>);

const LEADER: MemberKey = MemberKey(0);

/// Converts a script word to a failure, or `None` for success. Errors are classified as if a member
/// had returned them.
fn result(word: &str) -> Option<Failure<Cause>> {
    Some(match word {
        "ok" => return None,
        "silent" => Failure::Unresponsive,
        "interrupted" => Failure::Interrupted(Cause::Transport),
        "unsent" => Cause::Unreachable.into(),
        "leaderless" => Cause::NoLeader.into(),
        "stale" => Cause::ConsistencyNotMet.into(),
        "unhealthy" => Cause::Rejected.into(),
        "lost" => Cause::Transport.into(),
        "denied" => Cause::PermissionDenied.into(),
        _ => panic!("{word}"),
    })
}

impl Cluster {
    fn new() -> Self {
        let urls = ["leader", "second", "third"].map(String::from).to_vec();
        let mut members = Members::new(Time::ZERO, urls, Profile::Proxy, None, 1);
        let listed = (0..3).map(|at| (at as u64 + 1, Some(MemberKey(at)))).collect();
        let map = ShardMap::new(&ShardLayout::Single(1), &listed);
        members.cache.entry(DEFAULT_KEYSPACE).map = Some(map.into());
        members.prefer(LEADER);
        Self(members)
    }

    /// Runs a call that prefers the leader, and returns its transcript.
    ///
    /// Each word of the script is the result of one attempt, and the last word repeats. `hang`
    /// means that the attempt never completes. The transcript lists each attempt, with its start
    /// time in milliseconds unless that is 0, followed by the result of the call. Since the order
    /// is partly random, `a` is the leader, `b` is the first other member tried, and `*` is any
    /// member that was tried before.
    fn run(&mut self, repeat: Repeat, deadline: Option<Duration>, script: &str) -> String {
        let members = &mut self.0;
        members.profile =
            deadline.map_or(Profile::Proxy, |timeout| Profile::Library { timeout, dial: timeout });
        let begun = Time::ZERO + Duration::from_secs(1);
        let mut now = begun;
        let mut call = Call::new(now, &CallPlan::new(Placement::Leader, repeat), members);
        let mut words = script.split(' ').chain(script.rsplit(' ').take(1).cycle());
        let mut names = std::collections::BTreeMap::new();
        let mut others = ["b", "c"].into_iter();
        let mut transcript = String::new();
        let mut action = None;
        let end = loop {
            let attempt = match action.take() {
                Some(CallAction::Send(attempt)) => attempt,
                Some(CallAction::Fail(CallFailure::Unreachable { .. })) => {
                    break "unreachable".into();
                }
                Some(CallAction::Fail(CallFailure::Rejected(cause))) => {
                    break format!("refused: {cause:?}");
                }
                Some(CallAction::Fail(CallFailure::Unknown { member, status })) => {
                    break format!("unknown at {}: {status:?}", names[&member]);
                }
                None => {
                    let Some(at) = call.deadline().filter(|at| *at < begun + 2 * RETRY_TIME) else {
                        call.step(now, CallEvent::Cancelled, members);
                        break "waits".into();
                    };
                    now = at;
                    action = call.step(now, CallEvent::Tick, members);
                    continue;
                }
            };
            let mut name = "*";
            names.entry(attempt.target.link.to_string()).or_insert_with(|| {
                name = if attempt.target.key == LEADER { "a" } else { others.next().unwrap() };
                name
            });
            transcript += &match (now - begun).as_millis() {
                0 => format!("{name} "),
                ms => format!("{name}@{ms} "),
            };
            let Some(word) = words.next().filter(|word| *word != "hang") else { continue };
            let Some(failure) = result(word) else {
                call.step(now, CallEvent::Served(&attempt), members);
                break "ok".into();
            };
            action = call.step(now, CallEvent::Failed(&attempt, failure), members);
        };
        assert!(members.reports().all(|(_, it)| it.outstanding == 0));
        transcript + &end
    }

    /// Ejects the leader. The ejection expires before the next call starts, which leaves the leader
    /// on trial.
    fn eject_leader(&mut self) {
        (0..3).for_each(|_| self.0.load(LEADER).unwrap().fail(Time::ZERO));
    }
}

fn check(rows: &[Row]) {
    for (repeat, deadline, script, transcript) in rows {
        let actual = Cluster::new().run(*repeat, *deadline, script);
        assert_eq!(actual, *transcript, "{repeat:?}, {deadline:?}, {script}");
    }
}

#[test]
fn a_write_is_retried_only_if_it_cannot_be_applied_twice() {
    for deadline in [PROXY, CLIENT] {
        check(&[
            (IfUnsent, deadline, "unsent ok", "a b ok"),
            (IfUnsent, deadline, "leaderless", "a unknown at a: NoLeader"),
            (IfDeclined, deadline, "unsent leaderless ok", "a b c ok"),
            (IfDeclined, deadline, "unsent", "a b c unreachable"),
            (IfDeclined, deadline, "leaderless unsent", "a b c refused: NoLeader"),
            (IfDeclined, deadline, "leaderless lost", "a b unknown at b: Transport"),
            (IfDeclined, deadline, "silent", "a unknown at a: OutcomeUnknown"),
            (IfDeclined, deadline, "hang", "a waits"),
            (IfDeclined, deadline, "unhealthy", "a refused: Rejected"),
            (Numbered, deadline, "lost silent lost ok", "a b c *@20 ok"),
            (
                Numbered,
                deadline,
                "lost unsent unsent unsent unsent unsent ok",
                "a b c *@20 *@20 *@20 *@40 ok",
            ),
            (Numbered, deadline, "unsent", "a b c unreachable"),
        ]);
    }
}

#[test]
fn a_rejection_does_not_decide_the_outcome_of_other_write_attempts() {
    check(&[
        (Numbered, CLIENT, "leaderless denied", "a b refused: PermissionDenied"),
        (Numbered, CLIENT, "lost leaderless denied", "a b c unknown at a: PermissionDenied"),
        (Numbered, PROXY, "lost denied", "a b unknown at a: PermissionDenied"),
        (Numbered, PROXY, "hang denied", "a b@500 unknown at a: PermissionDenied"),
        (Numbered, PROXY, "hang leaderless", "a b@500 c@500 waits"),
        (Read, PROXY, "hang denied", "a b@500 refused: PermissionDenied"),
        (Read, CLIENT, "lost denied", "a b refused: PermissionDenied"),
    ]);
}

#[test]
fn only_a_call_with_a_deadline_is_retried_after_all_members_decline() {
    let election = "leaderless leaderless leaderless ok";
    let short = Some(Duration::from_millis(10));
    check(&[
        (Read, CLIENT, election, "a b c *@20 ok"),
        (Numbered, CLIENT, election, "a b c *@20 ok"),
        (IfDeclined, CLIENT, election, "a b c refused: NoLeader"),
        (Read, PROXY, election, "a b c refused: NoLeader"),
        (Numbered, PROXY, election, "a b c refused: NoLeader"),
        (Read, PROXY, "lost leaderless leaderless ok", "a b c *@20 ok"),
        (Read, CLIENT, "lost unsent", "a b c *@20 *@20 *@20 unreachable"),
        (Read, short, "leaderless silent", "a b c refused: NoLeader"),
        (WeakRead, short, "stale lost", "a b c refused: ConsistencyNotMet"),
        (Numbered, short, "lost leaderless", "a b c unknown at a: Transport"),
    ]);
}

#[test]
fn slow_attempts_are_hedged_according_to_the_retry_policy() {
    check(&[
        (Read, PROXY, "hang", "a b@500 c@1000 waits"),
        (Numbered, PROXY, "hang ok", "a b@500 ok"),
        (WeakRead, PROXY, "hang ok", "a b@500 ok"),
        (WeakRead, CLIENT, "hang lost ok", "a b@500 c@500 ok"),
        (Read, PROXY, "hang lost lost ok", "a b@500 c@500 *@520 ok"),
        (Read, CLIENT, "hang", "a waits"),
        (SlowRead, PROXY, "hang", "a waits"),
        (Blocking, PROXY, "hang", "a waits"),
        (Blocking, PROXY, "interrupted unsent unsent ok", "a b c * ok"),
    ]);
    let mut cluster = Cluster::new();
    cluster.0.load(LEADER).unwrap().succeed(Some(Duration::from_millis(10)), Time::ZERO);
    assert_eq!(cluster.run(WeakRead, CLIENT, "hang ok"), "a b@40 ok");
}

#[test]
fn retries_end_at_the_deadline_or_after_the_retry_time() {
    for (deadline, ms) in [(CLIENT, 4_700..5_000), (PROXY, 10_000..11_000)] {
        let transcript = Cluster::new().run(Numbered, deadline, "lost");
        let (_, last) = transcript.rsplit_once('@').unwrap();
        let (at, end) = last.split_once(' ').unwrap();
        assert!(ms.contains(&at.parse().unwrap()) && end.starts_with("unknown"), "{last}");
    }
}

#[test]
fn without_a_budget_only_the_first_retry_and_leaving_an_ejected_member_are_free() {
    let mut cluster = Cluster::new();
    while cluster.0.balancer.try_spend() {}
    assert_eq!(cluster.run(Read, PROXY, "hang ok"), "a waits");
    assert_eq!(cluster.run(Numbered, CLIENT, "unsent unsent ok"), "a b c ok");
    assert!(cluster.run(Read, PROXY, "lost lost ok").starts_with("a b c@"));
    cluster.eject_leader();
    assert_eq!(cluster.run(Read, PROXY, "hang ok"), "a b@500 ok");
}

#[test]
fn members_are_ejected_for_their_own_failures_and_tested_only_by_hedged_calls() {
    let table =
        [("lost", true), ("leaderless", true), ("hang", true), ("stale", false), ("denied", false)];
    for (word, is_ejected) in table {
        let mut cluster = Cluster::new();
        for _ in 0..3 {
            cluster.run(WeakRead, PROXY, &format!("{word} ok"));
        }
        assert_eq!(!cluster.0.is_healthy(LEADER), is_ejected, "{word}");
    }
    let mut cluster = Cluster::new();
    cluster.eject_leader();
    assert_eq!(cluster.run(IfDeclined, CLIENT, "unsent"), "b c a unreachable");
    let mut cluster = Cluster::new();
    cluster.eject_leader();
    assert_eq!(cluster.run(Numbered, CLIENT, "ok"), "a ok");
}

#[test]
fn streams_and_urgent_calls_try_each_member_once_regardless_of_the_budget() {
    let mut cluster = Cluster::new();
    while cluster.0.balancer.try_spend() {}
    assert_eq!(cluster.run(Urgent, PROXY, "hang"), "a b@400 c@800 waits");
    assert_eq!(cluster.run(Urgent, PROXY, "lost"), "a b c refused: Transport");
    assert_eq!(cluster.run(Stream, CLIENT, "lost silent leaderless"), "a b c unreachable");
}
