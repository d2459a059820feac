//! Simulated time, the queue of future events, and the random generator for delays.

mod event;
mod event_queue;

use base::Time;
use base::prng::Prng;
use core::time::Duration;
pub(super) use event::{DiskEvent, DiskIssuer, DiskOutcome, WorldEvent};
use event_queue::EventQueue;

/// The simulated clock and the queue of future events.
#[derive(Debug)]
pub(super) struct Scheduler {
    now: Time,
    /// The last unique number assigned to an event, request or timestamp.
    last: u64,
    queue: EventQueue<WorldEvent>,
    pub(super) prng: Prng,
    /// The time when the fault phase ended, or `None` while it is still running.
    pub(super) healed_at: Option<Time>,
}

impl Scheduler {
    pub(super) fn new(now: Time, prng: Prng) -> Self {
        Self { now, last: 0, queue: EventQueue::default(), prng, healed_at: None }
    }

    pub(super) const fn now(&self) -> Time {
        self.now
    }

    /// Returns a number that is unique within the run.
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

    /// Schedules an event after all other events with the same time.
    pub(super) fn queue_last_at(&mut self, at: Time, event: WorldEvent) {
        let last = (1 << 63) + self.number();
        self.queue.add(at.max(self.now), last, event);
    }

    /// Advances the clock to the next event and returns that event, unless it is later than `end`.
    pub(super) fn advance(&mut self, end: Time) -> Option<WorldEvent> {
        let (at, event) = self.queue.next(end)?;
        self.now = at;
        Some(event)
    }
}
