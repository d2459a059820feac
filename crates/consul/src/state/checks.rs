//! The operations on health checks, their timers, and the members that run them.

use super::table::{Table, allow};
use crate::acl::{Resource, Rights};
use crate::catalog::{Check, Health, Monitor};
use crate::key::{self, Topic};
use crate::request::{Report, Target};
use crate::response::Refusal;
use crate::row::{Row, Value};
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

/// The checks of a runner move to the others when it has not renewed its timer for so long.
pub const RUNNER_TTL_MS: u64 = 3000;

/// The limit on the checks of a service, and on those of a node itself: each instance is listed with them.
const CHECKS_MAX: u64 = 128;

/// Each check has a copy of the tags of its service. This is the limit on all copies of one service.
const TAG_BYTES_MAX: u64 = 256 << 10;

impl Table {
    pub(super) fn check(&self, node: &str, id: &str) -> Option<&Check> {
        self.get(&key::on_node(key::CHECKS, node, id))?.check()
    }

    /// Stores a check as a client defines it.
    pub(super) fn define_check(
        &mut self,
        rights: &Rights,
        check: &Check,
        keeps_status: bool,
    ) -> Result<(), Refusal> {
        let mut new =
            Check { node: self.require_node(&check.node)?, is_suspected: false, ..check.clone() };
        (new.service_name, new.service_tags, new.ttl_timer, new.critical_timer) =
            Default::default();
        if check.service_id.is_empty() {
            allow(rights.writes(Resource::Node, &new.node))?;
        } else {
            let service = self.get(&key::on_node(key::SERVICES, &check.node, &check.service_id));
            let missing =
                || Refusal::Conflict(format!("ServiceID {:?} does not exist", check.service_id));
            let service = service.and_then(|row| row.service()).ok_or_else(missing)?;
            allow(rights.writes(Resource::Service, &service.name))?;
            (new.service_name, new.service_tags) = (service.name.clone(), service.tags.clone());
        }
        if let Some(old) = self.check(&check.node, &check.id).cloned() {
            if keeps_status {
                (new.status, new.output) = (old.status, old.output);
            }
            if new.monitor == old.monitor {
                (new.ttl_timer, new.is_suspected) = (old.ttl_timer, old.is_suspected);
            }
            if new.deregister_after_ms == old.deregister_after_ms {
                new.critical_timer = old.critical_timer;
            }
        }
        let is_new =
            self.check(&check.node, &check.id).is_none_or(|old| old.service_id != new.service_id);
        self.require_room((&new.node, &new.service_id), &new.service_tags, is_new.into())?;
        self.restart_ttl(&mut new);
        self.set_check(new);
        Ok(())
    }

    /// Checks that a service with these tags, or with an empty id a node, can have its checks and `more`.
    pub(super) fn require_room(
        &self,
        (node, service_id): (&str, &str),
        tags: &[String],
        more: u64,
    ) -> Result<(), Refusal> {
        let count = self.count(key::checks_of(node, service_id)) + more;
        let bytes: usize = tags.iter().map(|tag| size_of::<[u64; 3]>() + tag.len()).sum();
        if count > CHECKS_MAX || count * bytes as u64 > TAG_BYTES_MAX {
            let limits =
                format!("{CHECKS_MAX} checks, and {TAG_BYTES_MAX} bytes of tags in all its checks");
            return Err(Refusal::Conflict(format!(
                "a node or a service can have at most {limits}"
            )));
        }
        Ok(())
    }

    fn restart_ttl(&mut self, check: &mut Check) {
        match check.monitor {
            Monitor::Ttl(ms) if check.ttl_timer == 0 => {
                check.ttl_timer =
                    self.start_timer(ms, &key::on_node(key::CHECKS, &check.node, &check.id));
            }
            _ => self.timers.renew(check.ttl_timer, self.log_time),
        }
    }

