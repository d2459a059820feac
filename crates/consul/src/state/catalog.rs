//! The operations on nodes and services.

use super::table::{Table, allow};
use crate::acl::{Resource, Rights};
use crate::catalog::{Check, Health, NODE_CHECK, Node, Service};
use crate::key::{self, Topic};
use crate::request::{Op, Target, Verb};
use crate::response::Refusal;
use crate::row::{Row, Value};
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use model::Meter;

/// The service that the members of the cluster are instances of.
const MEMBERS: &str = "consul";

/// What the rules must allow for a change of this value, and for reading it.
pub(super) fn guard(value: &Value) -> (Resource, &str) {
    match value {
        Value::Service(service) => (Resource::Service, &service.name),
        Value::Check(check) if !check.service_id.is_empty() => {
            (Resource::Service, &check.service_name)
        }
        Value::Check(check) => (Resource::Node, &check.node),
        Value::Node(node) => (Resource::Node, &node.name),
        Value::Session(session) => (Resource::Session, &session.node),
        Value::Event(event) => (Resource::Event, &event.name),
        _ => (Resource::Acl, ""),
    }
}

impl Table {
    /// Runs one of the operations `all`.
    pub(super) fn on_catalog(
        &mut self,
        rights: &Rights,
        op: &Op,
        all: &[Op],
    ) -> Result<Vec<Arc<Row>>, Refusal> {
        let key = match &op.target {
            Target::Node(node) => key::node(&node.name),
            Target::Service(service) => key::on_node(key::SERVICES, &service.node, &service.id),
            Target::Check(check) => key::on_node(key::CHECKS, &check.node, &check.id),
            Target::Pair { .. } => return Err(Refusal::Missing),
        };
        let old = self.get(&key).cloned();
        // Registering a service repeats its node, and needs no right to it for that.
        if let (Target::Node(new), Some(known)) =
            (&op.target, old.as_ref().and_then(|row| row.node()))
            && (op.verb == Verb::Register || op.verb == Verb::Set && **new == *known)
        {
            return Ok(old
                .into_iter()
                .filter(|_| rights.reads(Resource::Node, &new.name))
                .collect());
        }
        if let Some((resource, name)) = old.as_ref().map(|row| guard(&row.value)) {
            allow(if op.verb.writes() {
                rights.writes(resource, name)
            } else {
                rights.reads(resource, name)
            })?;
        }
        if old.is_none() && op.verb == Verb::Delete {
            allow(self.may_delete_missing(rights, &op.target))?;
        }
        let is_expected = old.as_ref().map_or(0, |row| row.modified.0) == op.index;
        match (op.verb, &old) {
            (Verb::Cas | Verb::DeleteCas, _) if !is_expected => return Err(Refusal::Stale),
            (Verb::DeleteCas, None) => return Err(Refusal::Stale),
            (Verb::Set | Verb::Cas | Verb::Register, _) => self.set_target(rights, op)?,
            (Verb::Delete | Verb::DeleteCas, _) => {
                self.unlimited(|table| old.iter().for_each(|row| table.delete_row(row)))
            }
            (_, None) => return Err(Refusal::Missing),
            (Verb::Heartbeat, Some(row)) => self.heartbeat(row, &op.target)?,
            (Verb::PruneChecks, Some(row)) => {
                row.service().into_iter().for_each(|it| self.prune_checks(it, all))
            }
            _ => {}
        }
        Ok(self.cloned(&key))
    }

    /// Deleting nothing needs a right too, because its command may put an agent into the catalog.
    fn may_delete_missing(&self, rights: &Rights, target: &Target) -> bool {
        let (node, service_id) = match target {
            Target::Node(node) => (&node.name, ""),
            Target::Service(service) => (&service.node, ""),
            Target::Check(check) => (&check.node, check.service_id.as_str()),
            Target::Pair { .. } => return false,
        };
        match self.get(&key::on_node(key::SERVICES, node, service_id)).and_then(|row| row.service())
        {
            Some(service) => rights.writes(Resource::Service, &service.name),
            None => rights.writes(Resource::Node, node),
        }
    }

    fn set_target(&mut self, rights: &Rights, op: &Op) -> Result<(), Refusal> {
        match &op.target {
            Target::Node(node) => {
                allow(rights.writes(Resource::Node, &node.name))?;
                self.set_node(node);
            }
            Target::Service(service) => {
                allow(rights.writes(Resource::Service, &service.name))?;
                let node = self.require_node(&service.node)?;
                self.require_room((&node, &service.id), &service.tags, 0)?;
                self.set_service(Service { node, ..Service::clone(service) });
            }
            Target::Check(check) => self.define_check(rights, check, op.verb == Verb::Register)?,
            Target::Pair { .. } => {}
        }
        Ok(())
    }

    /// The name of a node as it was registered.
    pub(super) fn require_node(&self, name: &str) -> Result<String, Refusal> {
        let node = self.get(&key::node(name)).and_then(|row| row.node());
        node.map(|it| it.name.clone())
            .ok_or_else(|| Refusal::Conflict(format!("Missing node registration: {name}")))
    }

    fn set_node(&mut self, node: &Node) {
        if self.set(key::node(&node.name), Value::Node(node.clone().into())) {
            // Lists of services and checks can be selected by the metadata of their nodes.
            [Topic::Nodes, Topic::Services, Topic::Checks]
                .into_iter()
                .for_each(|it| self.touch(it));
            self.touch_node_and_services(&node.name);
        }
    }

