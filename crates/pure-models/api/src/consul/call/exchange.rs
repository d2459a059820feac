//! The state machine that drives a [`Call`] to completion. It handles retries, renewals, blocking
//! queries and the consistency headers.
//!
//! A driver performs each [`Step`] and passes the result to the method named in that step's
//! documentation. The server and the simulator each implement a driver.

use super::evaluation::Evaluation;
use super::{Blocking, Call, Cluster, ClusterRender, NamedServer, Render};
use crate::consul::reply::Reply;
use alloc::boxed::Box;
use alloc::string::ToString;
use base::Revision;
use base::consistency::Freshness;
use consul::{
    Action, Command, Health, Liveness, Permit, Query, Read, Rejection, Resource, Response, Secret,
    WatchFilter,
};
use core::mem::take;
use core::ops::ControlFlow;
use core::time::Duration;
use model::{BadRequest, Consistency, RequestError, Unavailable, UnknownOutcome};

/// The maximum number of attempts for a read whose response was lost to a leader change or a broken
/// connection.
const ATTEMPTS_MAX: usize = 4;

/// The pause after a read that did not complete a blocking query. It limits the load caused by
/// unrelated changes.
const PAUSE: Duration = Duration::from_millis(20);

/// The value reported in `X-Consul-LastContact` when the time is unknown, which is the maximum
/// possible value.
const NO_CONTACT: Duration = Duration::from_millis(u32::MAX as u64);

/// The next action for the driver to perform.
#[derive(Debug)]
pub enum Step {
    /// Read from the keyspace, then call [`Exchange::on_result`]. For a blocking query, a driver
    /// may call [`Exchange::on_evaluation`] instead.
    Read {
        /// The query to execute.
        query: Query,
        /// The required consistency level.
        level: Consistency,
    },
    /// Execute a write, then call [`Exchange::on_result`].
    Write(Box<Command>),
    /// Wait for a change, then call [`Exchange::on_wait_ended`].
    Wait(Wait),
    /// Fetch the cluster description, then call [`Exchange::on_cluster`].
    DescribeCluster,
    /// Remove a server, then call [`Exchange::on_removed`].
    RemoveServer(NamedServer),
    /// Query the node's last contact with the keyspace leader, then call [`Exchange::on_contact`].
    FindContact,
    /// Send this response. This completes the exchange.
    Reply(Reply),
}

/// The parameters for waiting on the next change that may affect a blocking query.
#[derive(Clone, Debug)]
pub struct Wait {
    /// The delay before opening the watch.
    pub pause: Duration,
    /// The changes to watch for.
    pub filter: WatchFilter,
    /// The revision after which the watch starts.
    pub after: Revision,
}

/// The reason why a [`Wait`] ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum WaitEnd {
    /// A matching change was made at the given revision.
    Change(Revision),
    /// The [`Exchange::time_limit`] was reached.
    Deadline,
    /// The watch failed, or the node lost its leader. This ends the wait so that a lock holder
    /// finds out that its node is partitioned.
    Interrupted,
    /// The node is shutting down.
    Shutdown,
}

/// The result of a read or write.
#[derive(Clone, Debug)]
pub struct Served {
    /// The keyspace's response.
    pub response: Response,
    /// How up to date the response is.
    pub freshness: Freshness,
}

/// A node's view of the keyspace leader.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Contact {
    /// Whether a leader is known.
    pub has_leader: bool,
    /// The time since the node last had contact with a leader.
    pub age: Duration,
}

/// A call in progress. The default value is a completed exchange.
#[derive(Default)]
pub struct Exchange {
    stage: Stage,
    /// The in-flight read, if any.
    attempt: Option<Attempt>,
}

struct Attempt {
    query: Query,
    level: Consistency,
    number: usize,
}

/// The state of an exchange, which determines how the next result is handled.
#[derive(Default)]
enum Stage {
    /// Waiting for a read, whose result becomes the response.
    Reading(Render),
    /// Waiting for a result that becomes the response, without the read headers.
    Final(Render),
    /// Waiting for the lookup of the timer to renew.
    Lookup { token: Option<Secret>, otherwise: Option<Box<Command>>, render: Render },
    /// Waiting for the renewal of the timer in `found`.
    Renewal { found: Response, otherwise: Option<Box<Command>>, render: Render },
    /// Waiting for a write. If the cluster version is too low for the command, `fallback` is
    /// written instead.
    Trying { fallback: Box<Command>, render: Render },
    /// Running a blocking query.
    Held(Box<Held>),
    /// Waiting for the cluster description.
    Cluster { query: Option<Query>, render: ClusterRender },
    /// Waiting for the caller's permissions, and then for the server's removal.
    Removal { server: NamedServer, command: Option<Box<Command>> },
    /// Waiting for the leader contact, which is needed to complete the headers of this response.
    Contact(Reply),
    #[default]
    Over,
}

