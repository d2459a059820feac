//! Simulated time, the future events, and the generator that decides the world's delays.

mod event;
mod event_queue;

use base::Time;
use base::prng::Prng;
use core::time::Duration;
pub(super) use event::{DiskEvent, DiskIssuer, DiskOutcome, WorldEvent};
use event_queue::EventQueue;

/// The clock of a world, and what is to happen.
#[derive(Debug)]
pub(super) struct Scheduler {
    now: Time,
    /// The last unique number given to an event, request or timestamp.
    last: u64,
    queue: EventQueue<WorldEvent>,
    pub(super) prng: Prng,
    /// When the faults ended.
    pub(super) healed_at: Option<Time>,
}

impl Scheduler {
    pub(super) fn new(now: Time, prng: Prng) -> Self {
        Self { now, last: 0, queue: EventQueue::default(), prng, healed_at: None }
    }

    pub(super) const fn now(&self) -> Time {
        self.now
    }

    /// A number that is unique in the run.
    pub(super) const fn number(&mut self) -> u64 {
        self.last += 1;
        self.last
    }

    pub(super) fn queue(&mut self, after: Duration, event: WorldEvent) {
        let number = self.number();
        self.queue.add(self.now + after, number, event);
    }

    pub(super) fn queue_at(&mut self, at: Time, event: WorldEvent) {
        self.queue(at.since(self.now), event);
    }

    /// Schedules an event after all others of its time.
    pub(super) fn queue_last_at(&mut self, at: Time, event: WorldEvent) {
        let last = (1 << 63) + self.number();
        self.queue.add(at.max(self.now), last, event);
    }

    /// Advances the time to the next event and returns that, unless it is later than `end`.
    pub(super) fn advance(&mut self, end: Time) -> Option<WorldEvent> {
        let (at, event) = self.queue.next(end)?;
        self.now = at;
        Some(event)
    }
}
