//! Tests discovery and member selection against scripted member lists.

use crate::*;
use base::Time;
use proto::cause::Cause;
use std::collections::BTreeMap;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(5);
const LIBRARY: Profile = Profile::Library { timeout: TIMEOUT, dial: TIMEOUT };
const START: Time = Time::ZERO;

fn members(profile: Profile) -> Members<String> {
    Members::new(START, vec!["https://1".into()], profile, None, 1)
}

fn voters(ids: &[u64]) -> BTreeMap<u64, Vec<String>> {
    ids.iter().map(|id| (*id, vec![format!("http://plain{id}"), format!("https://{id}")])).collect()
}

fn listed(ids: &[u64]) -> DiscoveryEvent {
    DiscoveryEvent::Listed(MemberListing { voters: voters(ids), ..MemberListing::default() })
}

/// Runs the next discovery round, completing its request with `event`. `response` is called with
/// the ID of each probed address.
fn round(
    discovery: &mut Discovery,
    members: &mut Members<String>,
    event: DiscoveryEvent,
    respond: impl Fn(u64) -> Option<ProbeResponse>,
) {
    let now = discovery.deadline().unwrap();
    let mut out = Vec::new();
    discovery.step(now, DiscoveryEvent::Tick, members, &mut out);
    assert!(matches!(out.pop(), Some(DiscoveryAction::List)));
    discovery.step(now, event, members, &mut out);
    for action in out {
        let DiscoveryAction::Probe(probe) = action else { panic!("{action:?}") };
        let id = probe.link.strip_prefix("https://").expect("TLS is kept").parse().unwrap();
        members.on_probed(probe, respond(id));
    }
}

fn urls(members: &Members<String>) -> Vec<&str> {
    members.links().map(|it| it.url()).collect()
}

#[test]
fn periodic_discovery_finds_new_members_without_calls_and_with_an_expired_token() {
    let members = &mut members(LIBRARY);
    let follower = &mut Discovery::follow(Interest::default());
    round(follower, members, listed(&[1, 2, 3]), |_| Some(ProbeResponse::Member(2)));
    assert_eq!(urls(members), ["https://1", "https://2"]);
    round(follower, members, listed(&[4]), |id| Some(ProbeResponse::Rejection(id)));
    assert_eq!(urls(members), ["https://1", "https://4"]);
}

/// Regression test: a lock or watch was lost if the client's only endpoint failed within the first
/// five seconds.
#[test]
fn a_long_lived_client_lists_the_members_immediately_and_only_once() {
    let members = &mut members(LIBRARY);
    let lasting = Interest { is_long_lived: true, ..Interest::default() };
    let mut planned = Discovery::if_due(START, Interest::default(), members).unwrap();
    assert_eq!(Discovery::if_due(START, lasting, members).unwrap().deadline(), Some(START));
    assert!(Discovery::if_due(START, lasting, members).is_none());
    let mut out = Vec::new();
    planned.step(planned.deadline().unwrap(), DiscoveryEvent::Tick, members, &mut out);
    assert!(out.is_empty() && planned.deadline().is_none());
}

/// Regression test: the client did not discover other members until it made a call at least five
/// seconds after it started.
#[test]
fn a_client_with_one_endpoint_lists_the_members_soon_but_not_with_its_first_call() {
    let members = &mut members(LIBRARY);
    let planned = &mut Discovery::if_due(START, Interest::default(), members).unwrap();
    assert_eq!(planned.deadline(), Some(START + super::FIRST_LISTING_DELAY));
    assert!(Discovery::if_due(START, Interest::default(), members).is_none());
    round(planned, members, listed(&[1, 2]), |id| Some(ProbeResponse::Member(id)));
    assert_eq!(urls(members), ["https://1", "https://2"]);
    assert_eq!(planned.deadline(), None);
}

/// Regression test: every lease renewal tried the hung endpoint first, which eventually lost a
/// lock.
#[test]
fn the_only_endpoint_gets_half_of_the_time_and_comes_last_after_it_has_hung() {
    let members = &mut members(LIBRARY);
    let once = &mut Discovery::once(Interest::default());
    round(once, members, listed(&[1, 2]), |id| Some(ProbeResponse::Member(id)));
    let plan = CallPlan::new(Placement::Sticky, Repeat::SlowRead);
    for url in ["https://1", "https://2"] {
        let mut call = Call::<_, Cause>::new(START, &plan, members);
        let action = call.step(START, CallEvent::Tick, members);
        let Some(CallAction::Send(attempt)) = action else { panic!("{action:?}") };
        assert_eq!(attempt.target.link.url(), url);
        assert_eq!(attempt.until, Some(START + TIMEOUT / 2));
        call.step(START, CallEvent::Failed(&attempt, Failure::Unresponsive), members);
    }
    assert_eq!(urls(members).len(), 2, "a failed member must not be forgotten");
}

