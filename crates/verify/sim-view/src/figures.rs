//! Computes cost and latency statistics from the timeline of a run.

use base::Time;
use sim::record::timeline::{EventKind, Leadership, TimelineEvent, leaderships};

use core::time::Duration;
use serde_json::{Value, json};

/// Statistics for the default keyspace, up to a given time.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Statistics {
    /// The number of acknowledged writes.
    pub writes: u64,
    /// The number of messages between nodes.
    pub messages: u64,
    /// The total size of those messages, in bytes.
    pub bytes: u64,
    /// The number of synced log writes on all nodes.
    pub syncs: u64,
    /// The median write latency.
    pub write: Option<Duration>,
    /// The median number of round trips between nodes for a write that is sent to the leader.
    pub trips: Option<u64>,
    /// The time until the first leader was elected.
    pub first: Option<Duration>,
    /// The total time without a leader after the first election.
    pub leaderless: Duration,
    /// The longest time from a crash, pause or partition until a write that was sent after it was
    /// acknowledged.
    pub unresponsive: Option<Duration>,
}

impl Statistics {
    /// Computes the statistics for the events before `until`.
    #[must_use]
    pub fn of(timeline: &[TimelineEvent], until: Time) -> Self {
        let seen = timeline.get(..timeline.partition_point(|it| it.at < until)).unwrap_or_default();
        let count = |wanted: &dyn Fn(&TimelineEvent) -> bool| {
            seen.iter().filter(|it| wanted(it)).count() as u64
        };
        let messages = |it: &TimelineEvent| {
            it.kind < EventKind::Lead && it.group.is_some() && it.is_of_default_group()
        };
        let sent = seen.iter().filter(|it| messages(it));
        let leads = leaderships(timeline);
        // Reads create no log entries, so they do not interfere with writes.
        let is_read = |it: &TimelineEvent| !it.wrote && !it.lost;
        let calls = seen.iter().filter(|it| it.kind == EventKind::Call && !is_read(it));
        let calls: Vec<&TimelineEvent> = calls.collect();
        let writes = calls.iter().filter(|it| it.wrote);
        let took = writes.clone().filter_map(|it| Some(it.end?.since(it.at)));
        let alone = writes.filter(|it| is_alone(it, &calls) && leads_at(&leads, it));
        Self {
            writes: count(&|it| it.wrote),
            messages: count(&messages),
            bytes: sent.map(|it| it.bytes as u64).sum(),
            syncs: count(&|it| it.kind == EventKind::Sync),
            write: median(took.collect()),
            trips: median(alone.map(|it| trips(it, seen)).collect()),
            first: leads.first().map(|it| it.from.since(Time::ZERO)),
            leaderless: leaderless(&leads, until),
            unresponsive: seen.iter().filter_map(|it| silence(it, timeline)).max(),
        }
    }

    /// Returns the label and formatted value of each statistic.
    #[must_use]
    pub fn rows(&self) -> Vec<(&'static str, String)> {
        let maybe = |time: Option<Duration>| time.map_or_else(|| "-".into(), ms);
        vec![
            ("writes acknowledged", self.writes.to_string()),
            ("messages between nodes", self.messages.to_string()),
            ("bytes between nodes", self.bytes.to_string()),
            ("disk syncs", self.syncs.to_string()),
            ("median write latency", maybe(self.write)),
            ("round trips per write", self.trips.map_or_else(|| "-".into(), |it| it.to_string())),
            ("time to first leader", maybe(self.first)),
            ("later time without a leader", ms(self.leaderless)),
            ("longest write outage", maybe(self.unresponsive)),
        ]
    }

    /// Returns the statistics as JSON, with times in microseconds.
    #[must_use]
    pub fn json(&self) -> Value {
        let us = |time: Duration| time.as_micros() as u64;
        json!({
            "writes": self.writes,
            "messages": self.messages,
            "bytes": self.bytes,
            "syncs": self.syncs,
            "write_us": self.write.map(us),
            "round_trips": self.trips,
            "first_leader_us": self.first.map(us),
            "leaderless_us": us(self.leaderless),
            "without_writes_us": self.unresponsive.map(us),
        })
    }
}

fn ms(time: Duration) -> String {
    format!("{:.1} ms", time.as_secs_f64() * 1e3)
}

fn median<T: Ord + Copy>(mut all: Vec<T>) -> Option<T> {
    all.sort_unstable();
    all.get(all.len() / 2).copied()
}

/// Returns true if no other write overlaps with this one.
fn is_alone(call: &TimelineEvent, calls: &[&TimelineEvent]) -> bool {
    let end = |it: &TimelineEvent| it.end.unwrap_or(Time(u64::MAX));
    calls.iter().filter(|it| it.at <= end(call) && end(it) >= call.at).count() == 1
}

