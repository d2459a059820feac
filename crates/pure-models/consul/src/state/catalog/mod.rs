//! Operations on nodes and services. The submodules handle `checks` and `agents`, and `presences`
//! stores the agents' rows.

pub(super) mod agents;
mod changed_nodes;
mod checks;
pub(super) mod presences;

use super::acl::{allow, guard};
use super::table::Table;
use super::{lookup, sessions};
use crate::acl::{Resource, Rights};
use crate::catalog::{Check, Health, MEMBERS, NODE_CHECK, Node, Service};
use crate::key::{self, Topic};
use crate::presence::Liveness;
use crate::request::{Op, Target, Verb};
use crate::response::Rejection;
use crate::row::{Row, Value};

use alloc::sync::Arc;
use alloc::vec::Vec;
pub(super) use changed_nodes::ChangedNodes;
use checks::{Checks, require_space};

/// Provides access to the catalog for the duration of a command.
pub(super) struct Catalog<'a> {
    pub(super) table: &'a mut Table,
    pub(super) changed_nodes: &'a mut ChangedNodes,
}

impl Catalog<'_> {
    pub(super) const fn checks(&mut self) -> Checks<'_> {
        Checks { table: self.table, changed_nodes: self.changed_nodes }
    }

    /// Executes a catalog operation.
    pub(super) fn run(&mut self, rights: &Rights, op: &Op) -> Result<Vec<Arc<Row>>, Rejection> {
        let key = match &op.target {
            Target::Node(node) => key::node(&node.name),
            Target::Service(service) => key::on_node(key::SERVICES, &service.node, &service.id),
            Target::Check(check) => key::on_node(key::CHECKS, &check.node, &check.id),
            Target::Pair { .. } => return Err(Rejection::Missing),
        };
        let old = self.table.get(&key).cloned();
        // Service registrations include their node. No node permission is needed as long as the
        // node is left unchanged.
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
            (Verb::Cas | Verb::DeleteCas, _) if !is_expected => return Err(Rejection::Stale),
            (Verb::DeleteCas, None) => return Err(Rejection::Stale),
            (Verb::Set | Verb::Cas | Verb::Register, _) => self.set_target(rights, op)?,
            (Verb::Delete | Verb::DeleteCas, _) => self.delete_each(old.as_slice()),
            (_, None) => return Err(Rejection::Missing),

            _ => {}
        }
        Ok(self.table.cloned(&key))
    }

    /// Returns true if the caller may delete a row that does not exist. This requires permission
    /// too, so that a successful deletion reveals nothing about hidden rows.
    fn may_delete_missing(&self, rights: &Rights, target: &Target) -> bool {
        let (node, service_id) = match target {
            Target::Node(node) => (&node.name, ""),
            Target::Service(service) => (&service.node, ""),
            Target::Check(check) => (&check.node, check.service_id.as_str()),
            Target::Pair { .. } => return false,
        };
        match lookup::service(self.table, node, service_id) {
            Some(service) => rights.writes(Resource::Service, &service.name),
            None => rights.writes(Resource::Node, node),
        }
    }

    fn set_target(&mut self, rights: &Rights, op: &Op) -> Result<(), Rejection> {
        match &op.target {
            Target::Node(node) => {
                allow(rights.writes(Resource::Node, &node.name))?;
                self.set_node(node);
            }
            Target::Service(service) => {
                allow(rights.writes(Resource::Service, &service.name))?;
                let node = lookup::require_node(self.table, &service.node)?;
                require_space(self.table, &node, &service.id, &service.tags, 0)?;
                self.set_service(Service { node, ..Service::clone(service) });
            }
            Target::Check(check) => self.checks().define(rights, check)?,
            Target::Pair { .. } => {}
        }
        Ok(())
    }

    pub(super) fn set_node(&mut self, node: &Node) {
        if self.table.set(key::node(&node.name), Value::Node(node.clone().into())) {
            // Service and check lists can be filtered by node metadata, so they change too.
            [Topic::Nodes, Topic::Services, Topic::Checks]
                .into_iter()
                .for_each(|it| self.table.touch(it));
            self.changed_nodes.touch(self.table, &node.name);
        }
    }

    /// Updates a node's `serfHealth` check according to whether its agent is responsive.
    pub(super) fn set_node_check(&mut self, node: &str, is_responsive: bool) {
        let (status, output) = match is_responsive {
            true => (Health::Passing, "Agent alive and reachable"),
            false => (Health::Critical, "Agent not live or unreachable"),
        };
        self.checks().set(Check {
            node: node.into(),
            id: NODE_CHECK.into(),
            name: "Serf Health Status".into(),
            status,
            output: output.into(),
            ..Check::default()
        });
    }

    /// Registers a member that does not run an agent. If the node already exists, only its
    /// addresses are updated, so that metadata added by clients is preserved.
    fn set_member(&mut self, member: &Node) {
        let known = self.table.get(&key::node(&member.name)).and_then(|row| row.node());
        let mut node = known.unwrap_or(member).clone();
        if node.address != member.address {
            node.address.clone_from(&member.address);
            node.tagged_addresses.clone_from(&member.tagged_addresses);
        }
        self.set_node(&node);
        if lookup::check(self.table, &node.name, NODE_CHECK).is_none() {
            self.set_node_check(&node.name, true);
        }
    }

    fn set_service(&mut self, service: Service) {
        let key = key::on_node(key::SERVICES, &service.node, &service.id);
        let old_name = self.table.get(&key).and_then(|row| row.service()).map(|it| it.name.clone());
        if !self.table.set(key.clone(), Value::Service(service.clone().into())) {
            return;
        }
        old_name.iter().for_each(|name| self.table.unlink(&key::instances(name), &key));
        self.table.link(&key::instances(&service.name), &key);
        for check in self
            .table
            .linked(key::checks_of(&service.node, &service.id))
            .iter()
            .filter_map(|row| row.check())
        {
            let service_name = service.name.clone();
            let service_tags = service.tags.clone();
            self.checks().set(Check { service_name, service_tags, ..check.clone() });
        }
        old_name
            .iter()
            .chain([&service.name])
            .for_each(|name| self.on_instances_changed(&service.node, name));
    }

    fn on_instances_changed(&mut self, node: &str, name: &str) {
        [Topic::Services, Topic::Node(node), Topic::Service(name)]
            .into_iter()
            .for_each(|it| self.table.touch(it));
        if self.table.count(key::instances(name)) == 0 {
            self.table.delete_with_tombstone(&Topic::Service(name).key());
        }
    }

    pub(super) fn delete_each(&mut self, rows: &[Arc<Row>]) {
        let changed_nodes = &mut *self.changed_nodes;
        self.table.delete_each(rows, |table, row| Catalog { table, changed_nodes }.delete_row(row));
    }

    /// Deletes a node, service or check, along with everything that depends on it.
    pub(super) fn delete_row(&mut self, row: &Row) {
        match &row.value {
            Value::Node(node) => {
                for table in [key::SERVICES, key::CHECKS] {
                    let rows: Vec<_> =
                        self.table.scan(key::on_node(table, &node.name, "")).cloned().collect();
                    self.delete_each(&rows);
                }
                sessions::end_all_of(self.table, &node.name, "");
                presences::remove(self.table, &node.name);
                self.table.remove(&row.key);
                self.table.touch(Topic::Nodes);
                self.table.delete_with_tombstone(&Topic::Node(&node.name).key());
            }
            Value::Service(service) => {
                let checks = self.table.linked(key::checks_of(&service.node, &service.id));
                checks.iter().filter_map(|row| row.check()).for_each(|it| self.checks().delete(it));
                self.table.unlink(&key::instances(&service.name), &row.key);
                self.table.remove(&row.key);
                self.on_instances_changed(&service.node, &service.name);
            }
            Value::Check(check) => self.checks().delete(check),
            _ => {}
        }
    }

    pub(super) fn set_members(&mut self, members: &[(Node, u64)]) {
        for row in self.table.linked(key::instances(MEMBERS)) {
            let Some(service) = row.service().filter(|it| it.id == MEMBERS) else { continue };
            if !members.iter().any(|(node, _)| node.name.eq_ignore_ascii_case(&service.node)) {
                // Keep the node if clients have registered services or sessions on it.
                let is_used = self.table.count(key::on_node(key::SERVICES, &service.node, "")) > 1
                    || self.table.count(key::sessions_of(&service.node, "")) > 0;
                let node = self.table.get(&key::node(&service.node)).filter(|_| !is_used).cloned();
                self.delete_row(node.as_ref().unwrap_or(&row));
            }
        }
        for (node, port) in members {
            if lookup::presence(self.table, &node.name)
                .is_none_or(|it| it.liveness == Liveness::Left)
            {
                self.set_member(node);
            }
            self.set_service(Service {
                node: node.name.clone(),
                id: MEMBERS.into(),
                name: MEMBERS.into(),
                port: *port,
                weight_passing: 1,
                weight_warning: 1,
                ..Service::default()
            });
        }
    }
}
