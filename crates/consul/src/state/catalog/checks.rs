//! The operations on health checks and their timers. A critical or deleted check ends the sessions that depend on it.

use super::changed_nodes::ChangedNodes;
use crate::acl::{Resource, Rights};
use crate::catalog::{Check, Health, Monitor};
use crate::key::{self, Topic};
use crate::request::Target;
use crate::response::Refusal;
use crate::row::{Row, Value};
use crate::state::acl::allow;
use crate::state::table::Table;
use crate::state::{lookup, sessions};
use alloc::format;
use alloc::string::String;

/// The limit on the checks of a service, and on those of a node itself: each instance is listed with them.
const CHECKS_MAX: u64 = 128;

/// Each check has a copy of the tags of its service. This is the limit on all copies of one service.
const TAG_BYTES_MAX: u64 = 256 << 10;

/// The checks of the catalog, during one command.
pub(in crate::state) struct Checks<'a> {
    pub(super) table: &'a mut Table,
    pub(super) changed_nodes: &'a mut ChangedNodes,
}

impl Checks<'_> {
    /// Stores a check as a client defines it.
    pub(super) fn define(
        &mut self,
        rights: &Rights,
        check: &Check,
        keeps_status: bool,
    ) -> Result<(), Refusal> {
        let mut new = Check {
            node: lookup::require_node(self.table, &check.node)?,
            is_suspected: false,
            ..check.clone()
        };
        (new.service_name, new.service_tags, new.ttl_timer, new.critical_timer) =
            Default::default();
        if check.service_id.is_empty() {
            allow(rights.writes(Resource::Node, &new.node))?;
        } else {
            let missing =
                || Refusal::Conflict(format!("ServiceID {:?} does not exist", check.service_id));
            let service =
                lookup::service(self.table, &check.node, &check.service_id).ok_or_else(missing)?;
            allow(rights.writes(Resource::Service, &service.name))?;
            new.service_name = service.name.clone();
            new.service_tags = service.tags.clone();
        }
        if let Some(old) = lookup::check(self.table, &check.node, &check.id).cloned() {
            if keeps_status {
                new.status = old.status;
                new.output = old.output;
            }
            if new.monitor == old.monitor {
                new.ttl_timer = old.ttl_timer;
                new.is_suspected = old.is_suspected;
            }
            if new.deregister_after_ms == old.deregister_after_ms {
                new.critical_timer = old.critical_timer;
            }
        }
        let is_new = lookup::check(self.table, &check.node, &check.id)
            .is_none_or(|old| old.service_id != new.service_id);
        require_room(self.table, &new.node, &new.service_id, &new.service_tags, is_new.into())?;
        self.restart_ttl(&mut new);
        self.set(new);
        Ok(())
    }

    fn restart_ttl(&mut self, check: &mut Check) {
        match check.monitor {
            Monitor::Ttl(ms) if check.ttl_timer == 0 => {
                check.ttl_timer =
                    self.table.start_timer(ms, &key::on_node(key::CHECKS, &check.node, &check.id));
            }
            _ => self.table.renew_timer(check.ttl_timer),
        }
    }

    /// Stores a check, and does what follows from its status.
    pub(super) fn set(&mut self, mut new: Check) {
        let key = key::on_node(key::CHECKS, &new.node, &new.id);
        if new.status != Health::Critical || new.service_id.is_empty() {
            new.critical_timer = 0;
        } else if new.critical_timer == 0 {
            new.critical_timer = self.table.start_timer(new.deregister_after_ms, &key);
        }
        let row = self.table.get(&key).cloned();
        if let Some((row, old)) = row.as_ref().and_then(|row| Some((row, row.check()?))) {
            let timers = [(old.ttl_timer, new.ttl_timer), (old.critical_timer, new.critical_timer)];
            timers
                .into_iter()
                .filter(|(old, new)| old != new)
                .for_each(|(old, _)| _ = self.table.stop_timer(old));
            if old.is_suspected != new.is_suspected {
                self.table.touch(Topic::Probes);
            }
            let Check { ttl_timer, critical_timer, is_suspected, .. } = new;
            if new == (Check { ttl_timer, critical_timer, is_suspected, ..old.clone() }) {
                return self.table.amend(row, Value::Check(new.into()));
            }
            self.unlist(old);
        }
        self.table.set(key.clone(), Value::Check(new.clone().into()));
        self.table.link(&key::checks_of(&new.node, &new.service_id), &key);
        if new.probe().is_some() {
            self.table.link(key::PROBES.as_bytes(), &key);
        }
        self.on_changed(&new);
        if base::mutant!(CriticalCheckKeepsSession, new.status == Health::Critical, false) {
            sessions::end_all_of(self.table, &new.node, &new.id);
        }
    }

    fn unlist(&mut self, check: &Check) {
        let key = key::on_node(key::CHECKS, &check.node, &check.id);
        self.table.unlink(&key::checks_of(&check.node, &check.service_id), &key);
        self.table.unlink(key::PROBES.as_bytes(), &key);
        self.on_changed(check);
    }

    fn on_changed(&mut self, check: &Check) {
        self.table.touch(Topic::Checks);
        if check.probe().is_some() {
            self.table.touch(Topic::Probes);
        }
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
        self.table.stop_timer(check.ttl_timer);
        self.table.stop_timer(check.critical_timer);
        self.unlist(check);
        self.table.remove(&key::on_node(key::CHECKS, &check.node, &check.id));
        sessions::end_all_of(self.table, &check.node, &check.id);
    }

    /// A heartbeat that changes only the output wakes no blocking query, as in Consul.
    pub(super) fn heartbeat(&mut self, row: &Row, target: &Target) -> Result<(), Refusal> {
        let (Some(old), Target::Check(beat)) = (row.check(), target) else {
            return Err(Refusal::Missing);
        };
        if !matches!(old.monitor, Monitor::Ttl(_)) {
            return Err(Refusal::Conflict(format!(
                "CheckID {:?} does not have associated TTL",
                old.id
            )));
        }
        let mut new = Check { status: beat.status, output: beat.output.clone(), ..old.clone() };
        self.restart_ttl(&mut new);
        if new.status == old.status {
            self.table.amend(row, Value::Check(new.into()));
        } else {
            self.set(new);
        }
        Ok(())
    }

    pub(super) fn on_ttl_over(&mut self, check: &Check) {
        let output = match check.output.as_str() {
            "" => "TTL expired".into(),
            last if last.starts_with("TTL expired") => last.into(),
            last => format!("TTL expired (last output before timeout follows): {last}"),
        };
        self.set(Check { status: Health::Critical, output, ttl_timer: 0, ..check.clone() });
    }
}

/// Checks that a service with these tags, or with an empty id a node, can have its checks and `more`.
pub(super) fn require_room(
    table: &Table,
    node: &str,
    service_id: &str,
    tags: &[String],
    more: u64,
) -> Result<(), Refusal> {
    let count = table.count(key::checks_of(node, service_id)) + more;
    let bytes: usize = tags.iter().map(|tag| size_of::<[u64; 3]>() + tag.len()).sum();
    if count > CHECKS_MAX || count * bytes as u64 > TAG_BYTES_MAX {
        let limits =
            format!("{CHECKS_MAX} checks, and {TAG_BYTES_MAX} bytes of tags in all its checks");
        return Err(Refusal::Conflict(format!("a node or a service can have at most {limits}")));
    }
    Ok(())
}