/// The state of a blocking query.
struct Held {
    query: Query,
    level: Consistency,
    render: Render,
    blocking: Blocking,
    /// The parameters for the next wait.
    wait: Wait,
    /// Whether the last result was linearizable.
    was_linearizable: bool,
    purpose: Purpose,
}

impl Held {
    fn evaluate(&self, Served { response, freshness }: &Served) -> Evaluation {
        Evaluation::new(response, freshness.linearizable, (self.render)(response))
    }
}

/// The reason why a blocking query is reading.
#[derive(Clone, Copy)]
enum Purpose {
    /// To check for a changed result, at the query's consistency level.
    Compare,
    /// To check for a changed result using the local state, provided that it includes the given
    /// revision.
    CompareLocally(Revision),
    /// To produce the final result after the wait time has elapsed.
    End,
}

impl core::fmt::Debug for Exchange {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_struct("Exchange").finish_non_exhaustive()
    }
}

impl Exchange {
    /// Starts an exchange, and returns it along with its first step.
    #[must_use]
    pub fn begin(call: Call) -> (Self, Step) {
        let mut exchange = Self::default();
        let step = match call {
            Call::Write { command, render } => exchange.write(command.into(), render),
            Call::Renew { lookup, otherwise, render } => {
                // A stale read is safe for heartbeats. An outdated agent row either has an expired
                // timer or results in a write, and the leader has the final say in both cases.
                let level = if otherwise.is_some() {
                    Consistency::EVENTUAL
                } else {
                    Consistency::LINEARIZABLE
                };
                let stage = Stage::Lookup {
                    token: lookup.token,
                    otherwise: otherwise.map(Box::new),
                    render,
                };
                exchange.read(stage, lookup, level)
            }
            Call::Read { query, level, blocking, render } => {
                match blocking.and_then(|it| Some((it, WatchFilter::of(&query.read)?))) {
                    None => exchange.read(Stage::Reading(render), query, level),
                    Some((blocking, filter)) => {
                        let wait = Wait { pause: Duration::ZERO, filter, after: Revision::ZERO };
                        let purpose = Purpose::Compare;
                        let held = Held {
                            query,
                            level,
                            render,
                            blocking,
                            wait,
                            was_linearizable: false,
                            purpose,
                        };
                        exchange.read_again(held.into(), purpose)
                    }
                }
            }
            Call::Remove { rights, server, command } => {
                let stage = Stage::Removal { server, command: command.map(Box::new) };
                exchange.read(stage, rights, Consistency::LINEARIZABLE)
            }
            Call::Cluster { query, render } => {
                exchange.stage = Stage::Cluster { query, render };
                Step::DescribeCluster
            }
        };
        (exchange, step)
    }

    /// Returns the maximum wait time of a blocking query, measured from its start. Returns `None`
    /// for all other calls.
    #[must_use]
    pub fn time_limit(&self) -> Option<Duration> {
        if let Stage::Held(held) = &self.stage { Some(held.blocking.wait) } else { None }
    }

    /// Returns the [`Reply::fingerprint`] of the result that the client already has, once a
    /// blocking query has observed it. From then on, the query only completes early with a
    /// different result.
    #[must_use]
    pub fn result_of_client(&self) -> Option<u64> {
        if let Stage::Held(held) = &self.stage { held.blocking.content } else { None }
    }

    /// Returns the size of the rendered response, whether it is in `step` or still held by the
    /// exchange.
    #[must_use]
    pub fn reply_bytes(&self, step: &Step) -> usize {
        match (step, &self.stage) {
            (Step::Reply(reply), _) | (_, Stage::Contact(reply)) => reply.body.len(),
            _ => 0,
        }
    }

