//! The steps from a [`Call`] to its reply: retries, renewals, blocking queries, and the headers about freshness.
//!
//! A driver performs each [`Step`] and passes the result to the method that the step names. The server and the simulator
//! both do that.

use super::{Blocking, Call, Cluster, ClusterRender, NamedServer, Render};
use crate::consul::reply::Reply;
use alloc::boxed::Box;
use alloc::string::ToString;
use base::Revision;
use base::consistency::Freshness;
use consul::{
    Action, Command, Health, Liveness, Permit, Query, Read, Refusal, Resource, Response, Secret,
    WatchFilter,
};
use core::mem::take;
use core::time::Duration;
use model::{BadRequest, Consistency, RequestError, Unavailable, UnknownOutcome};

/// How often a read is sent whose response was lost with a leader or a connection.
const ATTEMPTS_MAX: usize = 4;

/// The pause after a read that did not end a blocking query. It bounds the work that changes of something else can cause.
const PAUSE: Duration = Duration::from_millis(20);

/// What `X-Consul-LastContact` says if the time is not known: the greatest one.
const NO_CONTACT: Duration = Duration::from_millis(u32::MAX as u64);

/// What the driver does next.
#[derive(Debug)]
pub enum Step {
    /// Read the keyspace; then [`Exchange::on_result`].
    Read {
        /// What to read.
        query: Query,
        /// How current it must be.
        level: Consistency,
    },
    /// Write; then [`Exchange::on_result`].
    Write(Box<Command>),
    /// Wait for a change; then [`Exchange::on_wait_ended`].
    Wait(Wait),
    /// Describe the cluster; then [`Exchange::on_cluster`].
    DescribeCluster,
    /// Remove a server; then [`Exchange::on_removed`].
    RemoveServer(NamedServer),
    /// Ask the node what it knows of the keyspace's leader; then [`Exchange::on_contact`].
    FindContact,
    /// Send this. The exchange is over.
    Reply(Reply),
}

/// A wait for the first change that may concern a blocking query.
#[derive(Clone, Debug)]
pub struct Wait {
    /// The time before the watch is opened.
    pub pause: Duration,
    /// What to watch.
    pub filter: WatchFilter,
    /// The watch begins after this revision.
    pub after: Revision,
}

/// Why a [`Wait`] has ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum WaitEnd {
    /// The state at this revision has a matching change.
    Change(Revision),
    /// [`Exchange::time_limit`] has passed.
    Deadline,
    /// The watch has failed, or the node has lost its leader. The holder of a lock must learn that its node is cut off.
    Interrupted,
    /// The node stops.
    Shutdown,
}

/// The result of a read or a write.
#[derive(Clone, Debug)]
pub struct Served {
    /// The keyspace's response.
    pub response: Response,
    /// How current it is.
    pub freshness: Freshness,
}

/// What a node knows of the leader of the keyspace.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Contact {
    /// Whether there is one.
    pub has_leader: bool,
    /// The time since the node has heard of one.
    pub age: Duration,
}

/// A call that is being served. The default one is over.
#[derive(Default)]
pub struct Exchange {
    stage: Stage,
    /// The read in flight, if there is one.
    attempt: Option<Attempt>,
}

struct Attempt {
    query: Query,
    level: Consistency,
    number: usize,
}

/// What the next result is for.
#[derive(Default)]
enum Stage {
    /// It becomes the reply to a read.
    Reading(Render),
    /// It becomes the reply, without the headers of a read.
    Final(Render),
    /// It shows the timer to renew.
    Lookup { token: Option<Secret>, otherwise: Option<Box<Command>>, render: Render },
    /// It says whether the timer of `found` was renewed.
    Renewal { found: Response, otherwise: Option<Box<Command>>, render: Render },
    /// It becomes the reply, unless the cluster's version is too low for the command. `fallback` is then written instead.
    Trying { fallback: Box<Command>, render: Render },
    /// It belongs to a blocking query.
    Held(Box<Held>),
    /// It describes the cluster.
    Cluster { query: Option<Query>, render: ClusterRender },
    /// It shows the rights of the caller, and then whether the server was removed.
    Removal { server: NamedServer, command: Option<Box<Command>> },
    /// It completes the headers of this reply.
    Contact(Reply),
    #[default]
    Over,
}

/// A blocking query.
struct Held {
    query: Query,
    level: Consistency,
    render: Render,
    blocking: Blocking,
    /// The next wait.
    wait: Wait,
    /// Whether the last result was linearizable.
    was_linearizable: bool,
    purpose: Purpose,
}

/// Why a blocking query reads.
#[derive(Clone, Copy)]
enum Purpose {
    /// To compare, at the level of the query.
    Compare,
    /// To compare the local state, if that has this change.
    CompareLocally(Revision),
    /// The time has passed.
    End,
}

