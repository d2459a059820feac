//! Models the agents that run on catalog nodes.

use super::acl::Caller;
use super::state::{CONFLICT, ConsulModel, on_node, require};
use super::table::Rows;
use base::Revision;
use consul::Liveness::{Alive, Failed, Left, Suspect, Unresponsive};
use consul::{
    AgentRun, Check, Enrollment, Failure, Health, HeartbeatContext, Liveness, Node, Op, Presence,
    Rejection, Resource, Service, Target, Update, Uuid, Verb,
};

const THREE_DAYS_MS: u64 = 259_200_000;

/// Returns true if the agent that sent a heartbeat may take over the node name from `old`, ignoring
/// boot IDs.
fn is_free(old: &Presence, heartbeat: &Enrollment) -> bool {
    let Enrollment { node, started_ms, .. } = heartbeat;
    let is_same_run = old.id == node.id && old.agent.started_ms == *started_ms;
    let is_same_host =
        old.id == node.id && old.address == node.address && old.agent.node == node.name;
    match old.liveness {
        Left => !is_same_run,
        Failed => true,
        Suspect if old.extensions > 0 => old.id == node.id && old.agent.node == node.name,
        Suspect | Unresponsive => is_same_host,
        Alive => is_same_host && old.agent.started_ms <= *started_ms,
    }
}

fn is_replaced(old: &Presence, new: &Node) -> bool {
    old.liveness == Suspect && old.extensions >= 5 && old.id != new.id
}

impl ConsulModel {
    fn agent(&self, node: &str) -> Option<Presence> {
        self.agents.get(&node.to_ascii_lowercase()).cloned()
    }

    fn current(&self, agent: &AgentRun) -> Option<Presence> {
        self.agent(&agent.node).filter(|it| it.agent == *agent && it.liveness != Left)
    }

    /// Requires write permission for the node name, both as given in the request and as stored.
    pub(super) fn must_write_node(&self, caller: &Caller, name: &str) -> Result<(), Rejection> {
        caller.must_write(Resource::Node, name)?;
        caller.must_write(Resource::Node, self.node(name).map_or(name, |it| &it.name))
    }

    fn enter(&mut self, agent: Presence, liveness: Liveness) {
        let tenths = match liveness {
            Alive => 22,
            Suspect if agent.extensions == 0 => 15,
            Suspect => 50,
            Unresponsive => 163,
            Failed | Left => 0,
        };
        let ms = if tenths == 0 {
            THREE_DAYS_MS
        } else {
            (agent.interval_ms * tenths).div_ceil(10).max(1)
        };
        let timer = self.start_timer(ms);
        let key = agent.agent.node.to_ascii_lowercase();
        self.agents.set(key, Presence { liveness, timer, ..agent }, &mut self.clock);
    }

    pub(super) fn enroll(
        &mut self,
        caller: &Caller,
        heartbeat: &Enrollment,
    ) -> Result<Rows, Rejection> {
        self.must_write_node(caller, &heartbeat.node.name)?;
        let old = self.agent(&heartbeat.node.name);
        require(old.is_none_or(|old| is_free(&old, heartbeat)), CONFLICT)?;
        Ok(self.admit(heartbeat, None))
    }

    pub(super) fn heartbeat(
        &mut self,
        caller: &Caller,
        heartbeat: &Enrollment,
        context: &HeartbeatContext,
    ) -> Result<Rows, Rejection> {
        let node = &heartbeat.node;
        let key = node.name.to_ascii_lowercase();
        self.must_write_node(caller, &node.name)?;
        let recorded = self.boot_ids.get(&key).copied();
        let old = self.agent(&key);
        let last_change = match &old {
            Some(old) => {
                let has_same_data = old.id == node.id && old.agent.node == node.name;
                let is_same_run = old.id == node.id && old.agent.started_ms == heartbeat.started_ms;
                let is_same_boot = recorded.is_some() && recorded == context.boot_id;
                let may_move = has_same_data
                    && old.liveness != Left
                    && (is_same_run || is_same_boot && old.liveness != Alive);
                require(may_move || is_free(old, heartbeat) || is_replaced(old, node), CONFLICT)?;
                let changes_nothing = is_same_run && old.address == node.address;
                Revision(if changes_nothing { 0 } else { self.agents.index(&key) })
            }
            None => match self.nodes.row(&key).first() {
                Some(row) => row.created,
                None => self.deleted_nodes.get(&key).copied().unwrap_or(Revision(1)),
            },
        };
        require(last_change <= context.seen_revision, Rejection::Stale)?;
        self.fail_if_replaced(node);
        if recorded.is_some() && context.boot_id.is_some() && recorded != context.boot_id {
            self.end_sessions_of(&on_node(&key, "serfHealth"));
        }
        Ok(self.admit(heartbeat, context.boot_id))
    }

    fn admit(&mut self, heartbeat: &Enrollment, boot_id: Option<Uuid>) -> Rows {
        let Enrollment { node, started_ms, interval_ms } = heartbeat.clone();
        let same_run = self
            .agent(&node.name)
            .filter(|it| it.id == node.id && it.agent.started_ms == started_ms);
        let sequence = same_run.map_or(0, |it| it.sequence);
        let key = node.name.to_ascii_lowercase();
        let agent = Presence {
            agent: AgentRun { node: node.name.clone(), started_ms },
            id: node.id.clone(),
            address: node.address.clone(),
            liveness: Alive,
            interval_ms,
            timer: 0,
            extensions: 0,
            sequence,
        };
        self.enter(agent, Alive);
        self.set_node_check(&node.name, Health::Passing);
        self.nodes.set(key.clone(), node, &mut self.clock);
        match boot_id {
            Some(id) => self.boot_ids.set(key.clone(), id, &mut self.clock),
            None => _ = self.boot_ids.remove(&key, &mut self.clock),
        }
        self.agents.row(&key)
    }

