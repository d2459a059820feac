//! Replaces every member, and hangs, crashes or isolates members in between. There is only one
//! fault at a time, so a majority is always available.

use super::programs::{Programs, keys_below};
use super::runtime::Runtime;
use super::transport::Transport;
use crate::faults::impatient::signals::{self, Probe};
use crate::hardware::disk::{Crash, Moment};
use crate::hardware::host::peer_url;
use crate::hardware::net::Cut;
use crate::params::ClientsParams;
use crate::record::history::etcd_result;
use crate::record::name;
use crate::workload::generate;
use client_core::DISCOVERY_INTERVAL;
use core::time::Duration;
use etcd::{OpResult, Query, RangeQuery};
use node::event::{Body, MemberChange, Response};
use std::rc::Rc;

/// The delay before the operator retries a request.
const POLL_PAUSE: Duration = Duration::from_millis(100);

/// The time allowed for the first election and for the initial members to publish their URLs.
const BOOTSTRAP_TIME: Duration = Duration::from_secs(3);

/// The maximum duration of a fault. It is longer than every lease TTL and the connection's ping
/// timeout.
const FAULT_TIME_MAX: Duration = Duration::from_secs(20);

/// The time allowed for watches to deliver the last events.
const CATCH_UP_TIME: Duration = Duration::from_secs(5);

/// The state of the script.
struct RollingOperator<'w> {
    runtime: Rc<Runtime<'w>>,
    transport: Transport<'w>,
    /// The machines of the current members, oldest first.
    voters: Vec<usize>,
}

/// Bootstraps the cluster, starts the programs, injects the faults, and checks the history.
pub(super) async fn script(runtime: Rc<Runtime<'_>>, params: ClientsParams) {
    let transport = Transport { runtime: Rc::clone(&runtime), params };
    let voters = (0..params.members).collect();
    let mut operator = RollingOperator { runtime: Rc::clone(&runtime), transport, voters };
    for node in 0..params.members {
        runtime.world().start(node, None);
    }
    runtime.sleep(BOOTSTRAP_TIME).await;
    let programs = Programs::start(&operator.transport);
    // A client without a lease or watch may be short-lived, so it does not list the members until
    // it has run for this long.
    runtime.sleep(DISCOVERY_INTERVAL).await;
    let mut faults = params.faults;
    let mut newcomers = params.members..2 * params.members;
    while faults > 0 || !newcomers.is_empty() {
        // No client can keep up if all members are replaced between two of its member listings.
        runtime.sleep(DISCOVERY_INTERVAL).await;
        runtime.sleep_up_to(DISCOVERY_INTERVAL).await;
        if runtime.prng().chance(faults, faults + newcomers.len() as u64) {
            faults -= 1;
            operator.disturb().await;
        } else if let Some(node) = newcomers.next() {
            operator.replace_oldest(node).await;
        }
    }
    runtime.sleep(2 * DISCOVERY_INTERVAL).await;
    programs.is_stopping.set(true);
    while programs.busy.get() > 0 {
        runtime.sleep(POLL_PAUSE).await;
    }
    runtime.sleep(CATCH_UP_TIME).await;
    let query = Query::Range(RangeQuery::of(keys_below("data")));
    let read =
        Probe::new("the read succeeded", generate::of_cluster(Body::Read(query.into())), |_| true);
    let etcd_result!(Ok(OpResult::Range(stored))) = operator.poll(read).await else {
        unreachable!("a range query returns a range");
    };
    runtime.world().violations.extend(programs.history.borrow().check(&stored.kvs));
}

impl RollingOperator<'_> {
    fn any_voter(&self) -> usize {
        self.runtime.prng().pick(&self.voters).copied().expect("the cluster has voters")
    }

    /// Retries a probe until it gets the expected response.
    async fn poll(&self, probe: Probe) -> Response {
        loop {
            match self.transport.exchange(self.any_voter(), probe.request.clone()).await {
                Ok(response) if (probe.accepts)(&response) => return response,
                _ => self.runtime.sleep(POLL_PAUSE).await,
            }
        }
    }

    /// Temporarily takes one member out of service.
    async fn disturb(&self) {
        let runtime = &self.runtime;
        let node = self.any_voter();
        let span = runtime.prng().span(Duration::ZERO, FAULT_TIME_MAX);
        let log = |what| runtime.log(&format!("{} {what} for {span:.1?}", name(node)));
        let kind = runtime.prng().below(4);
        match kind {
            0 => {
                log("is down");
                runtime.world().faults().crash(node, Crash::Kill, Moment::Now);
                runtime.sleep(span).await;
                runtime.world().counts.restarts += 1;
                runtime.world().start(node, None);
            }
            1 => {
                log("is isolated from its peers");
                runtime.world().counts.isolations += 1;
                let cut = runtime.world().faults().cut(Cut::Isolate(node));
                runtime.sleep(span).await;
                runtime.world().faults().heal_one(cut);
            }
            _ => {
                log("hangs");
                runtime.world().faults().pause(node, span);
                runtime.sleep(span).await;
            }
        }
    }

    /// Adds a member on a new machine, and removes the oldest member as soon as the new one is a
    /// voter.
    async fn replace_oldest(&mut self, node: usize) {
        let addition = MemberChange::Add { peer_urls: vec![peer_url(node)], learner: false };
        self.poll(signals::reply(addition)).await;
        let Response::Members(members) = self.poll(signals::listed(node)).await else {
            unreachable!("the probe only accepts a member list");
        };
        let id = signals::member_on(&members, node).expect("the new member is listed").id;
        self.runtime.world().join(node, id, &members);
        self.poll(signals::listed_as_voter(node, None)).await;
        self.voters.push(node);

        let oldest = self.voters.remove(0);
        self.runtime.log(&format!("{} replaces {}", name(node), name(oldest)));
        self.runtime.world().invariants.voters.on_removal_requested();
        let id = self.runtime.world().hosts.at(oldest).id;
        self.poll(signals::reply(MemberChange::Remove(id))).await;
        let mut world = self.runtime.world();
        if !world.hosts.at(oldest).wiped {
            world.wipe(oldest);
        }
    }
}
