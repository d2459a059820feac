//! A minimal async runtime that runs in simulated time. Tasks are polled in a fixed order, and only
//! when one of their timers fires or a message arrives.

use crate::record::Violation;
use crate::world::{Observed, World};
use base::Time;
use base::prng::Prng;
use core::cell::{Cell, RefCell, RefMut};
use core::future::poll_fn;
use core::pin::{Pin, pin};
use core::task::{Context, Poll, Waker};
use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// The simulated time after which a script is considered stuck.
const RUN_TIME_MAX: Duration = Duration::from_secs(900);

/// The number of transcript lines included in a violation.
const TRANSCRIPT_LINES: usize = 60;

type Task<'w> = Pin<Box<dyn Future<Output = ()> + 'w>>;

/// Identifies a task. It is also the payload of the task's timers.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct TaskId(u64);

/// The messages that a node has sent for one request or watch.
struct Mailbox {
    task: TaskId,
    node: usize,
    messages: VecDeque<Observed>,
}

/// The world and the tasks that run in it.
pub(super) struct Runtime<'w> {
    world: RefCell<&'w mut World>,
    prng: RefCell<Prng>,
    tasks: RefCell<BTreeMap<TaskId, Task<'w>>>,
    ready: RefCell<BTreeSet<TaskId>>,
    current: Cell<TaskId>,
    /// The mailboxes, keyed by request or watch number.
    mailboxes: RefCell<BTreeMap<u64, Mailbox>>,
    transcript: RefCell<VecDeque<String>>,
}

/// Receives a node's messages for one request or watch, until it is dropped.
pub(super) struct Subscription<'a, 'w> {
    runtime: &'a Runtime<'w>,
    number: u64,
}

impl<'w> Runtime<'w> {
    pub(super) fn new(world: &'w mut World, prng: Prng) -> Self {
        Self {
            world: RefCell::new(world),
            prng: RefCell::new(prng),
            tasks: RefCell::default(),
            ready: RefCell::default(),
            current: Cell::new(TaskId(0)),
            mailboxes: RefCell::default(),
            transcript: RefCell::default(),
        }
    }

    pub(super) fn world(&self) -> RefMut<'_, World> {
        RefMut::map(self.world.borrow_mut(), |world| &mut **world)
    }

    pub(super) fn prng(&self) -> RefMut<'_, Prng> {
        self.prng.borrow_mut()
    }

    pub(super) fn now(&self) -> Time {
        self.world().now()
    }

    /// Adds a line to the transcript.
    pub(super) fn log(&self, what: &str) {
        let mut transcript = self.transcript.borrow_mut();
        if transcript.len() == TRANSCRIPT_LINES {
            transcript.pop_front();
        }
        transcript.push_back(format!("\n  {} {what}", self.now()));
    }

    /// Ends the run with a violation.
    pub(super) fn fail(&self, checker: &'static str, what: &str) {
        let what = format!("at {}, {what}", self.now());
        self.world().violations.push(Violation::new(checker, what));
    }

    pub(super) fn spawn(&self, task: impl Future<Output = ()> + 'w) {
        self.add(Box::pin(task));
    }

    fn add(&self, task: Task<'w>) -> TaskId {
        let id = TaskId(self.world().number());
        self.tasks.borrow_mut().insert(id, task);
        self.ready.borrow_mut().insert(id);
        id
    }

    /// Steps the world until `script` completes or a violation is found.
    pub(super) fn run(&self, script: impl Future<Output = ()> + 'w) {
        let script = self.add(Box::pin(script));
        while self.tasks.borrow().contains_key(&script) && self.world().violations.is_empty() {
            let next = self.ready.borrow_mut().pop_first();
            if let Some(id) = next {
                self.poll(id);
            } else if !self.world().step(World::START + RUN_TIME_MAX) {
                self.fail("clients/progress", "the script did not finish in time");
            }
            self.dispatch();
        }
        // Break the reference cycle: the tasks own the runtime.
        drop(self.tasks.take());
        if let Some(violation) = self.world().violations.first_mut() {
            violation.what.extend(self.transcript.take());
        }
    }

    fn poll(&self, id: TaskId) {
        let Some(mut task) = self.tasks.borrow_mut().remove(&id) else { return };
        self.current.set(id);
        if task.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending() {
            self.tasks.borrow_mut().insert(id, task);
        }
    }

    /// Wakes the tasks affected by the last step.
    fn dispatch(&self) {
        let mut world = self.world();
        let mut ready = self.ready.borrow_mut();
        let mut mailboxes = self.mailboxes.borrow_mut();
        while let Some(timer) = world.signals.pop_front() {
            ready.extend(timer.take::<TaskId>());
        }
        for observed in core::mem::take(&mut world.observed) {
            let number = match observed {
                Observed::Response { id, .. } => id.0,
                Observed::Watch { key, .. } => key.0,
                Observed::Down { node } => {
                    for mailbox in mailboxes.values_mut().filter(|it| it.node == node) {
                        mailbox.messages.push_back(Observed::Down { node });
                        ready.insert(mailbox.task);
                    }
                    continue;
                }
                _ => continue,
            };
            if let Some(mailbox) = mailboxes.get_mut(&number) {
                mailbox.messages.push_back(observed);
                ready.insert(mailbox.task);
            }
        }
    }

    pub(super) fn subscribe(&self, node: usize, number: u64) -> Subscription<'_, 'w> {
        let mailbox = Mailbox { task: self.current.get(), node, messages: VecDeque::new() };
        self.mailboxes.borrow_mut().insert(number, mailbox);
        Subscription { runtime: self, number }
    }

    pub(super) async fn sleep_until(&self, at: Time) {
        if self.now() < at {
            self.world().set_timer_at(at, self.current.get());
        }
        poll_fn(|_| if self.now() < at { Poll::Pending } else { Poll::Ready(()) }).await;
    }

    pub(super) async fn sleep(&self, span: Duration) {
        self.sleep_until(self.now() + span).await;
    }

    /// Sleeps for a random duration of up to `span`.
    pub(super) async fn sleep_up_to(&self, span: Duration) {
        let span = self.prng().span(Duration::ZERO, span);
        self.sleep(span).await;
    }

    /// Returns the output of `work`, or `None` if the deadline passes first.
    pub(super) async fn before<T>(
        &self,
        deadline: Option<Time>,
        work: impl Future<Output = T>,
    ) -> Option<T> {
        match deadline {
            Some(at) => unless(self.sleep_until(at), work).await,
            None => Some(work.await),
        }
    }
}

/// Runs both futures, and returns the output of `work`, or `None` if `other` completes first.
pub(super) async fn unless<T>(
    other: impl Future<Output = ()>,
    work: impl Future<Output = T>,
) -> Option<T> {
    let mut other = pin!(other);
    let mut work = pin!(work);
    poll_fn(|context| match work.as_mut().poll(context) {
        Poll::Ready(result) => Poll::Ready(Some(result)),
        Poll::Pending => other.as_mut().poll(context).map(|()| None),
    })
    .await
}

impl Subscription<'_, '_> {
    /// Waits for the next response or event, or for the node's process to exit.
    pub(super) async fn next(&self) -> Observed {
        poll_fn(|_| {
            let mut mailboxes = self.runtime.mailboxes.borrow_mut();
            let mailbox =
                mailboxes.get_mut(&self.number).expect("the mailbox outlives its subscription");
            mailbox.messages.pop_front().map_or(Poll::Pending, Poll::Ready)
        })
        .await
    }
}

impl Drop for Subscription<'_, '_> {
    fn drop(&mut self) {
        self.runtime.mailboxes.borrow_mut().remove(&self.number);
    }
}
