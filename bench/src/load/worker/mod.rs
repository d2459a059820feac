//! Load workers. Each worker drives one connection and all of its calls from a single task, so a
//! burst of responses causes only one wakeup.
//!
//! `channel` and `clients` run operations that consist of several calls. This module may use
//! `request`, `stats` and `wire`.

pub(crate) mod channel;
pub(crate) mod clients;
pub(crate) mod pace;
pub(crate) mod timer;

use crate::load::error::CallError;
use crate::load::request::workload::{Workload, method};
use crate::load::stats::recorder::Recorder;
use crate::load::wire::Connection;
use crate::load::wire::calls::CallInfo;
use futures_util::TryFutureExt;
use pace::{Next, Pace};
use std::cell::RefCell;
use std::rc::Rc;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};
use timer::Timer;

/// How long to wait before reconnecting after a connection fails.
const REDIAL_DELAY: Duration = Duration::from_millis(20);

#[derive(Debug)]
pub(crate) struct Worker {
    pub(crate) endpoint: String,
    pub(crate) keyspace: Option<String>,
    pub(crate) idle_watches: usize,
    pub(crate) workload: Workload,
    pub(crate) pace: Pace,
    /// The maximum number of calls in flight.
    pub(crate) slots: usize,
    pub(crate) timer: Timer,
    pub(crate) recorder: Rc<RefCell<Recorder>>,
    pub(crate) connection: Option<Connection>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Exit {
    Over,
    Broken,
}

impl Worker {
    /// Runs until all scheduled operations have completed or the deadline passes.
    pub(crate) async fn run(mut self, deadline: Instant) {
        if tokio::time::timeout_at(deadline.into(), self.work()).await.is_err() {
            self.give_up();
        }
    }

    async fn work(&mut self) {
        loop {
            let dial = Connection::dial(&self.endpoint, self.keyspace.as_deref());
            match dial.and_then(|it| it.with_idle_watches(self.idle_watches)).await {
                Ok(connection) => {
                    self.connection = Some(connection);
                    if std::future::poll_fn(|cx| self.poll(cx)).await == Exit::Over {
                        return;
                    }
                }
                Err(error) => self.recorder.borrow_mut().failed(error, Instant::now()),
            }
            self.abandon(CallError::Connection);
            tokio::time::sleep(REDIAL_DELAY).await;
        }
    }

    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Exit> {
        // Process responses first, since they free up slots for new calls.
        let received = self.collect(cx);
        let over = received.is_ok() && self.begin(cx);
        let Some(connection) = &mut self.connection else { return Poll::Ready(Exit::Broken) };
        if over && connection.calls() == 0 {
            return Poll::Ready(Exit::Over);
        }
        if received.and_then(|()| connection.send(cx)).is_err() || connection.is_exhausted() {
            return Poll::Ready(Exit::Broken);
        }
        Poll::Pending
    }

    fn collect(&mut self, cx: &mut Context<'_>) -> Result<(), CallError> {
        let connection = self.connection.as_mut().ok_or(CallError::Connection)?;
        let workload = &self.workload;
        let mut recorder = self.recorder.borrow_mut();
        connection.receive(cx, |now, info, response| {
            let result =
                response.and_then(|body| workload.check_response(info.kind, info.key, body));
            recorder.ended(info.kind, info.due, now, result);
        })
    }

    /// Starts the operations that are due, as long as there are free slots. Returns true if there
    /// are no operations left to start.
    fn begin(&mut self, cx: &mut Context<'_>) -> bool {
        let Some(connection) = &mut self.connection else { return false };
        let mut now = Instant::now();
        // The server may limit the number of concurrent streams per connection.
        while connection.calls() < self.slots && connection.ready() {
            match self.pace.take(now) {
                Next::Begin(due) => {
                    let next = self.workload.next(due);
                    let info = CallInfo { kind: next.kind, key: next.key, due };
                    connection.begin(method(next.kind), next.body, info);
                }
                Next::Wait(at) => match self.timer.poll_until(at, cx) {
                    Poll::Ready(_) => now = Instant::now(),
                    Poll::Pending => return false,
                },
                Next::Over => return true,
            }
        }
        false
    }

    fn abandon(&mut self, error: CallError) {
        let mut recorder = self.recorder.borrow_mut();
        if let Some(mut connection) = self.connection.take() {
            connection.abandon(|info| recorder.failed(error, info.due));
        }
    }

    /// Counts all remaining operations as errors, whether or not they have started.
    fn give_up(&mut self) {
        self.abandon(CallError::Unfinished);
        let now = Instant::now();
        while let Next::Begin(due) = self.pace.take(now) {
            self.recorder.borrow_mut().failed(CallError::Unfinished, due);
        }
    }
}
