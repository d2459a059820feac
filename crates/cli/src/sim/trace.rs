//! Formats a simulation run as a chronological trace.

use sim::record::name;
use sim::record::timeline::{EventKind, TimelineEvent, term_word};
use sim::run::report::Report;

/// Formats one line per event. Unless `all` is true, it omits the metadata group, heartbeats and
/// syncs.
pub(super) fn render(report: &Report, all: bool) -> String {
    let mut lines = vec![format!("seed {} of trimaran {}", report.seed, sim::run::report::VERSION)];
    lines.push(report.params.to_string());
    let wanted = |event: &&TimelineEvent| {
        all || event.is_of_default_group()
            && !matches!(event.kind, EventKind::Heartbeat | EventKind::Sync)
    };
    let word = term_word(report.params.protocol);
    lines.extend(report.timeline.iter().filter(wanted).map(|event| line(event, word)));
    lines.push(super::passed(report));
    lines.join("\n")
}

fn line(event: &TimelineEvent, word: &str) -> String {
    let place = |node: Option<usize>| node.map(name).unwrap_or_default();
    let way = match (event.node, event.to) {
        (Some(_), Some(_)) => format!("{} → {}", place(event.node), place(event.to)),
        _ => place(event.node),
    };
    let message = event.kind < EventKind::Lead;
    let term =
        if message && event.term > 0 { format!("{word} {}, ", event.term) } else { String::new() };
    let lost = if message && event.lost { " (lost)" } else { "" };
    let until = match event.end {
        Some(end) if message => {
            format!(" (arrives at {}.{:03} ms)", end.0 / 1_000_000, end.0 / 1_000 % 1_000)
        }
        _ => String::new(),
    };
    let ms = event.at.0 / 1_000_000;
    let us = event.at.0 / 1_000 % 1_000;
    let until = if lost.is_empty() { until } else { String::new() };
    format!("{ms:>6}.{us:03} ms  {way:<8} {term}{}{lost}{until}", event.content)
}
