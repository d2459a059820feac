//! The steps by which a node serves one call. They are those of `server/src/frontend/consul`, in `http` and `blocking`.

use api::consul::{Blocking, Call, Render, Reply};
use base::Revision;
use consul::{Command, Query, Read, Response, WatchFilter};
use model::{Consistency, RequestError};

/// What the node does next.
pub(super) enum Step {
    Read(Query, Consistency),
    Write(Command),
    /// Watch for the first change after this revision.
    Wait(WatchFilter, Revision),
    Reply(Reply),
}

/// A call that is being served.
pub(super) struct Exchange {
    render: Render,
    stage: Stage,
    /// The rest is for blocking queries.
    hold: Option<Hold>,
    /// Its time has passed.
    pub(super) is_due: bool,
    /// See [`crate::check::consul::Poll`].
    pub(super) could_compare: bool,
}

/// What the next response is for.
enum Stage {
    /// It becomes the reply.
    Last,
    /// It shows the timer to renew.
    Lookup {
        otherwise: Option<Command>,
    },
    Renewal {
        found: Response,
        otherwise: Option<Command>,
    },
    /// It may end a blocking query.
    Holding,
    /// The same, if the local state has this change.
    After(Revision),
    /// It is the result at the end of the wait.
    Ending,
}

struct Hold {
    query: Query,
    level: Consistency,
    filter: WatchFilter,
    blocking: Blocking,
    known: Revision,
}

impl Exchange {
    /// `known` is the index that the request carries. `None` for a call about the cluster.
    pub(super) fn begin(call: Call, known: Revision) -> Option<(Self, Step)> {
        let mut hold = None;
        let (render, stage, step) =
            match call {
                Call::Write { command, render } => (render, Stage::Last, Step::Write(command)),
                Call::Renew { lookup, otherwise, render } => (
                    render,
                    Stage::Lookup { otherwise },
                    Step::Read(lookup, Consistency::LINEARIZABLE),
                ),
                Call::Read { query, level, blocking, render } => {
                    hold = blocking.zip(WatchFilter::of(&query.read)).map(|(blocking, filter)| {
                        Hold { query: query.clone(), level, filter, blocking, known }
                    });
                    let stage = if hold.is_some() { Stage::Holding } else { Stage::Last };
                    (render, stage, Step::Read(query, level))
                }
                Call::Cluster { .. } => return None,
            };
        let (is_due, could_compare) = (false, false);
        Some((Self { render, stage, hold, is_due, could_compare }, step))
    }

    /// Takes the result of a read or a write.
    pub(super) fn on_result(&mut self, result: Result<Response, RequestError>) -> Step {
        match (core::mem::replace(&mut self.stage, Stage::Last), result) {
            (Stage::After(change), Ok(it)) if it.revision >= change => self.on_holding(&it),
            (Stage::After(_), _) => self.read(Stage::Holding, None),
            (_, Err(why)) => Step::Reply(why.into()),
            (Stage::Holding, Ok(it)) => self.on_holding(&it),
            (Stage::Lookup { otherwise }, Ok(found)) if found.refusal().is_none() => {
                let Some(timer) = Call::timer(&found, otherwise.as_ref()) else {
                    return otherwise.map_or_else(|| self.reply(&found), Step::Write);
                };
                self.stage = Stage::Renewal { found, otherwise };
                Step::Read(Read::Renew(timer).into(), Consistency::LINEARIZABLE)
            }
            (Stage::Renewal { found, .. }, Ok(it)) if it.refusal().is_none() => self.reply(&found),
            (Stage::Renewal { otherwise: Some(command), .. }, Ok(_)) => Step::Write(command),
            (Stage::Ending, Ok(it)) if self.is_behind(&it) => {
                self.read(Stage::Last, Some(Consistency::LINEARIZABLE))
            }
            (_, Ok(it)) => self.reply(&it),
        }
    }

    /// The wait has ended: with a change at this revision, because its time has passed, or because the watch failed.
    pub(super) fn on_wait_ended(&mut self, change: Option<Revision>) -> Step {
        match change {
            _ if self.is_due => self.read(Stage::Ending, None),
            Some(change) => self.read(Stage::After(change), Some(Consistency::EVENTUAL)),
            None => self.read(Stage::Holding, None),
        }
    }

    fn on_holding(&mut self, response: &Response) -> Step {
        let reply = (self.render)(response);
        let Some(hold) = &mut self.hold else { return Step::Reply(reply) };
        if hold.blocking.is_over(response, &reply) {
            return Step::Reply(reply);
        }
        self.could_compare = response.revision >= hold.known;
        if self.is_due {
            return self.read(Stage::Ending, None);
        }
        Step::Wait(hold.filter.clone(), response.revision)
    }

    /// Repeats the blocking query, at its own level unless another is given.
    fn read(&mut self, stage: Stage, level: Option<Consistency>) -> Step {
        let hold = self.hold.as_ref().expect("only a blocking query reads again");
        self.stage = stage;
        Step::Read(hold.query.clone(), level.unwrap_or(hold.level))
    }

    fn is_behind(&self, response: &Response) -> bool {
        let is_stale = |it: &&Hold| it.level != Consistency::LINEARIZABLE;
        self.hold.as_ref().filter(is_stale).is_some_and(|it| it.blocking.is_ahead_of(response))
    }

    fn reply(&self, response: &Response) -> Step {
        Step::Reply((self.render)(response))
    }
}
