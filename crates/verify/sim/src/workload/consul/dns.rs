//! A DNS client that queries random nodes for the service's addresses. The production code answers
//! its packets.

use super::frontend::KEYSPACE;
use crate::check::consul::{DnsAnswer, History};
use crate::record::Violation;
use crate::record::describe;
use crate::workload::generate;
use crate::workload::pending::Pending;
use crate::world::{Observed, World};
use api::consul::Settings;
use api::dns::{Findings, Lookup, Outcome, Resolution, Transport};
use base::prng::Prng;
use base::{KeyspaceId, Revision};
use consul::Query;
use core::net::Ipv4Addr;
use model::{BadRequest, Consistency, RequestError};
use node::event::{Body, Response, ServiceResponse};
use std::collections::{BTreeMap, BTreeSet};

/// A DNS packet with a single question, for the A records of `web.service.consul`.
const QUESTION: &[u8] = b"\0\x01\0\0\0\x01\0\0\0\0\0\0\x03web\x07service\x06consul\0\0\x01\0\x01";

/// The size of an A record whose name is a pointer to the question's name.
const RECORD_BYTES: usize = 16;

/// The DNS client, which has at most one query in flight per node.
#[derive(Default)]
pub(super) struct DnsClient {
    pending: Pending<()>,
    /// The revision of each node's last answer.
    answered: BTreeMap<usize, Revision>,
}

impl DnsClient {
    pub(super) fn query(&mut self, prng: &mut Prng, world: &mut World) {
        let Some(&node) = prng.pick(&world.up()).filter(|it| !self.pending.has(**it)) else {
            return;
        };
        let settings = Settings::default();
        let mut packet = QUESTION.to_vec();
        let resolution = Resolution::begin(&mut packet, Transport::Udp, &settings).ok();
        let lookup = resolution.and_then(|it| it.next_lookup(&Findings::new(0)));
        let Some(lookup @ Lookup::Instances(_)) = lookup else {
            let what =
                "the DNS query was not translated into a lookup of service instances".to_owned();
            return world.violations.push(Violation::new("consul/dns", what));
        };
        let query = Query::from(lookup.read());
        let request = generate::request(KeyspaceId::named(KEYSPACE), Body::Read(query.into()));
        self.pending.send(node, node, (), request.with(Consistency::EVENTUAL), world);
    }

    /// Returns the nodes that have not answered at `revision` or later yet. Nodes that are waiting
    /// for a new disk are exempt.
    pub(super) fn behind(&self, revision: Revision, world: &World) -> Vec<usize> {
        let is_behind = |node: &usize| self.answered.get(node).is_none_or(|it| *it < revision);
        let serves = |node: &usize| world.hosts.at(*node).lost_as.is_none();
        world.up().into_iter().filter(serves).filter(is_behind).collect()
    }

    pub(super) fn on_observed(
        &mut self,
        observed: &Observed,
        history: &mut History,
        world: &mut World,
    ) {
        let (id, response) = match observed {
            Observed::Response { id, response, .. } => (id, response),
            Observed::Down { node } => return drop(self.pending.take_lost(*node)),
            _ => return,
        };
        let Some(sent) = self.pending.take(*id) else { return };
        let answer = match response {
            Response::Service(ServiceResponse::Consul(it)) => answer(Ok(it.clone()), id.0),
            Response::Error(why) => answer(Err(*why), id.0),
            _ => None,
        };
        let Some(answer) = answer else {
            let what = format!(
                "failed to build a DNS answer from this response: {}",
                describe::response(response)
            );
            return world.violations.push(Violation::new("consul/dns", what));
        };
        world.counts.dns_answers += u64::from(answer.revision.is_some());
        world.counts.dns_failures += u64::from(answer.revision.is_none());
        self.answered.extend(answer.revision.map(|it| (sent.node, it)));
        history.answers.push(answer);
    }
}

/// Builds a DNS answer from a read result using the production code, and decodes the packet.
fn answer(result: Result<consul::Response, RequestError>, seed: u64) -> Option<DnsAnswer> {
    let revision = match &result {
        Ok(response) => Some(response.revision),
        // The node has not learned about the keyspace yet.
        Err(RequestError::Bad(BadRequest::NoSuchKeyspace)) => Some(Revision::ZERO),
        Err(_) => None,
    };
    let settings = Settings::default();
    let mut packet = QUESTION.to_vec();
    let resolution = Resolution::begin(&mut packet, Transport::Udp, &settings).ok()?;
    let mut findings = Findings::new(seed);
    let lookup = resolution.next_lookup(&findings)?;
    let found = lookup.found(result);
    findings.add(lookup, found);
    let outcome = resolution.respond(&findings, 0);
    let Outcome::Response { bytes, .. } = outcome else { return None };
    let [_, _, _, flags, _, _, high, low] = *bytes.first_chunk()?;
    let records = bytes.get(QUESTION.len()..)?.chunks(RECORD_BYTES);
    let records = records.take(u16::from_be_bytes([high, low]).into());
    let addresses: Option<BTreeSet<_>> =
        records.map(|it| Some(Ipv4Addr::from(*it.last_chunk::<4>()?))).collect();
    Some(DnsAnswer { revision, code: flags & 0x0f, addresses: addresses? })
}
