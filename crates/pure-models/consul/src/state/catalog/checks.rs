//! Operations on health checks. When a check becomes critical or is deleted, the sessions that
//! depend on it end.

use super::changed_nodes::ChangedNodes;
use crate::acl::{Resource, Rights};
use crate::catalog::{CHECKS_MAX, Check, TAG_BYTES_MAX, has_space};
use crate::key::{self, Topic};
use crate::presence::Report;
use alloc::vec::Vec;

use crate::response::Rejection;
use crate::row::Value;
use crate::state::acl::allow;
use crate::state::table::Table;
use crate::state::{lookup, sessions};
use alloc::format;
use alloc::string::String;

/// Provides access to the catalog's checks for the duration of a command.
pub(in crate::state) struct Checks<'a> {
    pub(super) table: &'a mut Table,
    pub(super) changed_nodes: &'a mut ChangedNodes,
}

impl Checks<'_> {
    /// Authorizes and stores a check definition from a client.
    pub(super) fn define(&mut self, rights: &Rights, check: &Check) -> Result<(), Rejection> {
        let mut new = Check {
            node: lookup::require_node(self.table, &check.node)?,
            service_name: String::new(),
            service_tags: Vec::new(),
            ..check.clone()
        };

        if check.service_id.is_empty() {
            allow(rights.writes(Resource::Node, &new.node))?;
        } else {
            let missing =
                || Rejection::Conflict(format!("ServiceID {:?} does not exist", check.service_id));
            let service =
                lookup::service(self.table, &check.node, &check.service_id).ok_or_else(missing)?;
            allow(rights.writes(Resource::Service, &service.name))?;
            new.service_name = service.name.clone();
            new.service_tags = service.tags.clone();
        }
        let is_new = lookup::check(self.table, &check.node, &check.id)
            .is_none_or(|old| old.service_id != new.service_id);
        require_space(self.table, &new.node, &new.service_id, &new.service_tags, is_new.into())?;
        self.set(new);
        Ok(())
    }

    /// Stores a check, and ends any dependent sessions if its status requires it.
    pub(super) fn set(&mut self, new: Check) {
        let key = key::on_node(key::CHECKS, &new.node, &new.id);
        let row = self.table.get(&key).cloned();
        if let Some(old) = row.as_ref().and_then(|row| row.check()) {
            if *old == new {
                return;
            }
            self.unlist(old);
        }
        self.table.set(key.clone(), Value::Check(new.clone().into()));
        self.table.link(&key::checks_of(&new.node, &new.service_id), &key);

        self.on_changed(&new);
        if base::mutant!(
            CriticalCheckKeepsSession,
            !lookup::keeps_sessions(self.table, &new),
            false
        ) {
            sessions::end_all_of(self.table, &new.node, &new.id);
        }
    }

    fn unlist(&mut self, check: &Check) {
        let key = key::on_node(key::CHECKS, &check.node, &check.id);
        self.table.unlink(&key::checks_of(&check.node, &check.service_id), &key);

        self.on_changed(check);
    }

    fn on_changed(&mut self, check: &Check) {
        self.table.touch(Topic::Checks);

        if check.service_id.is_empty() {
            self.changed_nodes.touch(self.table, &check.node);
        } else {
            self.table.touch(Topic::Node(&check.node));
            base::mutant!(
                CheckWakesNoQuery,
                self.table.touch(Topic::Service(&check.service_name)),
                ()
            );
        }
    }

    pub(super) fn delete(&mut self, check: &Check) {
        self.unlist(check);
        self.table.remove(&key::on_node(key::CHECKS, &check.node, &check.id));
        sessions::end_all_of(self.table, &check.node, &check.id);
    }

    /// Applies a check result, ignoring unknown checks. If only the output changed, blocking
    /// queries are not woken, since many checks produce different output on every run.
    pub(in crate::state) fn report(&mut self, node: &str, report: &Report) {
        let row = self.table.get(&key::on_node(key::CHECKS, node, &report.id)).cloned();
        let Some((row, old)) = row.as_ref().and_then(|row| Some((row, row.check()?))) else {
            return;
        };
        let new = Check { status: report.status, output: report.output.clone(), ..old.clone() };
        if new.status == old.status {
            self.table.amend(row, Value::Check(new.into()));
        } else {
            self.set(new);
        }
    }
}

/// Checks that a service with the given tags can have `more` additional checks. If `service_id` is
/// empty, this applies to the node instead.
pub(super) fn require_space(
    table: &Table,
    node: &str,
    service_id: &str,
    tags: &[String],
    more: u64,
) -> Result<(), Rejection> {
    if !has_space(table.count(key::checks_of(node, service_id)) + more, tags) {
        let limits =
            format!("{CHECKS_MAX} checks, and {TAG_BYTES_MAX} bytes of tags in all its checks");
        return Err(Rejection::Conflict(format!("a node or a service can have at most {limits}")));
    }
    Ok(())
}
