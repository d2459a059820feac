//! Runs a loop of blocking queries, as a Consul watch does. Each query carries the index of the
//! previous result.

use super::frontend::Open;
use super::requests::{RESOURCES, Requested};
use crate::check::consul::{Poll, content_of};
use crate::world::World;
use api::consul::Reply;
use base::Revision;
use base::prng::Prng;
use core::time::Duration;
use std::collections::BTreeMap;

/// The maximum wait time that Consul allows. It outlasts a run, so only a change can end such a
/// query.
const WAIT_MAX: Duration = Duration::from_secs(600);

/// The blocking queries of one caller, which has one in flight at a time.
#[derive(Default, Debug)]
pub(super) struct Poller {
    resource: usize,
    /// The last index returned for each resource.
    known: BTreeMap<usize, Revision>,
    is_busy: bool,
}

impl Poller {
    /// Returns the next query, or `None` if one is still in flight.
    pub(super) fn next(&mut self, prng: &mut Prng, election: Duration) -> Option<Requested> {
        if core::mem::replace(&mut self.is_busy, true) {
            return None;
        }
        if self.known.is_empty() || prng.chance(1, 10) {
            self.resource = prng.below(RESOURCES.len() as u64) as usize;
        }
        let wait = match prng.below(4) {
            0 => WAIT_MAX,
            1 => prng.span(election, election * 3),
            _ => prng.span(election / 100, election / 4),
        };
        let known = self.known.get(&self.resource).copied().unwrap_or(Revision::ZERO);
        Some(Requested::Get { resource: self.resource, known, is_stale: prng.chance(1, 2), wait })
    }

    /// Handles the reply to a query. Returns a record for the history if the reply has a result.
    pub(super) fn on_reply(
        &mut self,
        open: &Open,
        reply: &Reply,
        world: &mut World,
    ) -> Option<Poll> {
        let Requested::Get { resource, known, is_stale, wait } = open.requested else {
            return None;
        };
        self.is_busy = false;
        let (_, index) = reply.headers.iter().find(|(name, _)| *name == "x-consul-index")?;
        let index = Revision(index.parse().ok()?);
        self.known.insert(resource, index);
        let sent = open.sent;
        let responded = world.now();
        world.counts.queries_timed_out += u64::from(open.is_due);
        world.counts.queries_woken += u64::from(open.compared.is_some() && !open.is_due);
        let has_outputs = String::from_utf8_lossy(&reply.body).contains(r#""Output":"#);
        Some(Poll {
            resource,
            known,
            is_stale,
            sent,
            wait,
            responded,
            index,
            content: content_of(reply),
            could_compare: open.compared.is_some(),
            may_have_new_output: has_outputs
                && open.compared.is_some_and(|it| it != reply.fingerprint()),
        })
    }
}
