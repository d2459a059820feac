//! Tests the steps of a call, and the token checks that precede them.

use super::Site;
use api::consul::{Exchange, Step, TokenCheck, TokenStep, Tokens, WaitEnd};
use base::{Revision, Time};
use consul::{Query, Read, Secret};
use model::contract::DataModel;
use model::{Consistency, Forbidden, RequestError, Unavailable, UnknownOutcome};
use serde_json::json;

fn begin(site: &Site, method: &str, path: &str) -> (Exchange, Step) {
    Exchange::begin(site.route(method, path, "").unwrap())
}

#[test]
fn a_blocking_query_ends_only_when_its_own_result_changes() {
    let mut site = Site::new();
    site.put("kv/dir/a", "1");
    let (mut exchange, first) = begin(&site, "GET", "kv/dir/?keys&index=2");
    assert!(
        matches!(Site::new().advance(&mut exchange, first), Step::Wait(_)),
        "a replica that is behind"
    );
    let mut is_over = |site: &mut Site| {
        let step = exchange.on_wait_ended(WaitEnd::Change(site.machine.revision()));
        matches!(site.advance(&mut exchange, step), Step::Reply(_))
    };
    assert!(!is_over(&mut site));
    site.put("kv/dir/a", "2");
    assert!(!is_over(&mut site), "the keys are the same");
    site.call("DELETE", "kv/dir/a", "");
    assert!(is_over(&mut site));
}

/// Regression test: each write made every such query reread all of its keys.
#[test]
fn a_query_with_a_future_index_does_not_read_before_that_index() {
    let mut site = Site::new();
    let (mut exchange, first) = begin(&site, "GET", "kv/?keys&index=999");
    site.advance(&mut exchange, first);
    let step = exchange.on_wait_ended(WaitEnd::Change(Revision(998)));
    assert!(
        matches!(&step, Step::Wait(it) if it.after == Revision(998) && !it.pause.is_zero()),
        "{step:?}"
    );
    assert!(matches!(exchange.on_wait_ended(WaitEnd::Change(Revision(999))), Step::Read { .. }));
}

#[test]
fn a_read_that_times_out_is_not_reported_as_a_missing_leader() {
    let cases: [(RequestError, _, _); 3] = [
        (UnknownOutcome::TimedOut.into(), 500, "Request timed out"),
        (Unavailable::TooManyRequests.into(), 429, "Too many requests"),
        (Unavailable::NoLeader.into(), 500, "No cluster leader"),
    ];
    for path in ["kv/k", "kv/k?index=7"] {
        for (why, status, text) in cases {
            let step = begin(&Site::new(), "GET", path).0.on_result(Err(why));
            let Step::Reply(reply) = step else { panic!("{step:?}") };
            assert!(reply.status == status && reply.body.starts_with(text.as_bytes()), "{reply:?}");
        }
    }
}

#[test]
fn only_reads_are_retried_and_their_outcome_is_never_unknown() {
    let lost = RequestError::Unknown(UnknownOutcome::LeaderChanged);
    let reason = |step: Step| match step {
        Step::Reply(reply) => reply.headers.into_iter().next().unwrap().1,
        other => panic!("{other:?}"),
    };
    let (mut read, _) = begin(&Site::new(), "GET", "kv/k");
    for why in [lost, Unavailable::RightsChanged.into(), lost] {
        assert!(matches!(read.on_result(Err(why)), Step::Read { .. }));
    }
    assert_eq!(reason(read.on_result(Err(lost))), "unavailable");
    let (mut write, _) = begin(&Site::new(), "PUT", "kv/k");
    assert_eq!(reason(write.on_result(Err(lost))), "unknown-outcome");
}

/// Runs a token check. Returns its verdict and the number of lookups.
fn verdict(
    site: &Site,
    tokens: &mut Tokens,
    check: TokenCheck,
) -> (Result<(), RequestError>, usize) {
    let mut step = tokens.begin(&check);
    for lookups in 0.. {
        let level: Consistency = match step {
            TokenStep::Lookup(level) => level,
            TokenStep::Done(verdict) => return (verdict.map(drop), lookups),
        };
        let response =
            site.machine.query(&Query { token: Some(check.secret), read: Read::OwnToken });
        step = tokens.on_lookup(&check, level, Ok(response));
    }
    unreachable!()
}

#[test]
fn a_token_is_rejected_only_by_a_linearizable_read_or_by_the_clock() {
    let mut site = Site::new();
    let mut tokens = Tokens::default();
    let anonymous = TokenCheck {
        secret: Secret::of(""),
        writes: true,
        requires_users: false,
        now: Time::ZERO,
        wall_ms: 0,
    };
    assert_eq!(verdict(&site, &mut tokens, anonymous), (Ok(()), 1));
    assert_eq!(verdict(&site, &mut tokens, anonymous), (Ok(()), 0));
    let with_users = TokenCheck { requires_users: true, ..anonymous };
    assert_eq!(
        verdict(&site, &mut tokens, with_users),
        (Err(Forbidden::Unauthenticated.into()), 2)
    );

    site.context.secret = site.put("acl/bootstrap", "")["SecretID"].as_str().map(Into::into);
    let new = json!({ "NodeIdentities": [{ "NodeName": "n" }], "ExpirationTTL": "1h" });
    let secret = Secret::of(site.put("acl/token", &new.to_string())["SecretID"].as_str().unwrap());
    let later = |seconds| Time::ZERO + core::time::Duration::from_secs(seconds);
    let anonymous = TokenCheck { now: later(2), ..anonymous };
    assert_eq!(verdict(&site, &mut tokens, anonymous), (Err(Forbidden::Denied.into()), 2));
    assert!(
        tokens.guess(&anonymous.secret).has_no_rights() && tokens.guess(&secret).has_no_rights()
    );
    assert_eq!(verdict(&site, &mut tokens, TokenCheck { secret, ..anonymous }), (Ok(()), 1));
    assert!(!tokens.guess(&secret).has_no_rights());
    // The node has the token cached, so it needs no quorum to reject it as expired.
    let expired = TokenCheck { secret, wall_ms: 3_600_000, ..anonymous };
    assert_eq!(verdict(&site, &mut tokens, expired), (Err(Forbidden::TokenInvalid.into()), 1));
}

/// Regression test: parsing this 500 kB body took 197 MB.
#[test]
fn a_body_is_rejected_before_it_is_parsed_if_its_tree_would_be_large() {
    let nested = format!("{}1{}", r#"{"":"#.repeat(100), "}".repeat(100));
    for items in [vec![nested.as_str(); 1040], vec!["0"; 250_000], vec!["[]"; 150_000]] {
        let body = format!(r#"{{"Name":"web","Checks":[{}]}}"#, items.join(","));
        assert!(body.len() <= 512 << 10);
        assert_eq!(Site::new().call("PUT", "agent/service/register", &body).status, 413);
    }
    let meta: serde_json::Value = (0..64).map(|it| (format!("k{it}"), "{[,\"")).collect();
    let set = |it| json!({ "Node": { "Verb": "set", "Node": { "Node": format!("n{it}"), "Address": "a", "Meta": meta } } });
    Site::new().put("txn", &(0..128).map(set).collect::<serde_json::Value>().to_string());
}