    /// Handles the result of a [`Step::Read`] or [`Step::Write`].
    pub fn on_result(&mut self, result: Result<Served, RequestError>) -> Step {
        if let Stage::Held(held) = &self.stage {
            return self.on_evaluation(result.map(|it| held.evaluate(&it)));
        }
        let result = match self.end_attempt(result) {
            ControlFlow::Continue(result) => result,
            ControlFlow::Break(retry) => return retry,
        };
        let (stage, Served { response, freshness }) = match (take(&mut self.stage), result) {
            (
                Stage::Trying { fallback, render },
                Err(RequestError::Bad(BadRequest::NeedsUpgrade)),
            ) => {
                return self.write(fallback, render);
            }
            (
                Stage::Lookup { otherwise: Some(heartbeat), render, .. },
                Err(RequestError::Bad(BadRequest::NeedsUpgrade)),
            ) => {
                return self.look_up_without_context(*heartbeat, render);
            }
            (_, Err(why)) => return Step::Reply(why.into()),
            (stage, Ok(served)) => (stage, served),
        };
        let is_rejected = response.rejection().is_some();
        match stage {
            Stage::Reading(render) => self.reply_to_read(render(&response), freshness.linearizable),
            Stage::Lookup { token, otherwise, render } if !is_rejected => {
                match (timer_in(&response, otherwise.as_deref()), otherwise) {
                    (Some(timer), otherwise) => {
                        let renewal = Query { token, read: Read::Renew(timer) };
                        let stage = Stage::Renewal { found: response, otherwise, render };
                        self.read(stage, renewal, Consistency::LINEARIZABLE)
                    }
                    (None, Some(command)) => self.write_instead(command, &response, render),
                    (None, None) => Step::Reply(render(&response)),
                }
            }
            Stage::Renewal { found, render, .. } if !is_rejected => Step::Reply(render(&found)),
            Stage::Renewal { otherwise: Some(command), render, .. } => self.write(command, render),
            Stage::Final(render)
            | Stage::Trying { render, .. }
            | Stage::Lookup { render, .. }
            | Stage::Renewal { render, .. } => Step::Reply(render(&response)),
            Stage::Removal { server, command } => {
                if let Some(why) = response.rejection() {
                    return Step::Reply(why.clone().into());
                }
                let permit = Permit::of(response.rows);
                if !permit.writes(Resource::Operator, "") {
                    // Submit the command anyway. The state machine denies it too, and the denial is
                    // audited.
                    return match command {
                        Some(command) => {
                            self.write(command, Box::new(|_| Rejection::Denied.into()))
                        }
                        None => Step::Reply(Rejection::Denied.into()),
                    };
                }
                self.stage = Stage::Removal { server: server.clone(), command };
                Step::RemoveServer(server)
            }
            Stage::Cluster { .. } | Stage::Held(_) | Stage::Contact(_) | Stage::Over => {
                unexpected_step()
            }
        }
    }

    /// Renders the result of a blocking query's [`Step::Read`]. Returns `None` for all other calls.
    #[must_use]
    pub fn evaluate(&self, served: &Served) -> Option<Evaluation> {
        if let Stage::Held(held) = &self.stage { Some(held.evaluate(served)) } else { None }
    }

    /// Handles the rendered result of a blocking query's [`Step::Read`].
    ///
    /// The result may come from another exchange with the same caller, query, consistency level and
    /// [rendering key](crate::consul::rendering_key), if its read began after this step was
    /// returned.
    pub fn on_evaluation(&mut self, result: Result<Evaluation, RequestError>) -> Step {
        let result = match self.end_attempt(result) {
            ControlFlow::Continue(result) => result,
            ControlFlow::Break(retry) => return retry,
        };
        let Stage::Held(held) = take(&mut self.stage) else { return unexpected_step() };
        self.on_held_result(held, result)
    }

    /// Breaks with the next attempt if a read should be retried, and otherwise continues with the
    /// result to handle.
    fn end_attempt<T>(
        &mut self,
        result: Result<T, RequestError>,
    ) -> ControlFlow<Step, Result<T, RequestError>> {
        ControlFlow::Continue(match (self.attempt.take(), result) {
            (Some(attempt), Err(why)) if is_retryable(why) && attempt.number < ATTEMPTS_MAX => {
                return ControlFlow::Break(
                    self.send(Attempt { number: attempt.number + 1, ..attempt }),
                );
            }
            (Some(_), Err(why)) => Err(without_effect(why)),
            (_, result) => result,
        })
    }

    /// Handles the end of a [`Step::Wait`].
    pub fn on_wait_ended(&mut self, end: WaitEnd) -> Step {
        let Stage::Held(mut held) = take(&mut self.stage) else { return unexpected_step() };
        held.wait.pause = PAUSE;
        match end {
            WaitEnd::Change(revision) => {
                // A lagging replica may report a revision from before the wait started.
                let revision = revision.max(held.wait.after.next());
                // Keep waiting, since a state older than the client's cannot complete its query.
                if held.blocking.is_ahead_of(revision) {
                    return self.wait(held, revision);
                }
                self.read_again(held, Purpose::CompareLocally(revision))
            }
            WaitEnd::Interrupted => self.read_again(held, Purpose::Compare),
            WaitEnd::Deadline => self.read_again(held, Purpose::End),
            WaitEnd::Shutdown => Step::Reply(RequestError::from(Unavailable::NoLeader).into()),
        }
    }