/// Regression test: a renewal waited on the unresponsive addresses of removed members until the
/// lease expired.
#[test]
fn the_endpoint_of_a_removed_member_is_tried_after_the_current_members() {
    let members = &mut members(LIBRARY);
    let follower = &mut Discovery::follow(Interest::default());
    round(follower, members, listed(&[1]), |_| None);
    round(follower, members, listed(&[2]), |id| Some(ProbeResponse::Member(id)));
    let plan = CallPlan::new(Placement::Sticky, Repeat::SlowRead);
    let action = Call::<_, Cause>::new(START, &plan, members).step(START, CallEvent::Tick, members);
    let Some(CallAction::Send(attempt)) = action else { panic!("{action:?}") };
    assert_eq!(attempt.target.link.url(), "https://2");
}

#[test]
fn a_denial_pauses_only_the_callers_with_those_credentials() {
    for credentials in [Credentials::Common, Credentials::Borrowed] {
        let members = &mut members(Profile::Proxy);
        let interest = Interest { keyspace: Some(b"k"), credentials, ..Interest::default() };
        let once = &mut Discovery::if_due(START, interest, members).unwrap();
        round(once, members, DiscoveryEvent::Rejected, |_| None);
        let next = Discovery::if_due(START + DISCOVERY_INTERVAL, interest, members);
        assert_eq!(next.is_some(), credentials == Credentials::Borrowed);
    }
}

#[test]
fn an_agent_trusts_a_survivor_only_if_no_remembered_server_lists_a_majority() {
    // A server that lists only itself has re-bootstrapped.
    for (third, trusted) in [(vec![3], "https://2"), (vec![1, 3], "https://3")] {
        let members = &mut members(Profile::Proxy);
        members.remember(voters(&[1, 2, 3]));
        let interest = Interest { credentials: Credentials::Agent, ..Interest::default() };
        round(&mut Discovery::follow(interest), members, DiscoveryEvent::Failed, |id| match id {
            2 => Some(ProbeResponse::Lists(vec![2, 4])),
            3 => Some(ProbeResponse::Lists(third.clone())),
            _ => None,
        });
        assert_eq!(urls(members), ["https://1", trusted]);
    }
}

/// Makes the first attempt of a call. The attempt fails if it goes to the URL `dead`.
fn first_attempt(
    plan: &CallPlan<'_>,
    dead: &str,
    members: &mut Members<String>,
) -> Attempt<String> {
    let mut call = Call::<_, Cause>::new(START, plan, members);
    let action = call.step(START, CallEvent::Tick, members);
    let Some(CallAction::Send(attempt)) = action else { panic!("{action:?}") };
    if attempt.target.url() == dead {
        call.step(START, CallEvent::Failed(&attempt, Failure::Unresponsive), members);
    }
    call.step(START, CallEvent::Cancelled, members);
    attempt
}

/// Regression test: weak reads kept going to a failed holder until it was ejected.
#[test]
fn a_failed_holder_gets_no_weak_reads_until_it_passes_a_probe() {
    let members = &mut members(LIBRARY);
    let follower = &mut Discovery::follow(Interest::default());
    let mut mapper =
        Discovery::once(Interest { keyspace: Some(DEFAULT_KEYSPACE), ..Interest::default() });
    let plan = CallPlan::new(Placement::Spread, Repeat::WeakRead);
    let dead = "https://2";
    for _ in 0..2 {
        round(follower, members, listed(&[1, 2, 3]), |id| Some(ProbeResponse::Member(id)));
        mapper.step(
            START,
            DiscoveryEvent::Mapped(ShardLayout::Single(1)),
            members,
            &mut Vec::new(),
        );
        let reads = (0..100).map(|_| first_attempt(&plan, dead, members));
        assert_eq!(reads.filter(|it| it.target.url() == dead).count(), 1);
    }
}

/// Regression test: a slow read with a long timeout of its own was repeatedly cut off by the
/// client's default timeout.
#[test]
fn an_attempt_uses_the_timeout_of_its_own_call() {
    for timeout in [TIMEOUT / 10, TIMEOUT * 10] {
        for repeat in [Repeat::Read, Repeat::IfDeclined] {
            let plan =
                CallPlan { timeout: Some(timeout), ..CallPlan::new(Placement::Strong, repeat) };
            assert_eq!(
                first_attempt(&plan, "", &mut members(LIBRARY)).until,
                Some(START + timeout)
            );
        }
    }
}