    pub(super) fn replace(
        &mut self,
        caller: &Caller,
        heartbeat: &Enrollment,
    ) -> Result<Rows, Rejection> {
        self.must_write_node(caller, &heartbeat.node.name)?;
        self.fail_if_replaced(&heartbeat.node);
        self.enroll(caller, heartbeat)
    }

    fn fail_if_replaced(&mut self, new: &Node) {
        if let Some(old) = self.agent(&new.name).filter(|old| is_replaced(old, new)) {
            let node = old.agent.node.clone();
            self.enter(old, Failed);
            self.set_node_check(&node, Health::Critical);
        }
    }

    pub(super) fn move_agent(&mut self, member: &Node) {
        let Some(old) = self.agent(&member.name) else { return };
        if old.id == member.id && old.liveness != Left && old.address != member.address {
            let moved = Presence { address: member.address.clone(), ..old };
            self.agents.set(member.name.to_ascii_lowercase(), moved, &mut self.clock);
            self.set_address(member);
        }
    }

    pub(super) fn expire_agent(&mut self, key: &String) {
        let Some(old) = self.agent(key) else { return };
        let count = |liveness| self.agents.values().filter(|it| it.liveness == liveness).count();
        let is_spared = count(Suspect) > count(Alive) && old.extensions < 120;
        let node = old.agent.node.clone();
        match old.liveness {
            Alive => self.enter(old, Suspect),
            Suspect if is_spared => {
                self.enter(Presence { extensions: old.extensions + 1, ..old }, Suspect)
            }
            Suspect | Unresponsive => {
                let next = if old.liveness == Suspect { Unresponsive } else { Failed };
                self.enter(old, next);
                self.set_node_check(&node, Health::Critical);
            }
            Failed => self.delete_node(key),
            Left => _ = self.agents.remove(key, &mut self.clock),
        }
    }

    pub(super) fn restart_agent_timers(&mut self) {
        for agent in
            self.agents.values().filter(|it| matches!(it.liveness, Alive | Suspect | Unresponsive))
        {
            self.timers.renew(agent.timer, self.log_time);
        }
    }

    pub(super) fn reconcile(
        &mut self,
        caller: &Caller,
        agent: &AgentRun,
        sequence: u64,
        update: &Update,
    ) -> Result<(), Vec<Failure>> {
        let node = &agent.node;
        if !matches!(update, Update::Define { .. }) {
            caller.must_write(Resource::Node, node)?;
        }
        require(self.current(agent).is_some_and(|it| it.sequence < sequence), Rejection::Stale)?;
        match update {
            Update::Define { service, checks } => {
                let service = service.iter().map(|it| {
                    Target::Service(Service { node: node.clone(), ..*it.clone() }.into())
                });
                let checks = checks
                    .iter()
                    .map(|it| Target::Check(Check { node: node.clone(), ..it.clone() }.into()));
                let ops: Vec<Op> = service.chain(checks).map(|it| Op::new(Verb::Set, it)).collect();
                return self.transact(caller, &ops).map(drop);
            }
            Update::Report(reports) => {
                for report in reports.iter().filter(|it| it.id != "serfHealth") {
                    let key = on_node(node, &report.id);
                    // A change to only the output is visible immediately, but does not advance the
                    // index.
                    self.checks.amend(&key, |it| it.output.clone_from(&report.output));
                    let check = self.checks.get(&key).cloned();
                    check
                        .into_iter()
                        .for_each(|it| self.set_check(Check { status: report.status, ..it }));
                }
            }
            Update::Remove { services, checks } => {
                services
                    .iter()
                    .filter(|id| *id != "consul")
                    .for_each(|id| self.delete_service(&on_node(node, id)));
                self.delete_checks(|it| {
                    it.node.eq_ignore_ascii_case(node)
                        && it.id != "serfHealth"
                        && checks.contains(&it.id)
                });
            }
        }
        self.agents.amend(&node.to_ascii_lowercase(), |it| it.sequence = sequence);
        Ok(())
    }

    pub(super) fn leave(&mut self, caller: &Caller, agent: &AgentRun) -> Result<(), Rejection> {
        caller.must_write(Resource::Node, &agent.node)?;
        if let Some(old) = self.current(agent) {
            self.delete_node(&agent.node);
            self.enter(old, Left);
        }
        Ok(())
    }

    pub(super) fn force_leave(
        &mut self,
        caller: &Caller,
        node: &str,
        prunes: bool,
    ) -> Result<(), Rejection> {
        caller.must_write(Resource::Operator, "")?;
        let mut old = self.agent(node).ok_or(Rejection::Missing)?;
        match old.liveness {
            Left if prunes => _ = self.agents.remove(&node.to_ascii_lowercase(), &mut self.clock),
            Alive | Left => {}
            _ if prunes => self.delete_node(node),
            _ => {
                self.delete_node(node);
                old.agent.started_ms = 0;
                self.enter(old, Left);
            }
        }
        Ok(())
    }
}