    /// Stores a check, and does what follows from its status.
    pub(super) fn set_check(&mut self, mut new: Check) {
        let key = key::on_node(key::CHECKS, &new.node, &new.id);
        if new.status != Health::Critical || new.service_id.is_empty() {
            new.critical_timer = 0;
        } else if new.critical_timer == 0 {
            new.critical_timer = self.start_timer(new.deregister_after_ms, &key);
        }
        let row = self.get(&key).cloned();
        if let Some((row, old)) = row.as_ref().and_then(|row| Some((row, row.check()?))) {
            let timers = [(old.ttl_timer, new.ttl_timer), (old.critical_timer, new.critical_timer)];
            timers
                .into_iter()
                .filter(|(old, new)| old != new)
                .for_each(|(old, _)| _ = self.stop_timer(old));
            if old.is_suspected != new.is_suspected {
                self.touch(Topic::Probes);
            }
            let Check { ttl_timer, critical_timer, is_suspected, .. } = new;
            if new == (Check { ttl_timer, critical_timer, is_suspected, ..old.clone() }) {
                return self.amend(row, Value::Check(new.into()));
            }
            self.unlist_check(old);
        }
        self.set(key.clone(), Value::Check(new.clone().into()));
        self.link(&key::checks_of(&new.node, &new.service_id), &key);
        if new.probe().is_some() {
            self.link(key::PROBES.as_bytes(), &key);
        }
        self.on_check_changed(&new);
        if base::mutant!(CriticalCheckKeepsSession, new.status == Health::Critical, false) {
            self.end_sessions_of(&new.node, &new.id);
        }
    }

    fn unlist_check(&mut self, check: &Check) {
        let key = key::on_node(key::CHECKS, &check.node, &check.id);
        self.unlink(&key::checks_of(&check.node, &check.service_id), &key);
        self.unlink(key::PROBES.as_bytes(), &key);
        self.on_check_changed(check);
    }

    fn on_check_changed(&mut self, check: &Check) {
        self.touch(Topic::Checks);
        if check.probe().is_some() {
            self.touch(Topic::Probes);
        }
        if check.service_id.is_empty() {
            self.touch_node_and_services(&check.node);
        } else {
            self.touch(Topic::Node(&check.node));
            base::mutant!(CheckWakesNoQuery, self.touch(Topic::Service(&check.service_name)), ());
        }
    }

    pub(super) fn delete_check(&mut self, check: &Check) {
        self.stop_timer(check.ttl_timer);
        self.stop_timer(check.critical_timer);
        self.unlist_check(check);
        self.remove(&key::on_node(key::CHECKS, &check.node, &check.id));
        self.end_sessions_of(&check.node, &check.id);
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
            self.amend(row, Value::Check(new.into()));
        } else {
            self.set_check(new);
        }
        Ok(())
    }

    pub(super) fn on_check_timer(&mut self, check: &Check, timer: i64) {
        if timer == check.ttl_timer {
            let output = match check.output.as_str() {
                "" => "TTL expired".into(),
                last if last.starts_with("TTL expired") => last.into(),
                last => format!("TTL expired (last output before timeout follows): {last}"),
            };
            self.set_check(Check {
                status: Health::Critical,
                output,
                ttl_timer: 0,
                ..check.clone()
            });
        } else if let Some(service) =
            self.get(&key::on_node(key::SERVICES, &check.node, &check.service_id)).cloned()
        {
            self.delete_row(&service);
        }
    }

    pub(super) fn join(&mut self, member: u64) -> Vec<Arc<Row>> {
        let key = key::of(key::RUNNERS, format_args!("{member:016x}"));
        if let Some(&Value::Runner { timer, .. }) = self.get(&key).map(|row| &row.value) {
            self.timers.renew(timer, self.log_time);
        } else {
            let timer = self.start_timer(RUNNER_TTL_MS, &key);
            self.set(key.clone(), Value::Runner { member, timer });
            self.touch(Topic::Probes);
        }
        self.cloned(&key)
    }

    pub(super) fn leave(&mut self, runner: &[u8]) {
        self.remove(runner);
        self.touch(Topic::Probes);
    }

    pub(super) fn report(&mut self, member: u64, reports: &[Report]) {
        let member_of = |row: &Arc<Row>| {
            if let Value::Runner { member, .. } = row.value { Some(member) } else { None }
        };
        let runners: Vec<u64> = self.scan(key::RUNNERS).filter_map(member_of).collect();
        for Report { node, id, probe, status, output } in reports {
            let check = self
                .check(node, id)
                .filter(|it| it.probe().is_some_and(|it| it.fingerprint() == *probe));
            let Some((check, turn)) =
                check.and_then(|it| Some((it, it.turn_of(member, &runners)?)))
            else {
                continue;
            };
            let (after, is_suspected) = check.after(turn, *status);
            let output = if after == *status { output } else { &check.output }.clone();
            self.set_check(Check { status: after, is_suspected, output, ..check.clone() });
        }
    }
}