impl core::fmt::Debug for Exchange {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_struct("Exchange").finish_non_exhaustive()
    }
}

impl Exchange {
    /// Returns the exchange and its first step.
    #[must_use]
    pub fn begin(call: Call) -> (Self, Step) {
        let mut exchange = Self::default();
        let step = match call {
            Call::Write { command, render } => exchange.write(command.into(), render),
            Call::Renew { lookup, otherwise, render } => {
                // An old copy of an agent's row has a timer that has ended, or else leads to a write. Both are decided by the leader.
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

    /// For how long, from its beginning, a blocking query may wait. `None` for all other calls.
    #[must_use]
    pub fn time_limit(&self) -> Option<Duration> {
        if let Stage::Held(held) = &self.stage { Some(held.blocking.wait) } else { None }
    }

    /// The [`Reply::fingerprint`] of its client's result, if a blocking query has seen that. It then ends only with another one.
    #[must_use]
    pub fn result_of_client(&self) -> Option<u64> {
        if let Stage::Held(held) = &self.stage { held.blocking.content } else { None }
    }

    /// The size of the reply that is ready, as this step or behind it.
    #[must_use]
    pub fn reply_bytes(&self, step: &Step) -> usize {
        match (step, &self.stage) {
            (Step::Reply(reply), _) | (_, Stage::Contact(reply)) => reply.body.len(),
            _ => 0,
        }
    }

    /// Takes the result of a [`Step::Read`] or a [`Step::Write`].
    pub fn on_result(&mut self, result: Result<Served, RequestError>) -> Step {
        let result = match (self.attempt.take(), result) {
            (Some(attempt), Err(why)) if is_retryable(why) && attempt.number < ATTEMPTS_MAX => {
                return self.send(Attempt { number: attempt.number + 1, ..attempt });
            }
            // A read has no effect, so its outcome is never unknown.
            (Some(_), Err(RequestError::Unknown(_))) => Err(Unavailable::NoLeader.into()),
            (_, result) => result,
        };
        let (stage, Served { response, freshness }) = match (take(&mut self.stage), result) {
            (Stage::Held(held), result) => return self.on_held_result(held, result),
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
        let is_refused = response.refusal().is_some();
        match stage {
            Stage::Reading(render) => self.reply_to_read(render(&response), freshness.linearizable),
            Stage::Lookup { token, otherwise, render } if !is_refused => {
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
            Stage::Renewal { found, render, .. } if !is_refused => Step::Reply(render(&found)),
            Stage::Renewal { otherwise: Some(command), render, .. } => self.write(command, render),
            Stage::Final(render)
            | Stage::Trying { render, .. }
            | Stage::Lookup { render, .. }
            | Stage::Renewal { render, .. } => Step::Reply(render(&response)),
            Stage::Removal { server, command } => {
                if let Some(why) = response.refusal() {
                    return Step::Reply(why.clone().into());
                }
                let permit = Permit::of(response.rows);
                if !permit.writes(Resource::Operator, "") {
                    // The state denies the command too, and that is audited.
                    return match command {
                        Some(command) => self.write(command, Box::new(|_| Refusal::Denied.into())),
                        None => Step::Reply(Refusal::Denied.into()),
                    };
                }
                self.stage = Stage::Removal { server: server.clone(), command };
                Step::RemoveServer(server)
            }
            Stage::Cluster { .. } | Stage::Held(_) | Stage::Contact(_) | Stage::Over => {
                out_of_turn()
            }
        }
    }

    /// Takes the end of a [`Step::Wait`].
    pub fn on_wait_ended(&mut self, end: WaitEnd) -> Step {
        let Stage::Held(mut held) = take(&mut self.stage) else { return out_of_turn() };
        held.wait.pause = PAUSE;
        match end {
            WaitEnd::Change(revision) => {
                // A replica that is behind may report a revision before the wait.
                let revision = revision.max(held.wait.after.next());
                // No state before that of the client ends its query.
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

    /// Takes the result of a [`Step::DescribeCluster`].
    pub fn on_cluster(&mut self, cluster: Result<Cluster, RequestError>) -> Step {
        let Stage::Cluster { query, render } = take(&mut self.stage) else { return out_of_turn() };
        match (cluster, query) {
            (Err(why), _) => Step::Reply(why.into()),
            (Ok(cluster), None) => Step::Reply(render(&cluster, &Response::default())),
            (Ok(cluster), Some(query)) => {
                let render = move |it: &Response| match it.refusal() {
                    Some(why) => why.clone().into(),
                    None => render(&cluster, it),
                };
                self.read(Stage::Final(Box::new(render)), query, Consistency::EVENTUAL)
            }
        }
    }

    /// Takes the result of a [`Step::RemoveServer`]: whether there was such a server.
    pub fn on_removed(&mut self, was_server: Result<bool, Reply>) -> Step {
        let Stage::Removal { server, command } = take(&mut self.stage) else {
            return out_of_turn();
        };
        let reply = match was_server {
            Ok(true) => Reply::done(),
            Ok(false) => server.missing(),
            Err(reply) => return Step::Reply(reply),
        };
        let Some(command) = command else { return Step::Reply(reply) };
        let render = move |response: &Response| match response.refusal() {
            None => Reply::done(),
            Some(Refusal::Missing) => reply.clone(),
            Some(why) => why.clone().into(),
        };
        self.write(command, Box::new(render))
    }

    /// Takes the result of a [`Step::FindContact`]; `None` if the node cannot tell.
    pub fn on_contact(&mut self, contact: Option<Contact>) -> Step {
        let Stage::Contact(reply) = take(&mut self.stage) else { return out_of_turn() };
        let contact = contact.unwrap_or(Contact { has_leader: false, age: NO_CONTACT });
        Step::Reply(with_freshness(reply, contact, "stale"))
    }

    fn on_held_result(
        &mut self,
        mut held: Box<Held>,
        result: Result<Served, RequestError>,
    ) -> Step {
        let (response, is_linearizable) = match (held.purpose, result) {
            // The change was committed after the last read, so a local read of it is as current as that one was.
            (Purpose::CompareLocally(change), Ok(it))
                if it.response.revision >= change
                    && (held.was_linearizable || held.level == Consistency::EVENTUAL) =>
            {
                (it.response, held.was_linearizable)
            }
            (Purpose::CompareLocally(_), _) => return self.read_again(held, Purpose::Compare),
            (_, Ok(it)) => (it.response, it.freshness.linearizable),
            (_, Err(why)) => return Step::Reply(why.into()),
        };
        let is_end = matches!(held.purpose, Purpose::End);
        // A replica that is behind the client would give a lower index, so the leader is asked in its place. A node
        // without a replica may get each read from another one, so only this last read tells.
        if is_end && !is_linearizable && held.blocking.is_ahead_of(response.revision) {
            return self.read(Stage::Reading(held.render), held.query, Consistency::LINEARIZABLE);
        }
        let reply = (held.render)(&response);
        if is_end || held.blocking.is_over(&response, &reply) {
            return self.reply_to_read(reply, is_linearizable);
        }
        held.was_linearizable = is_linearizable;
        self.wait(held, response.revision)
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

    /// Before cluster version 3, a heartbeat is served as release 0.2 serves it.
    fn look_up_without_context(&mut self, heartbeat: Command, render: Render) -> Step {
        let Command { token, action: Action::Heartbeat { enrollment, .. } } = heartbeat else {
            return out_of_turn();
        };
        let lookup = Query { token, read: Read::Presence(enrollment.node.name.clone()) };
        let otherwise = Some(Box::new(Command { token, action: Action::Enroll(enrollment) }));
        self.read(Stage::Lookup { token, otherwise, render }, lookup, Consistency::EVENTUAL)
    }

    /// Writes the `otherwise` of a renewal. A heartbeat may replace the agent that the lookup has `found`.
    fn write_instead(&mut self, otherwise: Box<Command>, found: &Response, render: Render) -> Step {
        let old = found.rows.first().and_then(|row| row.presence());
        match &otherwise.action {
            Action::Enroll(heartbeat) if old.is_some_and(|it| it.is_replaced_by(heartbeat)) => {
                let action = Action::Replace(heartbeat.clone());
                let replace = Command { token: otherwise.token, action };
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

/// Whether a read may succeed at once if it is sent again.
const fn is_retryable(why: RequestError) -> bool {
    match why {
        RequestError::Unknown(UnknownOutcome::TimedOut | UnknownOutcome::Stopped) => false,
        RequestError::Unknown(_)
        | RequestError::Unavailable(Unavailable::RightsChanged | Unavailable::Rebuilding) => true,
        _ => false,
    }
}

fn out_of_turn() -> Step {
    Step::Reply(Reply::error(500, "Internal error: a result belongs to no step"))
}

fn with_freshness(mut reply: Reply, contact: Contact, level: &str) -> Reply {
    reply.headers.extend([
        ("x-consul-knownleader", contact.has_leader.to_string()),
        ("x-consul-lastcontact", contact.age.as_millis().to_string()),
        ("x-consul-effective-consistency", level.into()),
    ]);
    reply
}

/// The timer that a renewal has to restart. `None` if there is none, or if the heartbeat of an agent changes some row.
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