fn leads_at(leads: &[Leadership], call: &TimelineEvent) -> bool {
    let end = call.end.unwrap_or(call.at);
    let mut here = leads.iter().filter(|it| Some(it.node) == call.node);
    here.any(|it| it.from <= call.at && it.to.is_none_or(|to| to >= end))
}

/// Counts the round trips of a write. It walks backward from the response, following each message
/// to the last one that its sender had received.
fn trips(call: &TimelineEvent, timeline: &[TimelineEvent]) -> u64 {
    let begin = timeline.partition_point(|it| it.at < call.at);
    let later = timeline.get(begin..).unwrap_or_default();
    let mut node = call.node;
    let mut time = call.end.unwrap_or(call.at);
    let mut messages = 0_u64;
    let before = |node: Option<usize>, time: Time| {
        let came = later.iter().take_while(|it| it.at <= time).filter(|it| {
            it.kind == EventKind::Append && it.is_of_default_group() && it.to == node && !it.lost
        });
        came.filter(|it| it.end.is_some_and(|end| end <= time)).max_by_key(|it| it.end)
    };
    while let Some(message) = before(node, time) {
        node = message.node;
        time = message.at;
        messages += 1;
    }
    messages.div_ceil(2)
}

/// Returns the time without a leader between the first election and `until`.
fn leaderless(leads: &[Leadership], until: Time) -> Duration {
    let mut led = leads.first().map_or(until, |it| it.from);
    let mut total = Duration::ZERO;
    for lead in leads.iter().filter(|it| it.from < until) {
        total += lead.from.since(led.min(lead.from));
        led = led.max(lead.to.unwrap_or(until));
    }
    total + until.since(led.min(until))
}

/// Returns the time from a fault until the first acknowledgement of a write that was sent after it.
fn silence(fault: &TimelineEvent, timeline: &[TimelineEvent]) -> Option<Duration> {
    let is_fault = matches!(
        fault.kind,
        EventKind::Crash | EventKind::Power | EventKind::Pause | EventKind::Cut
    );
    fault.node.filter(|_| is_fault)?;
    let later = timeline.get(timeline.partition_point(|it| it.at < fault.at)..)?;
    let first = later.iter().filter(|it| it.wrote).filter_map(|it| it.end).min();
    Some(first?.since(fault.at))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn event(kind: EventKind, at: u64, node: usize) -> TimelineEvent {
        TimelineEvent::new(kind, Time(at), Some(node), String::new())
    }

    fn message(at: u64, end: u64, from: usize, to: usize) -> TimelineEvent {
        let group = Some(base::GroupId::DEFAULT);
        let end = Some(Time(end));
        TimelineEvent { to: Some(to), end, group, bytes: 10, ..event(EventKind::Append, at, from) }
    }

    fn write(at: u64, end: u64, node: usize) -> TimelineEvent {
        TimelineEvent { end: Some(Time(end)), wrote: true, ..event(EventKind::Call, at, node) }
    }

    #[test]
    fn round_trips_per_write_count_only_the_fastest_majority() {
        let timeline = [
            event(EventKind::Lead, 1, 0),
            message(5, 12, 0, 1), // already in flight before the write
            write(10, 30, 0),
            message(11, 20, 0, 1),
            message(11, 40, 0, 2),
            message(22, 29, 1, 0),
            message(31, 35, 0, 1),
        ];
        let figures = Statistics::of(&timeline, Time(100));
        assert_eq!((figures.trips, figures.writes), (Some(1), 1));
        assert_eq!((figures.messages, figures.bytes), (5, 50));
        assert_eq!(Statistics::of(&timeline, Time(10)).messages, 1);
    }

    #[test]
    fn figures_measure_time_without_a_leader_and_without_writes() {
        let timeline = [
            event(EventKind::Lead, 10, 0),
            event(EventKind::Crash, 20, 0),
            write(15, 24, 1), // sent before the crash, with its response already in flight
            write(25, 60, 1),
            event(EventKind::Lead, 50, 1),
        ];
        let mut timeline = timeline.to_vec();
        timeline.sort_by_key(|it| it.at);
        let figures = Statistics::of(&timeline, Time(100));
        assert_eq!(figures.first, Some(Duration::from_nanos(10)));
        assert_eq!(figures.leaderless, Duration::from_nanos(30));
        assert_eq!(figures.unresponsive, Some(Duration::from_nanos(40)));
        assert_eq!(Statistics::of(&[], Time(100)), Statistics::default());
    }
}
