//! Nodes, services and health checks.

use super::acl::Caller;
use super::pairs::depends_on;
use super::state::{CONFLICT, ConsulModel, on_node, require};
use super::table::{OnNode, Rows};
use consul::{
    Check, Health, Monitor, Node, Op, Refusal, Report, Resource, Service, Target, Turn, Verb,
};

/// What the rules must allow for a check.
pub(super) fn subject_of(check: &Check) -> (Resource, &str) {
    if check.service_id.is_empty() {
        (Resource::Node, &check.node)
    } else {
        (Resource::Service, &check.service_name)
    }
}

/// Checks the rights to a row that exists, and the index. `index` is the row's, or 0.
fn admit(
    caller: &Caller,
    op: &Op,
    existing: Option<(Resource, &str)>,
    index: u64,
) -> Result<(), Refusal> {
    match existing {
        Some((resource, name)) if op.verb == Verb::Get => caller.must_read(resource, name)?,
        Some((resource, name)) => caller.must_write(resource, name)?,
        None => {}
    }
    match op.verb {
        Verb::Set | Verb::Register | Verb::Delete => Ok(()),
        Verb::Cas => require(index == op.index, Refusal::Stale),
        Verb::DeleteCas => require(index == op.index && existing.is_some(), Refusal::Stale),
        _ => require(existing.is_some(), Refusal::Missing),
    }
}

impl ConsulModel {
    pub(super) fn node(&self, name: &str) -> Option<&Node> {
        self.nodes.get(&name.to_ascii_lowercase())
    }

    pub(super) fn on_node(
        &mut self,
        caller: &Caller,
        op: &Op,
        node: &Node,
    ) -> Result<Rows, Refusal> {
        let key = node.name.to_ascii_lowercase();
        let old = self.nodes.get(&key);
        // The registration of a service repeats its node, and needs no right to that.
        if old.is_some_and(|old| op.verb == Verb::Register || op.verb == Verb::Set && old == node) {
            let is_shown = caller.reads(Resource::Node, &node.name);
            return Ok(if is_shown { self.nodes.row(&key) } else { Vec::new() });
        }
        admit(
            caller,
            op,
            old.map(|it| (Resource::Node, it.name.as_str())),
            self.nodes.index(&key),
        )?;
        match op.verb {
            Verb::Set | Verb::Cas | Verb::Register => {
                caller.must_write(Resource::Node, &node.name)?;
                self.nodes.set(key.clone(), node.clone(), &mut self.clock);
            }
            Verb::Delete if old.is_none() => caller.must_write(Resource::Node, &node.name)?,
            Verb::Delete | Verb::DeleteCas => self.delete_node(&key),
            _ => {}
        }
        Ok(self.nodes.row(&key))
    }

    pub(super) fn on_service(
        &mut self,
        caller: &Caller,
        op: &Op,
        service: &Service,
        all: &[Op],
    ) -> Result<Rows, Refusal> {
        let key = on_node(&service.node, &service.id);
        let old = self.services.get(&key);
        admit(
            caller,
            op,
            old.map(|it| (Resource::Service, it.name.as_str())),
            self.services.index(&key),
        )?;
        match op.verb {
            Verb::Set | Verb::Cas | Verb::Register => {
                caller.must_write(Resource::Service, &service.name)?;
                let node = self.node(&service.node).ok_or(CONFLICT)?.name.clone();
                self.set_service(Service { node, ..service.clone() });
            }
            Verb::Delete if old.is_none() => caller.must_write(Resource::Node, &service.node)?,
            Verb::Delete | Verb::DeleteCas => self.delete_service(&key),
            Verb::PruneChecks => {
                let is_named = |id: &str| {
                    all.iter().any(|op| matches!(&op.target, Target::Check(it) if it.id == id))
                };
                self.delete_checks(|it| {
                    on_node(&it.node, &it.service_id) == key && !is_named(&it.id)
                });
            }
            _ => {}
        }
        Ok(self.services.row(&key))
    }

