//! Fuzzes the input from Consul clients: HTTP requests, DNS queries and ACL policy rules.

use crate::input::parts;
use crate::shard::{self, KEYSPACE};
use agent::{Agent, Caller, Options, Output};
use any_model::{ServiceKind, ServiceResponse, State};
use api::consul::{Call, Cluster, Context, Exchange, Reply, Served, Step, WaitEnd, route};
use api::consul::{Description, Local, is_local, link, node_at, route_local};
use api::dns::{DATAGRAM_BYTES_MAX, Findings, LOOKUPS_MAX, Outcome, Resolution, Transport, strip};
use base::Time;
use base::consistency::Freshness;
use bytes::Bytes;
use consul::Permit;
use consul::{Query, Response};
use std::cell::Cell;
use std::sync::Arc;
use std::time::Duration;

/// The maximum number of steps that an exchange needs in the absence of failures and concurrent
/// changes.
const STEPS_MAX: usize = 16;

thread_local! {
    /// The last generated ID or secret. Values are sequential so that later requests in an input
    /// can refer to them, and start at 0x101 to avoid the built-in IDs.
    static LAST_ID: Cell<u128> = const { Cell::new(0) };
}

const NODE: &str = "host-10-0-0-1";
/// An upper bound on the number of services and checks that one request can change.
const CALLS_MAX: usize = 1000;

/// Serves a sequence of requests. Each part of the input is either `DNS` followed by a packet, or a
/// `METHOD TARGET [SECRET]` line followed by a body.
pub(crate) fn requests(input: &[u8]) -> Option<()> {
    LAST_ID.set(0x100);
    let mut state = State::new(ServiceKind::Consul, KEYSPACE);
    let options = Options {
        node: node_at(NODE, "10.0.0.1"),
        started_ms: 1,
        boot_id: None,
        interval: Duration::from_secs(1),
        probes_max: 64,
    };
    let mut agent = Agent::new(options);
    reconcile(&mut agent, &mut state);
    let serve = |part: &[u8]| match part.strip_prefix(b"DNS") {
        Some(packet) => resolve(&state, packet),
        None => request(&mut state, &mut agent, part),
    };
    let rejected = parts(input).map(serve).filter(Option::is_none).count();
    shard::assert_valid(&state, KEYSPACE);
    (rejected == 0).then_some(())
}

/// Parses the input as the rules of an ACL policy.
pub(crate) fn rules(input: &[u8]) -> Option<()> {
    let body = serde_json::json!({ "Name": "p", "Rules": str::from_utf8(input).ok()? });
    let call = route("PUT", "/v1/acl/policy", body.to_string().into(), &context(None)).ok()?;
    let Call::Write { command, .. } = call else { panic!("creating a policy must be a write") };
    shard::assert_round_trip(&command);
    Some(())
}

fn context(secret: Option<&str>) -> Context {
    Context {
        settings: Arc::default(),
        node: NODE.into(),
        is_remote: false,
        secret: secret.map(Into::into),
        random: || LAST_ID.replace(LAST_ID.get() + 1) + 1,
        wall_ms: 1,
    }
}

fn request(state: &mut State, agent: &mut Agent, part: &[u8]) -> Option<()> {
    let mut lines = part.splitn(2, |byte| *byte == b'\n');
    let mut words = str::from_utf8(lines.next()?).ok()?.split(' ');
    let method = words.next()?;
    let target = words.next()?;
    let body = Bytes::copy_from_slice(lines.next().unwrap_or_default());
    let context = context(words.next());
    let reply = match is_local(target.split('?').next()?) {
        true => serve_local(agent, route_local(method, target, body, &context).ok()?)?,
        false => exchange(state, route(method, target, body, &context).ok()?),
    };
    reconcile(agent, state);
    if reply.content_type == "application/json" && !reply.body.is_empty() {
        let json = serde_json::from_slice::<serde::de::IgnoredAny>(&reply.body);
        assert!(json.is_ok(), "{json:?}: {}", reply.body.escape_ascii());
    }
    (reply.status == 200).then_some(())
}