    /// Handles the result of a [`Step::DescribeCluster`].
    pub fn on_cluster(&mut self, cluster: Result<Cluster, RequestError>) -> Step {
        let Stage::Cluster { query, render } = take(&mut self.stage) else {
            return unexpected_step();
        };
        match (cluster, query) {
            (Err(why), _) => Step::Reply(why.into()),
            (Ok(cluster), None) => Step::Reply(render(&cluster, &Response::default())),
            (Ok(cluster), Some(query)) => {
                let render = move |it: &Response| match it.rejection() {
                    Some(why) => why.clone().into(),
                    None => render(&cluster, it),
                };
                self.read(Stage::Final(Box::new(render)), query, Consistency::EVENTUAL)
            }
        }
    }

    /// Handles the result of a [`Step::RemoveServer`], which indicates whether the server existed.
    pub fn on_removed(&mut self, was_server: Result<bool, Reply>) -> Step {
        let Stage::Removal { server, command } = take(&mut self.stage) else {
            return unexpected_step();
        };
        let reply = match was_server {
            Ok(true) => Reply::done(),
            Ok(false) => server.missing(),
            Err(reply) => return Step::Reply(reply),
        };
        let Some(command) = command else { return Step::Reply(reply) };
        let render = move |response: &Response| match response.rejection() {
            None => Reply::done(),
            Some(Rejection::Missing) => reply.clone(),
            Some(why) => why.clone().into(),
        };
        self.write(command, Box::new(render))
    }

    /// Handles the result of a [`Step::FindContact`]. Pass `None` if the node has no information.
    pub fn on_contact(&mut self, contact: Option<Contact>) -> Step {
        let Stage::Contact(reply) = take(&mut self.stage) else { return unexpected_step() };
        let contact = contact.unwrap_or(Contact { has_leader: false, age: NO_CONTACT });
        Step::Reply(with_freshness(reply, contact, "stale"))
    }

    fn on_held_result(
        &mut self,
        mut held: Box<Held>,
        result: Result<Evaluation, RequestError>,
    ) -> Step {
        let result = match (held.purpose, result) {
            // The change was committed after the previous read, so a local read that includes it is
            // at least as fresh.
            (Purpose::CompareLocally(change), Ok(it))
                if it.revision >= change
                    && (held.was_linearizable || held.level == Consistency::EVENTUAL) =>
            {
                Evaluation { is_linearizable: held.was_linearizable, ..it }
            }
            (Purpose::CompareLocally(_), _) => return self.read_again(held, Purpose::Compare),
            (_, Ok(it)) => it,
            (_, Err(why)) => return Step::Reply(why.into()),
        };
        let is_end = matches!(held.purpose, Purpose::End);
        // A replica that is behind the client would return a lower index, so query the leader
        // instead. A node without a replica may use a different replica for each read, so only this
        // final read can be checked.
        if is_end && !result.is_linearizable && held.blocking.is_ahead_of(result.revision) {
            return self.read(Stage::Reading(held.render), held.query, Consistency::LINEARIZABLE);
        }
        if is_end || held.blocking.is_over(&result) {
            return self.reply_to_read(result.reply, result.is_linearizable);
        }
        held.was_linearizable = result.is_linearizable;
        self.wait(held, result.revision)
    }

    fn wait(&mut self, mut held: Box<Held>, after: Revision) -> Step {
        held.wait.after = after;
        let wait = held.wait.clone();
        self.stage = Stage::Held(held);
        Step::Wait(wait)
    }

    fn read_again(&mut self, mut held: Box<Held>, purpose: Purpose) -> Step {
        held.purpose = purpose;
        let level = match purpose {
            Purpose::CompareLocally(_) => Consistency::EVENTUAL,
            Purpose::Compare | Purpose::End => held.level,
        };
        let query = held.query.clone();
        self.read(Stage::Held(held), query, level)
    }

    fn read(&mut self, stage: Stage, query: Query, level: Consistency) -> Step {
        self.stage = stage;
        self.send(Attempt { query, level, number: 1 })
    }

    fn send(&mut self, attempt: Attempt) -> Step {
        let step = Step::Read { query: attempt.query.clone(), level: attempt.level };
        self.attempt = Some(attempt);
        step
    }

