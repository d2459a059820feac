//! Executes commands, and manages their timers.

use super::acl::Caller;
use super::state::ConsulModel;
use super::table::Rows;
use base::Revision;
use consul::{
    Action, Command, Event, Failure, Op, Pair, Rejection, Resource, Response, Row, Target, Value,
    Verb,
};
use std::sync::Arc;

const EVENTS_KEPT: usize = 256;

impl ConsulModel {
    /// Returns the current revision.
    #[must_use]
    pub const fn revision(&self) -> Revision {
        Revision(self.clock.commands + 1)
    }

    /// Executes a command at the given log time. It runs on a copy of the state, which is discarded
    /// if the command fails.
    pub fn apply(&mut self, command: &Command, log_time: u64) -> Response {
        let mut draft = Self { log_time, ..self.clone() };
        let result = draft.run(command);
        if result.is_ok() {
            draft.clock.commands += u64::from(core::mem::take(&mut draft.clock.has_changed));
            draft.drop_unused_timers();
            *self = draft;
        }
        self.respond(result)
    }

    /// Restarts the TTL of the session in a response that was returned again for a retry.
    pub fn on_repeated(&mut self, response: &Response, log_time: u64) {
        if let Some(session) = response.rows.first().and_then(|row| row.session()) {
            self.timers.renew(session.timer, log_time);
        }
    }

    pub(super) fn respond(&self, result: Result<Rows, Vec<Failure>>) -> Response {
        let revision = self.revision();
        let empty = Response { revision, index: revision, ..Response::default() };
        match result {
            Ok(rows) => Response { rows, ..empty },
            Err(failures) => Response { failures, ..empty },
        }
    }

    fn run(&mut self, Command { token, action, .. }: &Command) -> Result<Rows, Vec<Failure>> {
        // The ACL bootstrap does not require a token.
        let caller =
            self.identify(token.filter(|_| !matches!(action, Action::Bootstrap { .. })))?;

        match action {
            Action::Txn { ops, wants_rows } => {
                let rows = self.transact(&caller, ops)?;
                return Ok(if *wants_rows { rows } else { Vec::new() });
            }
            Action::CreateSession(session) => return Ok(self.create_session(&caller, session)?),
            Action::DestroySession(id) => self.destroy_session(&caller, *id)?,
            Action::Fire(event) => return Ok(self.fire(&caller, event)?),
            Action::Bootstrap { token, default_policy } => {
                return Ok(self.bootstrap(token, *default_policy)?);
            }
            Action::SetDefaultPolicy(it) => self.set_default_policy(&caller, *it)?,
            Action::CloneToken { original, token } => {
                return Ok(self.clone_token(&caller, *original, token)?);
            }
            Action::SetRole { role, is_update } => {
                return Ok(self.set_role(&caller, role, *is_update)?);
            }
            Action::DeleteRole(id) => self.delete_role(&caller, *id)?,
            Action::SetToken { token, is_update } => {
                return Ok(self.set_token(&caller, token, *is_update)?);
            }
            Action::DeleteToken(accessor) => self.delete_token(&caller, *accessor)?,
            Action::SetPolicy { policy, is_update } => {
                return Ok(self.set_policy(&caller, policy, *is_update)?);
            }
            Action::DeletePolicy(id) => self.delete_policy(&caller, *id)?,
            Action::Members(members) => self.set_members(members),
            Action::MoveAgents(members) => members.iter().for_each(|it| self.move_agent(it)),
            Action::Enroll(heartbeat) => return Ok(self.enroll(&caller, heartbeat)?),
            Action::Replace(heartbeat) => return Ok(self.replace(&caller, heartbeat)?),
            Action::Heartbeat { enrollment, context } => {
                return Ok(self.heartbeat(&caller, enrollment, context)?);
            }
            Action::Reconcile { agent, sequence, update } => {
                self.reconcile(&caller, agent, *sequence, update)?
            }
            Action::Leave(agent) => self.leave(&caller, agent)?,
            Action::ForceLeave { node, prunes } => self.force_leave(&caller, node, *prunes)?,
            Action::Expire { ids } => ids.iter().for_each(|id| self.expire(*id)),
            Action::Renew { new_leader, ids } => {
                self.timers.on_renewals(*new_leader, ids, self.log_time);
                if *new_leader {
                    self.restart_agent_timers();
                }
            }
        }
        Ok(Vec::new())
    }

    /// Executes a transaction. All operations are attempted, even after one has failed.
    pub(super) fn transact(&mut self, caller: &Caller, ops: &[Op]) -> Result<Rows, Vec<Failure>> {
        let mut all = Vec::new();
        let mut failures = Vec::new();
        for (place, op) in (0..).zip(ops) {
            let result = match &op.target {
                Target::Pair { key, value, flags, session } => {
                    let sent = Pair {
                        value: value.clone(),
                        flags: *flags,
                        lock_index: 0,
                        session: *session,
                    };
                    self.on_pair(caller, op, key, sent)
                }
                Target::Node(node) => self.on_node(caller, op, node),
                Target::Service(service) => self.on_service(caller, op, service),
                Target::Check(check) => self.on_check(caller, op, check),
            };
            let is_get = matches!(op.verb, Verb::Get | Verb::GetOrEmpty | Verb::GetTree);
            match result {
                Ok(rows) => all.extend(
                    rows.into_iter().map(|row| if is_get { row } else { without_value(row) }),
                ),
                Err(why) => failures.push(Failure { op: place, why }),
            }
        }
        if failures.is_empty() { Ok(all) } else { Err(failures) }
    }

    fn fire(&mut self, caller: &Caller, event: &Event) -> Result<Rows, Rejection> {
        caller.must_write(Resource::Event, &event.name)?;
        let revision = self.clock.tick();
        self.events.set(revision, event.clone(), &mut self.clock);
        if let [oldest, kept @ ..] = &self.events.keys(|_| true)[..]
            && kept.len() == EVENTS_KEPT
        {
            self.events.remove(oldest, &mut self.clock);
        }
        Ok(self.events.row(&revision))
    }

    /// Starts a timer and returns its ID. IDs start at 1; a duration of 0 starts no timer and
    /// returns 0.
    pub(super) fn start_timer(&mut self, ms: u64) -> i64 {
        if ms == 0 {
            return 0;
        }
        self.timers_started += 1;
        self.timers.start(self.timers_started, ms, self.log_time);
        self.timers_started
    }

    fn drop_unused_timers(&mut self) {
        let mut used: Vec<i64> = self.delays.values().copied().collect();
        used.extend(self.sessions.values().map(|it| it.timer));

        used.extend(self.tokens.values().map(|it| it.timer));
        used.extend(self.agents.values().map(|it| it.timer));
        self.timers.retain(|id| used.contains(&id));
    }

    fn expire(&mut self, timer: i64) {
        if !self.timers.is_over(timer, self.log_time) {
            return;
        }
        self.delays.retain(|_, it| *it != timer);
        self.end_sessions(|it| it.timer == timer);

        for accessor in self.tokens.keys(|it| it.timer == timer) {
            self.tokens.remove(&accessor, &mut self.clock);
        }
        for key in self.agents.keys(|it| it.timer == timer) {
            self.expire_agent(&key);
        }
    }
}

fn without_value(mut row: Arc<Row>) -> Arc<Row> {
    if let Value::Pair(pair) = &mut Arc::make_mut(&mut row).value {
        pair.value.clear();
    }
    row
}