    /// The services follow at the end of the command, so that many changes of one node visit them once.
    pub(super) fn touch_node_and_services(&mut self, node: &str) {
        self.touch(Topic::Node(node));
        self.changed_nodes.insert(node.to_ascii_lowercase());
    }

    pub(super) fn touch_services_of_changed_nodes(&mut self) {
        for node in core::mem::take(&mut self.changed_nodes) {
            let rows: Vec<_> = self.scan(key::on_node(key::SERVICES, &node, "")).cloned().collect();
            self.meter.charge(Meter::VISIT * rows.len() as u64);
            let names: BTreeSet<&str> =
                rows.iter().filter_map(|row| Some(row.service()?.name.as_str())).collect();
            names.into_iter().for_each(|name| self.touch(Topic::Service(name)));
        }
    }

    /// Puts an agent into the catalog. Of a known one it changes at most the address, so that metadata can be added.
    pub(super) fn set_agent(&mut self, agent: &Node, may_move: bool) {
        let known = self.get(&key::node(&agent.name)).and_then(|row| row.node());
        let address = known.filter(|_| !may_move).unwrap_or(agent).address.clone();
        let node = Node { address, ..known.unwrap_or(agent).clone() };
        self.set_node(&node);
        if self.check(&node.name, NODE_CHECK).is_none() {
            self.set_check(Check {
                node: node.name,
                id: NODE_CHECK.into(),
                name: "Serf Health Status".into(),
                status: Health::Passing,
                output: "Agent alive and reachable".into(),
                ..Check::default()
            });
        }
    }

    fn set_service(&mut self, service: Service) {
        let key = key::on_node(key::SERVICES, &service.node, &service.id);
        let old_name = self.get(&key).and_then(|row| row.service()).map(|it| it.name.clone());
        if !self.set(key.clone(), Value::Service(service.clone().into())) {
            return;
        }
        old_name.iter().for_each(|name| self.unlink(&key::instances(name), &key));
        self.link(&key::instances(&service.name), &key);
        for check in self
            .linked(key::checks_of(&service.node, &service.id))
            .iter()
            .filter_map(|row| row.check())
        {
            let service_name = service.name.clone();
            let service_tags = service.tags.clone();
            self.set_check(Check { service_name, service_tags, ..check.clone() });
        }
        old_name
            .iter()
            .chain([&service.name])
            .for_each(|name| self.on_instances_changed(&service.node, name));
    }

    fn on_instances_changed(&mut self, node: &str, name: &str) {
        [Topic::Services, Topic::Node(node), Topic::Service(name)]
            .into_iter()
            .for_each(|it| self.touch(it));
        if self.count(key::instances(name)) == 0 {
            self.bury(&Topic::Service(name).key());
        }
    }

    /// Deletes a node, a service or a check, with all that depends on it.
    pub(super) fn delete_row(&mut self, row: &Row) {
        match &row.value {
            Value::Node(node) => {
                for table in [key::SERVICES, key::CHECKS] {
                    let rows: Vec<_> =
                        self.scan(key::on_node(table, &node.name, "")).cloned().collect();
                    rows.iter().for_each(|row| self.delete_row(row));
                }
                self.end_sessions_of(&node.name, "");
                self.remove(&row.key);
                self.touch(Topic::Nodes);
                self.bury(&Topic::Node(&node.name).key());
            }
            Value::Service(service) => {
                self.prune_checks(service, &[]);
                self.unlink(&key::instances(&service.name), &row.key);
                self.remove(&row.key);
                self.on_instances_changed(&service.node, &service.name);
            }
            Value::Check(check) => self.delete_check(check),
            _ => {}
        }
    }

    fn prune_checks(&mut self, service: &Service, kept: &[Op]) {
        for check in self
            .linked(key::checks_of(&service.node, &service.id))
            .iter()
            .filter_map(|row| row.check())
        {
            if !kept.iter().any(|op| matches!(&op.target, Target::Check(it) if it.id == check.id)) {
                self.delete_check(check);
            }
        }
    }

    pub(super) fn set_members(&mut self, members: &[(Node, u64)]) {
        for row in self.linked(key::instances(MEMBERS)) {
            let Some(service) = row.service().filter(|it| it.id == MEMBERS) else { continue };
            if !members.iter().any(|(node, _)| node.name.eq_ignore_ascii_case(&service.node)) {
                // The node stays if clients have put services or sessions on it.
                let is_used = self.count(key::on_node(key::SERVICES, &service.node, "")) > 1
                    || self.count(key::sessions_of(&service.node, "")) > 0;
                let node = self.get(&key::node(&service.node)).filter(|_| !is_used).cloned();
                self.delete_row(node.as_ref().unwrap_or(&row));
            }
        }
        for (node, port) in members {
            self.set_agent(node, true);
            let node = node.name.clone();
            let id = MEMBERS.into();
            let name = MEMBERS.into();
            let weight_passing = 1;
            let weight_warning = 1;
            self.set_service(Service {
                node,
                id,
                name,
                port: *port,
                weight_passing,
                weight_warning,
                ..Service::default()
            });
        }
    }
}