    fn write(&mut self, command: Box<Command>, render: Render) -> Step {
        self.stage = match command.without_secret_text() {
            Some(fallback) => Stage::Trying { fallback: fallback.into(), render },
            None => Stage::Final(render),
        };
        Step::Write(command)
    }

    /// Handles a heartbeat the way release 0.2 did, for clusters below version 3.
    fn look_up_without_context(&mut self, heartbeat: Command, render: Render) -> Step {
        let Command { token, action: Action::Heartbeat { enrollment, .. }, .. } = heartbeat else {
            return unexpected_step();
        };
        let lookup = Query { token, read: Read::Presence(enrollment.node.name.clone()) };
        let otherwise =
            Some(Box::new(Command { token, action: Action::Enroll(enrollment), writable: None }));
        self.read(Stage::Lookup { token, otherwise, render }, lookup, Consistency::EVENTUAL)
    }

    /// Writes a renewal's `otherwise` command. A heartbeat may replace the agent that was `found`
    /// by the lookup.
    fn write_instead(&mut self, otherwise: Box<Command>, found: &Response, render: Render) -> Step {
        let old = found.rows.first().and_then(|row| row.presence());
        match &otherwise.action {
            Action::Enroll(heartbeat) if old.is_some_and(|it| it.is_replaced_by(heartbeat)) => {
                let action = Action::Replace(heartbeat.clone());
                let replace = Command { token: otherwise.token, action, writable: None };
                self.stage = Stage::Trying { fallback: otherwise, render };
                Step::Write(replace.into())
            }
            _ => self.write(otherwise, render),
        }
    }

    fn reply_to_read(&mut self, reply: Reply, is_linearizable: bool) -> Step {
        if is_linearizable {
            let contact = Contact { has_leader: true, age: Duration::ZERO };
            return Step::Reply(with_freshness(reply, contact, "consistent"));
        }
        self.stage = Stage::Contact(reply);
        Step::FindContact
    }
}

/// Converts an error for a request that cannot have had any effect, such as a read, so that its
/// outcome is not reported as unknown. A timeout is no sign of a missing leader. A driver that
/// knows of one must report that itself.
#[must_use]
pub const fn without_effect(why: RequestError) -> RequestError {
    match why {
        RequestError::Unknown(UnknownOutcome::TimedOut) => {
            RequestError::Unavailable(Unavailable::ConsistencyNotMet)
        }
        RequestError::Unknown(_) => RequestError::Unavailable(Unavailable::NoLeader),
        other => other,
    }
}

/// Returns true if a failed read may succeed when retried immediately.
const fn is_retryable(why: RequestError) -> bool {
    match why {
        RequestError::Unknown(UnknownOutcome::TimedOut | UnknownOutcome::Stopped) => false,
        RequestError::Unknown(_)
        | RequestError::Unavailable(Unavailable::RightsChanged | Unavailable::Rebuilding) => true,
        _ => false,
    }
}

fn unexpected_step() -> Step {
    Step::Reply(Reply::error(500, "Internal error: received a result for an unexpected step"))
}

fn with_freshness(mut reply: Reply, contact: Contact, level: &str) -> Reply {
    reply.headers.extend([
        ("x-consul-knownleader", contact.has_leader.to_string()),
        ("x-consul-lastcontact", contact.age.as_millis().to_string()),
        ("x-consul-effective-consistency", level.into()),
    ]);
    reply
}

/// Returns the timer that a renewal must restart. Returns `None` if there is no timer, or if an
/// agent's heartbeat would change a row.
fn timer_in(found: &Response, otherwise: Option<&Command>) -> Option<i64> {
    let (heartbeat, boot_id) = match otherwise.map(|it| &it.action) {
        Some(Action::Heartbeat { enrollment, context }) => (enrollment, context.boot_id),
        Some(Action::Enroll(enrollment)) => (enrollment, None),
        _ => return found.rows.first()?.session().map(|it| it.timer).filter(|it| *it != 0),
    };
    let [presence, node, check, boot @ ..] = found.rows.as_slice() else { return None };
    let recorded_boot_id = boot.first().and_then(|row| row.boot_id()).copied();
    let presence = presence.presence().filter(|it| it.is_of(heartbeat))?;
    let changes_nothing = presence.liveness == Liveness::Alive
        && recorded_boot_id == boot_id
        && *node.node()? == heartbeat.node
        && check.check()?.status == Health::Passing;
    changes_nothing.then_some(presence.timer)
}