    pub(super) fn on_check(
        &mut self,
        caller: &Caller,
        op: &Op,
        check: &Check,
    ) -> Result<Rows, Refusal> {
        let key = on_node(&check.node, &check.id);
        let old = self.checks.get(&key).cloned();
        admit(caller, op, old.as_ref().map(subject_of), self.checks.index(&key))?;
        match (op.verb, old) {
            (Verb::Set | Verb::Cas | Verb::Register, old) => {
                let mut new = self.complete(check)?;
                let (resource, name) = subject_of(&new);
                caller.must_write(resource, name)?;
                old.into_iter().for_each(|old| inherit(&mut new, old, op.verb));
                self.restart_ttl(&mut new);
                self.set_check(new);
            }
            (Verb::Delete, None) => {
                match self.services.get(&on_node(&check.node, &check.service_id)) {
                    Some(service) => caller.must_write(Resource::Service, &service.name)?,
                    None => caller.must_write(Resource::Node, &check.node)?,
                }
            }
            (Verb::Delete | Verb::DeleteCas, _) => {
                self.delete_checks(|it| on_node(&it.node, &it.id) == key)
            }
            (Verb::Heartbeat, Some(mut new)) => {
                require(matches!(new.monitor, Monitor::Ttl(_)), CONFLICT)?;
                new.output.clone_from(&check.output);
                // A new output alone is shown at once, and has no index.
                self.checks.amend(&key, |it| it.output.clone_from(&check.output));
                new.status = check.status;
                self.restart_ttl(&mut new);
                self.set_check(new);
            }
            _ => {}
        }
        Ok(self.checks.row(&key))
    }

    /// Replaces the fields of a client's check that the state sets.
    fn complete(&self, check: &Check) -> Result<Check, Refusal> {
        let node = self.node(&check.node).ok_or(CONFLICT)?.name.clone();
        let service = match check.service_id.as_str() {
            "" => Service::default(),
            id => self.services.get(&on_node(&node, id)).ok_or(CONFLICT)?.clone(),
        };
        Ok(Check {
            node,
            service_name: service.name,
            service_tags: service.tags,
            ttl_timer: 0,
            critical_timer: 0,
            is_suspected: false,
            ..check.clone()
        })
    }

    fn restart_ttl(&mut self, check: &mut Check) {
        if let (Monitor::Ttl(ms), 0) = (&check.monitor, check.ttl_timer) {
            check.ttl_timer = self.start_timer(*ms);
        }
        self.timers.renew(check.ttl_timer, self.log_time);
    }

    fn set_check(&mut self, mut new: Check) {
        let key = on_node(&new.node, &new.id);
        let is_critical = new.status == Health::Critical;
        new.critical_timer = match new.critical_timer {
            _ if !is_critical || new.service_id.is_empty() => 0,
            0 => self.start_timer(new.deregister_after_ms),
            running => running,
        };
        // Clients do not see these fields, but the runners wait for a change of the last one.
        if self.checks.get(&key).is_some_and(|old| old.is_suspected != new.is_suspected) {
            self.clock.tick();
        }
        self.checks.amend(&key, |old| {
            old.ttl_timer = new.ttl_timer;
            old.critical_timer = new.critical_timer;
            old.is_suspected = new.is_suspected;
        });
        self.checks.set(key.clone(), new, &mut self.clock);
        if is_critical {
            self.end_sessions_of(&key);
        }
    }

    fn end_sessions_of(&mut self, check: &OnNode) {
        let (node, id) = check;
        self.end_sessions(|it| it.node.eq_ignore_ascii_case(node) && depends_on(it, id));
    }

    pub(super) fn expire_check(&mut self, key: &OnNode) {
        let Some(mut check) = self.checks.get(key).cloned() else { return };
        if check.output.is_empty() {
            check.output = "TTL expired".into();
        } else if !check.output.starts_with("TTL expired") {
            check.output.insert_str(0, "TTL expired (last output before timeout follows): ");
        }
        self.set_check(Check { status: Health::Critical, ttl_timer: 0, ..check });
    }

