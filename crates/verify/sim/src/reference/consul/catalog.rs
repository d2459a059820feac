//! Nodes, services and health checks.

use super::acl::Caller;
use super::pairs::depends_on;
use super::state::{CONFLICT, ConsulModel, on_node, require};
use super::table::{OnNode, Rows};
use consul::{Check, Health, Liveness, Node, Op, Rejection, Resource, Service, Verb};

/// Returns the ACL resource that controls access to a check.
pub(super) fn subject_of(check: &Check) -> (Resource, &str) {
    if check.service_id.is_empty() {
        (Resource::Node, &check.node)
    } else {
        (Resource::Service, &check.service_name)
    }
}

/// Checks the permission for an existing row, and the expected index. `index` is the row's index,
/// or 0 if it does not exist.
fn admit(
    caller: &Caller,
    op: &Op,
    existing: Option<(Resource, &str)>,
    index: u64,
) -> Result<(), Rejection> {
    match existing {
        Some((resource, name)) if op.verb == Verb::Get => caller.must_read(resource, name)?,
        Some((resource, name)) => caller.must_write(resource, name)?,
        None => {}
    }
    match op.verb {
        Verb::Set | Verb::Register | Verb::Delete => Ok(()),
        Verb::Cas => require(index == op.index, Rejection::Stale),
        Verb::DeleteCas => require(index == op.index && existing.is_some(), Rejection::Stale),
        _ => require(existing.is_some(), Rejection::Missing),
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
    ) -> Result<Rows, Rejection> {
        let key = node.name.to_ascii_lowercase();
        let old = self.nodes.get(&key);
        // A service registration repeats its node unchanged, which needs no permission for the
        // node.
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
    ) -> Result<Rows, Rejection> {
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

            _ => {}
        }
        Ok(self.services.row(&key))
    }

    pub(super) fn on_check(
        &mut self,
        caller: &Caller,
        op: &Op,
        check: &Check,
    ) -> Result<Rows, Rejection> {
        let key = on_node(&check.node, &check.id);
        let old = self.checks.get(&key).cloned();
        admit(caller, op, old.as_ref().map(subject_of), self.checks.index(&key))?;
        match (op.verb, old) {
            (Verb::Set | Verb::Cas | Verb::Register, _) => {
                let new = self.complete(check)?;
                let (resource, name) = subject_of(&new);
                caller.must_write(resource, name)?;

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

            _ => {}
        }
        Ok(self.checks.row(&key))
    }

    /// Fills in the fields of a client's check that the state machine controls.
    fn complete(&self, check: &Check) -> Result<Check, Rejection> {
        let node = self.node(&check.node).ok_or(CONFLICT)?.name.clone();
        let service = match check.service_id.as_str() {
            "" => Service::default(),
            id => self.services.get(&on_node(&node, id)).ok_or(CONFLICT)?.clone(),
        };
        Ok(Check { node, service_name: service.name, service_tags: service.tags, ..check.clone() })
    }

    pub(super) fn set_check(&mut self, new: Check) {
        let key = on_node(&new.node, &new.id);
        let is_unresponsive =
            self.agents.get(&key.0).is_some_and(|it| it.liveness == Liveness::Unresponsive);
        let ends_sessions =
            new.status == Health::Critical && !(is_unresponsive && new.id == "serfHealth");
        self.checks.set(key.clone(), new, &mut self.clock);
        if ends_sessions {
            self.end_sessions_of(&key);
        }
    }

    pub(super) fn end_sessions_of(&mut self, check: &OnNode) {
        let (node, id) = check;
        self.end_sessions(|it| it.node.eq_ignore_ascii_case(node) && depends_on(it, id));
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

    pub(super) fn delete_checks(&mut self, goes: impl Fn(&Check) -> bool) {
        for key in self.checks.keys(goes) {
            self.checks.remove(&key, &mut self.clock);
            self.end_sessions_of(&key);
        }
    }

    pub(super) fn delete_service(&mut self, key: &OnNode) {
        self.delete_checks(|it| on_node(&it.node, &it.service_id) == *key);
        self.services.remove(key, &mut self.clock);
    }

    pub(super) fn delete_node(&mut self, name: &str) {
        for key in self.services.keys(|it| it.node.eq_ignore_ascii_case(name)) {
            self.delete_service(&key);
        }
        self.delete_checks(|it| it.node.eq_ignore_ascii_case(name));
        self.end_sessions(|it| it.node.eq_ignore_ascii_case(name));
        if self.nodes.remove(&name.to_ascii_lowercase(), &mut self.clock).is_some() {
            self.agents.remove(&name.to_ascii_lowercase(), &mut self.clock);
            self.boot_ids.remove(&name.to_ascii_lowercase(), &mut self.clock);
            self.deleted_nodes.insert(name.to_ascii_lowercase(), self.clock.tick());
        }
    }

    pub(super) fn set_node_check(&mut self, node: &str, status: Health) {
        let is_heard = status == Health::Passing;
        self.set_check(Check {
            node: node.into(),
            id: "serfHealth".into(),
            name: "Serf Health Status".into(),
            status,
            output: if is_heard {
                "Agent alive and reachable"
            } else {
                "Agent not live or unreachable"
            }
            .into(),
            ..Check::default()
        });
    }

    /// Registers a cluster member as a node. A node that has an agent is left to that agent. For
    /// any other existing node, only the address can change.
    fn register_member(&mut self, member: &Node) {
        let key = member.name.to_ascii_lowercase();
        if self.agents.get(&key).is_none_or(|it| it.liveness == Liveness::Left) {
            self.set_address(member);
        }
    }

    pub(super) fn set_address(&mut self, member: &Node) {
        let key = member.name.to_ascii_lowercase();
        let node =
            Node { address: member.address.clone(), ..self.node(&key).unwrap_or(member).clone() };
        if self.checks.get(&on_node(&key, "serfHealth")).is_none() {
            self.set_node_check(&node.name, Health::Passing);
        }
        self.nodes.set(key, node, &mut self.clock);
    }

    /// Synchronizes the catalog with the cluster members. A former member's node is kept if it has
    /// other services or sessions.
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
            self.register_member(node);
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
