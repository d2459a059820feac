//! Brings the catalog in line with the agent's local state, one update at a time.
//!
//! The reconciler keeps a copy of its node's catalog rows, and applies its own updates to that
//! copy. It rereads the rows when a heartbeat reports a different index, when the outcome of an
//! update is unknown, and once a minute.

use crate::call::{CallError, UPDATE_ITEMS_MAX};
use crate::definition::Owner;
use crate::monitors::{Monitor, MonitorChange, Monitors};
use crate::registry::Registry;
use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use base::time::earliest;
use base::{Revision, Time};
use consul::{Check, Health, MEMBERS, NODE_CHECK, Report, Response, Service, Update};
use core::cmp::Reverse;
use core::time::Duration;

/// Three periods, measured in heartbeat intervals: how often the rows are reread even if their
/// index is unchanged, how often check outputs are sent without a status change, and the maximum
/// backoff before a rejected definition is retried.
const READ_INTERVALS: u32 = 60;
const OUTPUT_INTERVALS: u32 = 10;
const BACKOFF_INTERVALS_MAX: u32 = 8;

/// The agent's local state.
#[derive(Clone, Copy)]
pub(crate) struct Local<'a> {
    pub(crate) registry: &'a Registry,
    pub(crate) monitors: &'a Monitors,
}

/// The next request to send to the servers.
pub(crate) enum Step {
    Read,
    Update(Owner, Update),
}

/// A copy of the node's catalog rows that are managed by the agent.
#[derive(Default, Debug)]
struct Remote {
    services: BTreeMap<String, Service>,
    checks: BTreeMap<String, Check>,
    /// The index of the rows. It is reset to `None` by an update that advances it, because a
    /// restore could bring the old index back.
    index: Option<Revision>,
}

/// A service and its checks that may have differed from the catalog since change number `ticket`.
/// An empty `service` refers to the node's own checks.
#[derive(Debug)]
struct Work {
    service: String,
    ticket: u64,
}

#[derive(Debug)]
struct Backoff {
    intervals: u32,
    /// When to retry, or `None` once the service has been queued again.
    until: Option<Time>,
}

#[derive(Debug)]
enum InFlight {
    Read,
    /// An update for the service at the front of the queue.
    Work(Update),
    /// A status report, with the ticket of the oldest status change in it, if any.
    Report(Update, Option<u64>),
}

/// The state of the anti-entropy sync between the agent and the catalog.
#[derive(Default, Debug)]
pub(crate) struct Reconciler {
    interval: Duration,
    remote: Remote,
    /// When the rows are next due to be read.
    read_at: Time,
    /// Whether the servers rejected the last read. If so, an index change does not trigger an early
    /// read.
    is_unreadable: bool,
    /// No request is sent before this time.
    retry_at: Time,
    in_flight: Option<InFlight>,
    /// The services to sync, in ticket order.
    queue: VecDeque<Work>,
    /// The services whose definitions the servers have rejected.
    rejected: BTreeMap<String, Backoff>,
    /// The services that have been registered again since they were last written to the catalog.
    /// Their local tags take precedence even with `EnableTagOverride`.
    registered: BTreeSet<String>,
    /// The ticket of the oldest status change that has not been sent.
    unreported: Option<u64>,
    /// Whether any check output may differ from the catalog, and the earliest time at which outputs
    /// may be sent again.
    has_outputs: bool,
    outputs_at: Time,
    /// Whether the last request was a report. Reports alternate with other updates.
    has_just_reported: bool,
    last_ticket: u64,
}

fn has_definition(remote: &Check, local: &Check) -> bool {
    remote.name == local.name
        && remote.notes == local.notes
        && remote.service_id == local.service_id
        && remote.monitor == local.monitor
}

impl Remote {
    fn of(response: &Response) -> Self {
        let rows = || response.rows.iter();
        let services = rows().filter_map(|row| row.service()).filter(|it| it.id != MEMBERS);
        let checks = rows().filter_map(|row| row.check()).filter(|it| it.id != NODE_CHECK);
        Self {
            services: services.map(|it| (it.id.clone(), it.clone())).collect(),
            checks: checks.map(|it| (it.id.clone(), it.clone())).collect(),
            index: Some(response.index),
        }
    }

