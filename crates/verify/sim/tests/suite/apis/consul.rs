//! Consul's API in the simulator: each checker is shown wrong histories, and then some seeds run.

use base::check::Mark;
use base::{Revision, Time};
use sim::check::consul::{
    DnsAnswer, Expiry, History, LockHold, Log, Poll, Renewal, TokenLife, TokenUse, Version, Wait,
    check,
};
use sim::check::consul::{EndedByReboot, ForcedLeave, LateHeartbeat};
use sim::params::{ProtocolKind, Theme};
use sim::record::counts::Counts;
use sim::{Options, run};
use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::ops::Range;
use std::time::Duration;

fn at(ms: u64) -> Time {
    Time::ZERO + Duration::from_millis(ms)
}

fn hold(lock: usize, from: u64, until: u64, delay: u64) -> LockHold {
    LockHold { lock, from: at(from), until: at(until), delay: Duration::from_millis(delay) }
}

fn poll(known: u64, open_ms: Range<u64>, index: u64, content: u64) -> Poll {
    Poll {
        resource: 0,
        known: Revision(known),
        is_stale: false,
        sent: at(open_ms.start),
        wait: Duration::from_millis(20),
        responded: at(open_ms.end),
        index: Revision(index),
        content,
        could_compare: known > 0,
        may_have_new_output: false,
    }
}

fn wait(known: u64, after: u64, woken_by: Option<u64>) -> Wait {
    let known = Revision(known);
    let after = Revision(after);
    Wait { resource: 0, known, after, woken_by: woken_by.map(Revision) }
}

fn hosts(numbers: &[u8]) -> BTreeSet<Ipv4Addr> {
    numbers.iter().map(|it| Ipv4Addr::new(10, 0, 0, *it)).collect()
}

fn respond(revision: Option<u64>, code: u8, numbers: &[u8]) -> DnsAnswer {
    DnsAnswer { revision: revision.map(Revision), code, addresses: hosts(numbers) }
}

fn token_use(token: u64, ms: u64, is_rejected: bool) -> TokenUse {
    TokenUse {
        token,
        sent: at(ms),
        responded: at(ms + 1),
        wall_ms: ms,
        is_unchecked: false,
        is_rejected,
    }
}

/// A session expires, a check expires and is revived, and a lock changes hands twice. A result
/// changes at the revisions 3 and 5, and its index also rises at 6. The revision `n` is applied
/// after `10 n` ms. The service has healthy instances from 3 until 6. The token 1 expires after 50
/// ms, and the token 2 is deleted.
fn good() -> (History, Log) {
    let renewal =
        |id: &str, from, until| Renewal { id: id.into(), from: at(from), until: at(until) };
    let history = History {
        renewals: vec![
            renewal("session", 0, 40),
            renewal("check", 5, 20),
            renewal("check", 35, 60),
        ],
        holds: vec![
            hold(0, 10, 40, 10),
            hold(0, 50, 55, 0),
            hold(0, 55, 60, 0),
            hold(1, 20, 30, 0),
        ],
        polls: vec![
            poll(0, 11..12, 1, 100),
            poll(1, 20..31, 3, 300),
            poll(3, 40..51, 5, 500),
            poll(5, 52..72, 6, 500),
            poll(0, 80..81, 6, 500),
            Poll { is_stale: true, ..poll(6, 82..102, 6, 500) },
        ],
        waits: vec![
            wait(1, 2, Some(3)),
            wait(3, 3, Some(5)),
            wait(5, 5, Some(6)),
            wait(5, 6, None),
        ],
        answers: vec![
            respond(Some(2), 3, &[]),
            respond(Some(4), 0, &[1, 2]),
            respond(Some(6), 3, &[]),
            respond(None, 2, &[]),
        ],
        tokens: [
            (1, TokenLife { expires_ms: 50, stored_until: at(48), deleted: None }),
            (2, TokenLife { expires_ms: 90, stored_until: at(20), deleted: Some(at(30)) }),
        ]
        .into(),
        token_uses: vec![
            token_use(1, 49, false),
            token_use(1, 47, true),
            token_use(2, 25, false),
            token_use(2, 25, true),
        ],
        ..History::default()
    };
    let version = |n| Version { revision: Revision(n), at: at(10 * n), content: 100 * n };
    let expiries =
        [("check", 30), ("session", 40)].map(|(id, ms)| Expiry { id: id.into(), at: at(ms) });
    let versions = vec![[1, 3, 5].map(version).into()];
    let healthy = [(Revision(3), hosts(&[1, 2])), (Revision(6), hosts(&[]))].into();
    let expiries = expiries.into();
    (history, Log { versions, healthy, expiries, revision: Revision(6), ..Log::default() })
}

