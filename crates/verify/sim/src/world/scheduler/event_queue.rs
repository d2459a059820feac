//! Orders future events by time, and breaks ties by sequence number.

use base::Time;
use core::cmp::Reverse;
use std::collections::BinaryHeap;

/// A priority queue of future events.
#[derive(Debug)]
pub(crate) struct EventQueue<T> {
    /// The time, sequence number and slot of each event. The events are stored separately, because
    /// the heap moves its entries often.
    order: BinaryHeap<Reverse<(Time, u64, usize)>>,
    slots: Vec<Option<T>>,
    free: Vec<usize>,
}

impl<T> Default for EventQueue<T> {
    fn default() -> Self {
        Self { order: BinaryHeap::new(), slots: Vec::new(), free: Vec::new() }
    }
}

impl<T> EventQueue<T> {
    /// Adds an event. The combination of `at` and `number` must be unique.
    pub(crate) fn add(&mut self, at: Time, number: u64, thing: T) {
        let slot = self.free.pop().unwrap_or(self.slots.len());
        match self.slots.get_mut(slot) {
            Some(free) => *free = Some(thing),
            None => self.slots.push(Some(thing)),
        }
        self.order.push(Reverse((at, number, slot)));
    }

    /// Removes and returns the next event, unless it is later than `end`.
    pub(crate) fn next(&mut self, end: Time) -> Option<(Time, T)> {
        let Reverse((at, _, slot)) = *self.order.peek().filter(|next| next.0.0 <= end)?;
        self.order.pop();
        self.free.push(slot);
        let thing = self.slots.get_mut(slot)?.take()?;
        Some((at, thing))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_are_ordered_by_time_then_by_number() {
        let mut event_queue = EventQueue::default();
        for (at, number, thing) in [(5, 3, 'd'), (5, 1, 'c'), (1, 2, 'a'), (3, 9, 'b')] {
            event_queue.add(Time(at), number, thing);
        }
        assert_eq!(event_queue.next(Time(0)), None);
        assert_eq!(event_queue.next(Time(1)), Some((Time(1), 'a')));
        event_queue.add(Time(2), 10, 'x');
        let mut rest = Vec::new();
        while let Some((_, thing)) = event_queue.next(Time(5)) {
            rest.push(thing);
        }
        assert_eq!(rest, ['x', 'b', 'c', 'd']);
        assert_eq!(event_queue.slots.len(), 4, "a free slot must be reused");
    }
}