    fn is_missing(&self, monitor: &Monitor) -> bool {
        let local = monitor.definition();
        self.checks.get(&local.id).is_none_or(|it| !has_definition(it, local))
    }

    fn apply(&mut self, update: Update) {
        self.index = self.index.filter(|_| matches!(update, Update::Report(_)));
        match update {
            Update::Define { service, checks } => {
                self.services.extend(service.map(|it| (it.id.clone(), *it)));
                self.checks.extend(checks.into_iter().map(|it| (it.id.clone(), it)));
            }
            Update::Report(reports) => {
                for Report { id, status, output } in reports {
                    if let Some(check) = self.checks.get_mut(&id) {
                        self.index = self.index.filter(|_| check.status == status);
                        check.status = status;
                        check.output = output;
                    }
                }
            }
            Update::Remove { services, checks } => {
                self.services.retain(|id, _| !services.contains(id));
                self.checks
                    .retain(|id, it| !checks.contains(id) && !services.contains(&it.service_id));
            }
        }
    }
}

impl Reconciler {
    pub(crate) fn new(interval: Duration) -> Self {
        Self { interval, ..Self::default() }
    }

    /// Returns the ticket of the most recent change.
    pub(crate) const fn last_ticket(&self) -> u64 {
        self.last_ticket
    }

    /// Returns the ticket up to which all changes have been written to the catalog or rejected.
    pub(crate) fn settled(&self) -> u64 {
        let reported =
            if let Some(InFlight::Report(_, ticket)) = self.in_flight { ticket } else { None };
        let open = [self.queue.front().map(|it| it.ticket), self.unreported, reported];
        open.into_iter().flatten().min().map_or(self.last_ticket, |oldest| oldest - 1)
    }

    pub(crate) fn waiting(&self) -> usize {
        self.queue.len()
    }

    pub(crate) fn rejected(&self) -> usize {
        self.rejected.len()
    }