#[track_caller]
fn assert_found(checker: &str, spoil: impl FnOnce(&mut History, &mut Log)) {
    let (mut history, mut log) = good();
    assert_eq!(check(&history, &log), []);
    spoil(&mut history, &mut log);
    let found = check(&history, &log);
    assert!(found.iter().any(|it| it.checker == format!("consul/{checker}")), "{found:?}");
}

#[test]
fn early_expiry_of_a_session_or_check_is_detected() {
    assert_found("expiry", |_, log| log.expiries[1].at = at(39));
    assert_found("expiry", |_, log| log.expiries[0].at = at(19));
    assert_found("expiry", |_, log| log.expiries[0].at = at(36));
}

#[test]
fn two_lock_holders_or_a_shortened_lock_delay_are_detected() {
    assert_found("lock", |history, _| history.holds[2].from = at(54));
    assert_found("lock", |history, _| history.holds[3].lock = 0);
    assert_found("delay", |history, _| history.holds[1].from = at(49));
}

#[test]
fn wrong_or_stale_result_or_decreasing_index_is_detected() {
    assert_found("reads", |history, _| history.polls[2].index = Revision(4));
    assert_found("reads", |history, _| history.polls[4].index = Revision(7));
    assert_found("reads", |history, _| history.polls[4] = poll(0, 80..81, 3, 300));
    assert_found("index", |history, _| history.polls[4].index = Revision(5));
    assert_found("index", |history, _| {
        history.polls[5] = Poll { is_stale: true, ..poll(6, 82..102, 3, 300) }
    });
}

#[test]
fn blocking_query_that_misses_a_change_or_wakes_spuriously_is_detected() {
    assert_found("missed", |history, _| history.waits[0].woken_by = Some(Revision(5)));
    assert_found("missed", |history, _| history.waits[1].woken_by = None);
    assert_found("missed", |history, _| history.waits[1] = wait(1, 3, Some(5)));
    assert_found("woken", |history, _| history.polls[3].responded = at(61));
    assert_found("woken", |history, _| {
        history.polls[3] = Poll { could_compare: false, ..poll(5, 52..53, 5, 500) };
    });
}

#[test]
fn wrong_address_or_code_of_a_dns_answer_is_detected() {
    for wrong in [
        respond(Some(4), 3, &[]),
        respond(Some(4), 0, &[1]),
        respond(Some(6), 0, &[1, 2]),
        respond(None, 3, &[]),
    ] {
        assert_found("dns", |history, _| history.answers.push(wrong));
    }
}

#[test]
fn write_of_an_ended_token_or_rejection_of_a_valid_one_is_detected() {
    for wrong in [token_use(1, 50, false), token_use(2, 31, false), token_use(1, 40, true)] {
        assert_found("token", |history, _| history.token_uses.push(wrong));
    }
}

#[test]
fn reboot_that_ends_a_session_of_the_new_boot_is_detected() {
    for reported_boot in [Some(2), None] {
        assert_found("reboot", |history, log| {
            history.session_boots.insert("7".into(), 2);
            log.ended_by_reboot.push(EndedByReboot { session: "7".into(), reported_boot });
        });
    }
}

#[test]
fn delayed_heartbeat_that_undoes_force_leave_is_detected() {
    assert_found("force-leave", |history, log| {
        let node = String::from("host-3");
        log.forced_leaves.push(ForcedLeave {
            node: node.clone(),
            revision: Revision(4),
            at: at(9),
        });
        history.late_heartbeats.push(LateHeartbeat {
            node,
            agent_stopped: at(8),
            revision: Revision(5),
        });
    });
}

#[test]
#[ignore = "long"]
fn locks_checks_and_blocking_queries_keep_their_guarantees_under_faults() {
    let mut sum = Counts::default();
    // Only about one run in fifteen has an agent that stays silent until its sessions end.
    let marks =
        [Mark::LockLostWithSession, Mark::LockDelayed, Mark::AgentFailed, Mark::HostRebooted];
    for (protocol, seed) in ProtocolKind::ALL.iter().copied().cycle().zip(0..150) {
        let report =
            run(Options { seed, theme: Some(Theme::Consul), protocol, ..Options::default() });
        assert!(report.passed(), "{report}");
        sum += report.counts;
        if seed >= 2 && marks.iter().all(|it| it.count() > 0) {
            break;
        }
    }
    let Counts { sessions_expired, expired_holders, checks_expired, dns_failures, .. } = sum;
    let Counts {
        queries_woken, queries_timed_out, dns_answers, token_writes, tokens_rejected, ..
    } = sum;
    let reached = [
        sessions_expired,
        expired_holders,
        checks_expired,
        queries_woken,
        queries_timed_out,
        dns_answers,
        dns_failures,
        token_writes,
        tokens_rejected,
    ];
    assert!(!reached.contains(&0), "the seeds have not reached everything:\n{sum}");
    for mark in marks {
        assert!(mark.count() > 0, "no seed has reached {mark:?}");
    }
}