fn serve_local(agent: &mut Agent, local: Local) -> Option<Reply> {
    let permit = Permit::default();
    match local {
        Local::Change(change) => {
            let registry = agent.plan(&change, &Caller::default(), Time::ZERO).ok()?;
            agent.install(registry, Time::ZERO);
        }
        Local::Update { id, outcome } => {
            _ = agent.update(&id, outcome, &permit, Time::ZERO).ok()?
        }
        Local::View(view) => return Some((view.render)(&agent.view(&permit, &view.wanted))),
        Local::Describe(render) | Local::Metrics(render) => {
            return Some(render(&Description::new(agent, None, Some(&permit))));
        }
        Local::Control(_) => {}
    }
    Some(Reply::done())
}

/// Syncs the agent's state to the servers. The servers must be able to parse every call that the
/// agent makes, and the sync must terminate.
fn reconcile(agent: &mut Agent, state: &mut State) {
    for _ in 0..CALLS_MAX {
        let outputs = agent.poll(Time::ZERO);
        if outputs.is_empty() {
            return;
        }
        for output in outputs {
            let Output::Call { id, call, .. } = output else { continue };
            let routed = route("PUT", link::PATH, link::encode(&call).into(), &context(None));
            let reply = exchange(state, routed.unwrap_or_else(|why| panic!("{call:?}: {why:?}")));
            agent.on_result(id, link::decode(reply.status, reply.body), Time::ZERO);
        }
    }
    panic!("agent did not finish syncing");
}

fn exchange(state: &mut State, call: Call) -> Reply {
    let served = |it| Ok(Served { response: of_consul(it), freshness: Freshness::LINEARIZABLE });
    let (mut exchange, mut step) = Exchange::begin(call);
    for _ in 0..STEPS_MAX {
        step = match step {
            Step::Read { query, .. } => {
                exchange.on_result(served(shard::read(state, &query.into())))
            }
            Step::Write(command) => {
                exchange.on_result(served(shard::write(state, &(*command).into())))
            }
            Step::Wait(_) => exchange.on_wait_ended(WaitEnd::Deadline),
            Step::RemoveServer(_) => exchange.on_removed(Ok(false)),
            Step::DescribeCluster => exchange.on_cluster(Ok(Cluster::default())),
            Step::FindContact => exchange.on_contact(None),
            Step::Reply(reply) => return reply,
        };
    }
    panic!("exchange did not terminate: {step:?}");
}

fn of_consul(response: Option<ServiceResponse>) -> Response {
    match response {
        Some(ServiceResponse::Consul(response)) => response,
        other => panic!("unexpected response: {other:?}"),
    }
}

fn resolve(state: &State, question: &[u8]) -> Option<()> {
    let settings = api::consul::Settings::default();
    let mut packet = question.to_vec();
    let resolution = Resolution::begin(&mut packet, Transport::Udp, &settings).ok()?;
    let mut findings = Findings::new(1);
    for _ in 0..LOOKUPS_MAX {
        let Some(lookup) = resolution.next_lookup(&findings) else { break };
        let query = Query { token: None, read: lookup.read() };
        let found = lookup.found(Ok(of_consul(shard::read(state, &query.into()))));
        findings.add(lookup, found);
    }
    assert_eq!(resolution.next_lookup(&findings), None, "DNS query needs too many lookups");
    let Outcome::Response { mut bytes, .. } = resolution.respond(&findings, 1) else {
        return None;
    };
    assert!(bytes.len() <= DATAGRAM_BYTES_MAX, "datagram is too large: {} bytes", bytes.len());
    strip(&mut bytes)?;
    assert!(bytes.len() <= question.len(), "stripped response is larger than the query");
    Some(())
}