    /// Queues services for syncing, unless they are already queued. The service at the front is
    /// queued again, because an outdated update for it may be in flight.
    fn enqueue<'a>(&mut self, services: impl IntoIterator<Item = &'a str>) {
        let mut new: BTreeSet<&str> = services.into_iter().collect();
        self.queue.iter().skip(1).for_each(|it| _ = new.remove(it.service.as_str()));
        for service in new {
            self.last_ticket += 1;
            self.queue.push_back(Work { service: service.into(), ticket: self.last_ticket });
        }
    }

    /// Queues the services affected by a change in the definitions.
    pub(crate) fn on_installed(&mut self, old: &Registry, new: &Registry) {
        let mut changed = BTreeSet::new();
        for (one, other) in [(new, old), (old, new)] {
            let services = one.services.iter();
            let services = services
                .filter(|(id, it)| other.services.get(*id).is_none_or(|own| !Arc::ptr_eq(own, it)));
            for (id, _) in services {
                changed.insert(id.as_str());
                let is_known =
                    old.services.contains_key(id) || self.remote.services.contains_key(id);
                self.registered.extend(is_known.then(|| id.clone()));
            }
            let checks = one.checks.iter();
            let checks = checks
                .filter(|(id, it)| other.checks.get(*id).is_none_or(|own| !Arc::ptr_eq(own, it)));
            changed.extend(checks.map(|(_, it)| it.value.check.service_id.as_str()));
        }
        self.registered.retain(|id| new.services.contains_key(id));
        changed.iter().for_each(|service| _ = self.rejected.remove(*service));
        self.enqueue(changed);
    }

    /// Records that check statuses or outputs have changed.
    pub(crate) fn on_news(&mut self, news: MonitorChange, now: Time) {
        self.has_outputs |= news != MonitorChange::Nothing;
        if news == MonitorChange::Status || news == MonitorChange::Output && self.outputs_at <= now
        {
            self.last_ticket += 1;
            self.unreported.get_or_insert(self.last_ticket);
        }
    }

    /// Schedules a read if the index reported by a heartbeat differs from that of the local copy.
    pub(crate) fn on_index(&mut self, index: Revision) {
        if Some(index) != self.remote.index && !self.is_unreadable {
            self.read_at = Time::ZERO;
        }
    }

    /// Retries all rejected definitions, because a token may have changed.
    pub(crate) fn retry_rejected(&mut self) {
        let rejected = core::mem::take(&mut self.rejected);
        self.enqueue(rejected.keys().map(String::as_str));
    }

    pub(crate) fn deadline(&self) -> Option<Time> {
        let backoff = self.rejected.values().filter_map(|it| it.until).min();
        let outputs = self.has_outputs.then_some(self.outputs_at);
        let has_work = !self.queue.is_empty() || self.unreported.is_some();
        let due = if has_work { Time::ZERO } else { self.read_at };
        let due = earliest(earliest(backoff, outputs), Some(due));
        due.filter(|_| self.in_flight.is_none()).map(|it| it.max(self.retry_at))
    }

    /// Returns the next request, if one is due. Pass its result to [`Self::on_result`].
    pub(crate) fn next(&mut self, local: Local, now: Time) -> Option<Step> {
        if self.in_flight.is_some() || now < self.retry_at {
            return None;
        }
        if self.read_at <= now {
            self.in_flight = Some(InFlight::Read);
            return Some(Step::Read);
        }
        let due = self
            .rejected
            .iter_mut()
            .filter_map(|(id, it)| it.until.take_if(|at| *at <= now).map(|_| id.clone()));
        let due: Vec<String> = due.collect();
        if !due.is_empty() {
            self.enqueue(due.iter().map(String::as_str));
        }
        if core::mem::take(&mut self.has_just_reported) {
            self.next_work(local).or_else(|| self.next_report(local, now))
        } else {
            self.next_report(local, now).or_else(|| self.next_work(local))
        }
    }

    fn next_report(&mut self, local: Local, now: Time) -> Option<Step> {
        let sends_outputs = self.has_outputs && self.outputs_at <= now;
        let ticket = self.unreported.take();
        if ticket.is_none() && !sends_outputs {
            return None;
        }
        let stored = local
            .monitors
            .iter()
            .filter_map(|it| Some((it, self.remote.checks.get(&it.definition().id)?)));
        let (statuses, mut outputs): (Vec<_>, Vec<_>) =
            stored.partition(|(it, remote)| it.status != remote.status);
        outputs.retain(|(it, remote)| sends_outputs && it.output != remote.output);
        let is_complete = statuses.len() + outputs.len() <= UPDATE_ITEMS_MAX;
        self.unreported = ticket.filter(|_| !is_complete);
        if sends_outputs && is_complete {
            self.has_outputs = false;
            self.outputs_at =
                now + self.interval * OUTPUT_INTERVALS * u32::from(!outputs.is_empty());
        }
        let all = statuses.iter().chain(&outputs).take(UPDATE_ITEMS_MAX).map(|(it, _)| Report {
            id: it.definition().id.clone(),
            status: it.status,
            output: it.output.clone(),
        });
        let update = Update::Report(Some(Vec::from_iter(all)).filter(|it| !it.is_empty())?);
        self.has_just_reported = true;
        self.in_flight = Some(InFlight::Report(update.clone(), ticket));
        Some(Step::Update(Owner::Agent, update))
    }

    fn next_work(&mut self, local: Local) -> Option<Step> {
        while let Some(Work { service, .. }) = self.queue.front() {
            let is_paused = self.rejected.get(service).is_some_and(|it| it.until.is_some());
            let step = match self.definitions(local, service) {
                Some(_) if is_paused => self.while_rejected(local, service),
                Some(step) => Some(step),
                None => {
                    self.rejected.remove(service);
                    self.registered.remove(service);
                    self.removals(local, service).map(|it| (Owner::Agent, it))
                }
            };
            if let Some((owner, update)) = step {
                self.in_flight = Some(InFlight::Work(update.clone()));
                return Some(Step::Update(owner, update));
            }
            self.queue.pop_front();
        }
        None
    }

    /// Returns the service as it should appear in the catalog, or `None` if the catalog is already
    /// up to date.
    fn missing_service(&self, local: &Service) -> Option<Service> {
        let mut wanted = local.clone();
        let stored = self.remote.services.get(&local.id);
        if let Some(stored) =
            stored.filter(|_| local.enable_tag_override && !self.registered.contains(&local.id))
        {
            wanted.tags.clone_from(&stored.tags);
        }
        stored.into_iter().for_each(|it| wanted.node.clone_from(&it.node));
        (stored != Some(&wanted)).then_some(wanted)
    }

    /// Builds the update that defines a service. It includes the service's least healthy checks
    /// first, so that the service never appears healthier than it is.
    fn definitions(&self, local: Local, service: &str) -> Option<(Owner, Update)> {
        let entry = local.registry.services.get(service);
        let missing = entry.and_then(|it| self.missing_service(&it.value));
        let own = local.monitors.iter().filter(|it| it.definition().service_id == service);
        let mut checks: Vec<&Monitor> = own.filter(|it| self.remote.is_missing(it)).collect();
        checks.sort_by_key(|it| Reverse(it.status));
        let owner = match entry.filter(|_| missing.is_some()) {
            Some(entry) => entry.owner.clone(),
            None => checks.first()?.entry.owner.clone(),
        };
        checks.retain(|it| missing.is_some() || it.entry.owner == owner);
        let checks = checks.iter().take(UPDATE_ITEMS_MAX).map(|it| it.check()).collect();
        Some((owner, Update::Define { service: missing.map(Into::into), checks }))
    }

    /// Returns an update that can be made while a service's definitions are being rejected.
    /// Obsolete rows are removed, since they may be the reason for the rejection. If a failing
    /// check cannot be stored, its service is removed so that it does not appear healthy.
    fn while_rejected(&self, local: Local, service: &str) -> Option<(Owner, Update)> {
        let own = local.monitors.iter().filter(|it| it.definition().service_id == service);
        let missing: Vec<&Monitor> = own.filter(|it| self.remote.is_missing(it)).collect();
        let stored = |it: &Monitor| self.remote.checks.get(&it.definition().id);
        let is_unstored = |it: &Monitor| stored(it).is_none_or(|it| it.service_id != service);
        let fails = missing.iter().any(|it| {
            it.status == Health::Critical && is_unstored(it) && !it.definition().is_maintenance()
        });
        let name = local.registry.services.get(service).map(|it| &it.value.name);
        if self.remote.services.get(service).is_some_and(|it| fails || Some(&it.name) != name) {
            return Some((
                Owner::Agent,
                Update::Remove { services: [service.into()].into(), checks: Vec::new() },
            ));
        }
        let moved =
            missing.iter().filter_map(|it| stored(it).filter(|it| it.service_id != service));
        let checks: Vec<String> = moved.take(UPDATE_ITEMS_MAX).map(|it| it.id.clone()).collect();
        let moved = (!checks.is_empty()).then_some(Update::Remove { services: Vec::new(), checks });
        if let Some(update) = moved.or_else(|| self.removals(local, service)) {
            return Some((Owner::Agent, update));
        }
        // A maintenance check needs no free space, so it can still be written.
        let is_listed = service.is_empty() || self.remote.services.contains_key(service);
        let maintenance =
            missing.iter().find(|it| is_listed && it.definition().is_maintenance())?;
        Some((
            maintenance.entry.owner.clone(),
            Update::Define { service: None, checks: [maintenance.check()].into() },
        ))
    }

    fn removals(&self, local: Local, service: &str) -> Option<Update> {
        if base::mutant!(AgentRemovesNothing, false, true) {
            return None;
        }
        if self.remote.services.contains_key(service)
            && !local.registry.services.contains_key(service)
        {
            return Some(Update::Remove { services: [service.into()].into(), checks: Vec::new() });
        }
        let is_extra =
            |it: &&Check| it.service_id == service && local.monitors.get(&it.id).is_none();
        let extra = self.remote.checks.values().filter(is_extra).take(UPDATE_ITEMS_MAX);
        let checks: Vec<String> = extra.map(|it| it.id.clone()).collect();
        (!checks.is_empty()).then_some(Update::Remove { services: Vec::new(), checks })
    }

    /// Handles the result of the last request. If a service's definition was rejected for the first
    /// time, returns its ID. The ID is empty for the node's own checks and for a rejected read.
    pub(crate) fn on_result(
        &mut self,
        result: &Result<Response, CallError>,
        local: Local,
        now: Time,
    ) -> Option<String> {
        match (self.in_flight.take()?, result) {
            (InFlight::Read, Ok(response)) => self.on_read(response, local, now),
            (InFlight::Report(update, _), Ok(_)) => self.remote.apply(update),
            (InFlight::Work(update), Ok(_)) => self.on_stored(update, local, now),
            (
                InFlight::Work(Update::Define { .. }),
                Err(CallError::Denied(_) | CallError::Rejected(_)),
            ) => {
                let service = self.queue.front()?.service.clone();
                if self.rejected.get(&service).is_some_and(|it| it.until.is_some()) {
                    self.queue.pop_front();
                    return None;
                }
                let last = self.rejected.get(&service).map(|it| it.intervals);
                let intervals = last.map_or(1, |it| (2 * it).min(BACKOFF_INTERVALS_MAX));
                let until = Some(now + self.interval * intervals);
                self.rejected.insert(service.clone(), Backoff { intervals, until });
                return last.is_none().then_some(service);
            }
            // Other clients have added more rows to the node than a read can return. Keep using the
            // old copy, because statuses must still be reported.
            (InFlight::Read, Err(CallError::Rejected(_))) => {
                self.read_at = now + self.interval * READ_INTERVALS;
                self.on_news(MonitorChange::Status, now);
                return (!core::mem::replace(&mut self.is_unreadable, true)).then(String::new);
            }
            (_, Err(_)) => {
                self.read_at = Time::ZERO;
                self.retry_at = now + self.interval / 4;
            }
        }
        None
    }

    fn on_stored(&mut self, update: Update, local: Local, now: Time) {
        if let Update::Remove { services, .. } = &update {
            // A check may have moved from the removed service to another one that has already been
            // synced.
            let lost = self.remote.checks.values().filter(|it| services.contains(&it.service_id));
            let moved = lost.filter_map(|it| local.monitors.get(&it.id));
            let moved: Vec<&str> = moved.map(|it| it.definition().service_id.as_str()).collect();
            self.enqueue(moved);
        }
        let is_outdated = |sent: &Check| {
            local
                .monitors
                .get(&sent.id)
                .is_some_and(|it| it.status != sent.status || it.output != sent.output)
        };
        if matches!(&update, Update::Define { checks, .. } if checks.iter().any(is_outdated)) {
            self.on_news(MonitorChange::Status, now);
        }
        self.remote.apply(update);
        // A service that changes constantly must not starve the others.
        let first = self.queue.front().map(|it| &it.service);
        if self.queue.iter().skip(1).any(|it| Some(&it.service) == first) {
            self.queue.pop_front();
        }
    }

    fn on_read(&mut self, response: &Response, local: Local, now: Time) {
        self.remote = Remote::of(response);
        self.is_unreadable = false;
        self.read_at = now + self.interval * READ_INTERVALS;
        let Self { remote, .. } = &*self;
        let mut differing = BTreeSet::new();
        let services = local.registry.services.iter();
        differing.extend(
            services.filter(|(_, it)| self.missing_service(&it.value).is_some()).map(|(id, _)| id),
        );
        differing
            .extend(remote.services.keys().filter(|id| !local.registry.services.contains_key(*id)));
        differing.extend(
            local
                .monitors
                .iter()
                .filter(|it| remote.is_missing(it))
                .map(|it| &it.definition().service_id),
        );
        differing.extend(
            remote
                .checks
                .values()
                .filter(|it| local.monitors.get(&it.id).is_none())
                .map(|it| &it.service_id),
        );
        let differing: BTreeSet<String> = differing.into_iter().cloned().collect();
        self.queue.retain(|it| differing.contains(&it.service));
        self.rejected.retain(|id, _| differing.contains(id));
        self.registered.retain(|id| differing.contains(id));
        self.enqueue(differing.iter().map(String::as_str));
        self.on_news(MonitorChange::Status, now);
    }
}