    /// Only the second of several runners makes a check critical. Their ranks, a hash, are those of the production code.
    pub(super) fn report(&mut self, member: u64, report: &Report) {
        let Some(mut check) = self.checks.get(&on_node(&report.node, &report.id)).cloned() else {
            return;
        };
        let is_current =
            matches!(&check.monitor, Monitor::Probe(it) if it.fingerprint() == report.probe);
        let Some(turn) = check.turn_of(member, &self.runners.keys(|_| true)).filter(|_| is_current)
        else {
            return;
        };
        let suspects = turn == Turn::First && report.status == Health::Critical;
        check.is_suspected = suspects || turn == Turn::Second;
        if !suspects || check.status == Health::Critical {
            check.status = report.status;
            check.output.clone_from(&report.output);
        }
        self.set_check(check);
    }

    fn set_service(&mut self, service: Service) {
        let key = on_node(&service.node, &service.id);
        let own = self.checks.values().filter(|it| on_node(&it.node, &it.service_id) == key);
        for check in own.cloned().collect::<Vec<_>>() {
            self.set_check(Check {
                service_name: service.name.clone(),
                service_tags: service.tags.clone(),
                ..check
            });
        }
        self.services.set(key, service, &mut self.clock);
    }

    fn delete_checks(&mut self, goes: impl Fn(&Check) -> bool) {
        for key in self.checks.keys(goes) {
            self.checks.remove(&key, &mut self.clock);
            self.end_sessions_of(&key);
        }
    }

    pub(super) fn delete_service(&mut self, key: &OnNode) {
        self.delete_checks(|it| on_node(&it.node, &it.service_id) == *key);
        self.services.remove(key, &mut self.clock);
    }

    fn delete_node(&mut self, name: &str) {
        for key in self.services.keys(|it| it.node.eq_ignore_ascii_case(name)) {
            self.delete_service(&key);
        }
        self.delete_checks(|it| it.node.eq_ignore_ascii_case(name));
        self.end_sessions(|it| it.node.eq_ignore_ascii_case(name));
        self.nodes.remove(&name.to_ascii_lowercase(), &mut self.clock);
    }

    /// Of a known agent only the address can change. Every agent has the check `serfHealth`.
    pub(super) fn register_agent(&mut self, agent: &Node, may_move: bool) {
        let mut node = self.node(&agent.name).unwrap_or(agent).clone();
        if may_move {
            node.address.clone_from(&agent.address);
        }
        if self.checks.get(&on_node(&node.name, "serfHealth")).is_none() {
            self.set_check(Check {
                node: node.name.clone(),
                id: "serfHealth".into(),
                name: "Serf Health Status".into(),
                status: Health::Passing,
                output: "Agent alive and reachable".into(),
                ..Check::default()
            });
        }
        self.nodes.set(node.name.to_ascii_lowercase(), node, &mut self.clock);
    }

    /// The node of a former member stays if it has other services, or sessions.
    pub(super) fn set_members(&mut self, members: &[(Node, u64)]) {
        let is_member =
            |node: &str| members.iter().any(|(it, _)| it.name.eq_ignore_ascii_case(node));
        let is_former = |it: &Service| {
            it.id == "consul" && it.name.eq_ignore_ascii_case("consul") && !is_member(&it.node)
        };
        for key in self.services.keys(is_former) {
            let (node, _) = &key;
            let has_services = self
                .services
                .values()
                .any(|it| it.node.eq_ignore_ascii_case(node) && it.id != "consul");
            if has_services || self.sessions.values().any(|it| it.node.eq_ignore_ascii_case(node)) {
                self.delete_service(&key);
            } else {
                self.delete_node(node);
            }
        }
        for (node, port) in members {
            self.register_agent(node, true);
            self.set_service(Service {
                node: node.name.clone(),
                id: "consul".into(),
                name: "consul".into(),
                port: *port,
                weight_passing: 1,
                weight_warning: 1,
                ..Service::default()
            });
        }
    }
}

/// A check that is defined again keeps the timers whose settings are the same. An agent's also keeps its status.
fn inherit(new: &mut Check, old: Check, verb: Verb) {
    if new.monitor == old.monitor {
        new.ttl_timer = old.ttl_timer;
        new.is_suspected = old.is_suspected;
    }
    if new.deregister_after_ms == old.deregister_after_ms {
        new.critical_timer = old.critical_timer;
    }
    if verb == Verb::Register {
        new.status = old.status;
        new.output = old.output;
    }
}
