//! Renders a run as a self-contained HTML page or a static SVG.

mod comparison;
mod reads;
mod svg;
mod window;

use crate::json::quoted;
use crate::side_by_side::SideBySide;
use crate::words;
use crate::words::GLOSSARY;
use base::Time;
use consensus::kind::ProtocolKind;
use core::fmt::Write;
use core::slice;
pub use reads::reads;
use sim::record::timeline::{EventKind, TimelineEvent, term_word};
use sim::run::report::{Report, VERSION};
pub use svg::{svg, svg_header};
pub use window::Window;
use window::escaped;

/// The maximum number of events on a page. More would make the page slow to open.
const EVENTS_MAX: usize = 30_000;

/// The kinds of events to omit first if there are too many.
const DISPENSABLE: &[EventKind] =
    &[EventKind::Heartbeat, EventKind::Sync, EventKind::Forward, EventKind::Read];

/// Renders a run as an HTML page that loads no external resources. The run's timeline must have
/// been captured.
#[must_use]
pub fn html(report: &Report, window: Window) -> String {
    page(slice::from_ref(report), &report.params.to_string(), "", window)
}

/// Renders several runs on one HTML page, with one band per protocol on a shared time axis.
#[must_use]
pub fn html_side_by_side(side_by_side: &SideBySide, window: Window) -> String {
    page(&side_by_side.reports, &side_by_side.params(), &comparison::tables(side_by_side), window)
}

fn page(reports: &[Report], params: &str, beside: &str, window: Window) -> String {
    let protocols: Vec<ProtocolKind> = reports.iter().map(|it| it.params.protocol).collect();
    let each = |word: &dyn Fn(ProtocolKind) -> &'static str| {
        let all: Vec<&str> = protocols.iter().map(|it| word(*it)).collect();
        match all.split_last() {
            Some((last, [])) => (*last).to_owned(),
            Some((last, others)) => format!("{} or {last}", others.join(", ")),
            None => String::new(),
        }
    };
    let text = |kind: EventKind| each(&|protocol| words::kind(kind, Some(protocol)));
    let papers = protocols.iter().map(|it| format!("<li>{}</li>", escaped(words::paper(*it))));
    let seed = reports.first().map_or(0, |it| it.seed);
    let under = if reports.len() > 1 { " under each protocol" } else { "" };
    let title = format!("trimaran sim: seed {seed} of version {VERSION}{under}");
    let passed = if reports.iter().all(Report::passed) { "yes" } else { "no" };
    let mut page = include_str!("page.html").to_owned();
    for (place, text) in [
        ("{{TITLE}}", escaped(&title).as_str()),
        ("{{PASSED}}", passed),
        ("{{VERDICT}}", &escaped(&result(reports))),
        ("{{DRAW}}", &escaped(params)),
        ("{{TERM}}", &each(&term_word)),
        ("{{CLAIM}}", &text(EventKind::Vote)),
        ("{{CARRY}}", &text(EventKind::Append)),
        ("{{PAPER}}", &papers.collect::<Vec<_>>().join("\n")),
        ("{{BESIDE}}", beside),
        ("{{CSS}}", include_str!("page.css").trim()),
        ("{{JS}}", include_str!("page.js").trim()),
        ("{{DATA}}", &data(reports, window)),
    ] {
        page = page.replace(place, text);
    }
    page
}

fn result(reports: &[Report]) -> String {
    let mut lines = Vec::new();
    for report in reports {
        let whose = match reports {
            [_] => String::new(),
            _ => format!("{}: ", words::title(report.params.protocol)),
        };
        lines.extend(report.violations.iter().map(|it| format!("{whose}{it}")));
    }
    if lines.is_empty() { "All checks passed.".into() } else { lines.join("\n") }
}

/// Returns the events that fit on a page, and a note about any that were omitted.
fn cut(timeline: &[TimelineEvent], most: usize) -> (Vec<&TimelineEvent>, Option<String>) {
    let mut events: Vec<&TimelineEvent> = timeline.iter().collect();
    let mut left = Vec::new();
    for kind in DISPENSABLE {
        if events.len() > most {
            events.retain(|event| event.kind != *kind);
            left.push(format!("all {}", kind.word()));
        }
    }
    if let Some(event) = events.get(most) {
        left.push(format!("everything after {}", event.at));
        events.truncate(most);
    }
    let note = || {
        let all = timeline.len();
        let left = left.join(", ");
        format!("This run has {all} events, which is too many for one page. Omitted: {left}.")
    };
    let note = (!left.is_empty()).then(note);
    (events, note)
}

fn data(reports: &[Report], window: Window) -> String {
    let mut events = Vec::new();
    let mut left = Vec::new();
    for (band, report) in reports.iter().enumerate() {
        let (kept, cut) = cut(&report.timeline, EVENTS_MAX / reports.len());
        events.extend(kept.into_iter().map(|event| (band, event)));
        let name = words::title(report.params.protocol);
        left.extend(cut.map(|it| if reports.len() > 1 { format!("{name}: {it}") } else { it }));
    }
    events.sort_by_key(|(_, event)| event.at);
    let end = events.iter().map(|(_, event)| event.end.unwrap_or(event.at).max(event.at)).max();
    let nodes = reports.first().map_or(0, |it| it.params.nodes);
    let mut json = format!(
        "{{\"nodes\":{nodes},\"end\":{},\"view\":[{},{}],\"left\":{},{},\"shots\":[",
        micros(end.unwrap_or_default()),
        micros(window.from),
        micros(window.to),
        if left.is_empty() { "null".into() } else { quoted(&left.join(" ")) },
        names(reports)
    );
    for (number, (band, event)) in events.into_iter().enumerate() {
        let comma = if number > 0 { ",\n" } else { "\n" };
        let place = |node: Option<usize>| {
            node.map_or_else(|| "-1".into(), |it| (band * nodes + it).to_string())
        };
        // Writing to a string cannot fail.
        let _ = write!(
            json,
            "{comma}[{},{},{},{},{},{},{},{},{},{band}]",
            event.kind as usize,
            micros(event.at),
            event.end.map_or_else(|| "-1".into(), |end| micros(end).to_string()),
            u8::from(event.lost),
            place(event.node),
            place(event.to),
            event.group.map_or_else(|| "-1".into(), |group| group.0.to_string()),
            event.term,
            quoted(&event.content)
        );
    }
    json.push_str("]}");
    json
}

/// Returns the JSON fields with the names of event kinds and protocols, and the glossary of
/// corresponding messages.
fn names(reports: &[Report]) -> String {
    let list = |all: Vec<String>| format!("[{}]", all.join(","));
    let one = match reports {
        [report] => Some(report.params.protocol),
        _ => None,
    };
    let kinds = EventKind::ALL.iter().map(|kind| quoted(kind.word())).collect();
    let names = EventKind::ALL.iter().map(|kind| quoted(words::kind(*kind, one))).collect();
    let band = |report: &Report| {
        let protocol = report.params.protocol;
        let title = quoted(words::title(protocol));
        let term = quoted(term_word(protocol));
        format!("{{\"title\":{title},\"term\":{term}}}")
    };
    let row = |row: &words::Row| {
        let side = |report: &Report| {
            list(row.of(report.params.protocol).0.iter().map(|it| quoted(it)).collect())
        };
        list(reports.iter().map(side).collect())
    };
    format!(
        "\"kinds\":{},\"names\":{},\"bands\":{},\"glossary\":{}",
        list(kinds),
        list(names),
        list(reports.iter().map(band).collect()),
        list(GLOSSARY.iter().map(row).collect())
    )
}

const fn micros(time: Time) -> u64 {
    time.0 / 1_000
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::side_by_side::side_by_side;
    use core::time::Duration;
    use sim::run::{Options, run};
    use sim::world::Capture;

    fn report() -> Report {
        let keep = Capture { timeline: true, ..Capture::default() };
        let time = Some(Duration::from_millis(600));
        run(Options { seed: 7, time, keep, ..Options::default() })
    }

    #[test]
    fn html_page_is_self_contained() {
        let report = report();
        let page = html(&report, Window::first_election(&report));
        for wanted in ["seed 7 of version ", "RequestVote", "becomes leader in term", "\"nodes\":"]
        {
            assert!(page.contains(wanted), "{wanted}");
        }
        for unwanted in ["http://", "https://", "src=", "@import", "{{", "url("] {
            let found = page.find(unwanted).and_then(|at| page.get(at..at + 60));
            assert_eq!(found, None, "the page must not load external resources");
        }
    }

    #[test]
    fn comparison_page_has_a_band_per_protocol_and_a_matching_glossary() {
        let time = Some(Duration::from_millis(600));
        let side_by_side =
            side_by_side(&Options { seed: 7, time, ..Options::default() }, ProtocolKind::ALL);
        let page = html_side_by_side(&side_by_side, Window::first_elections(&side_by_side.reports));
        for wanted in [
            "labelled with its term, ballot or epoch",
            "\"bands\":[{\"title\":\"Raft\",\"term\":\"term\"},{\"title\":\"Multi-Paxos\"",
            "[[\"RequestVote\"],[\"prepare\"],[\"NEWEPOCH\"]]",
            "<th>messages between nodes</th>",
        ] {
            assert!(page.contains(wanted), "{wanted}");
        }
        // Each glossary name must match the start of some message, or it would highlight nothing.
        for (report, words) in side_by_side.reports.iter().zip([
            ["PreVote reply", "RequestVote", "AppendEntries reply", "heartbeat"],
            ["canvass reply", "prepare", "accepted", "learn"],
            ["CEPOCH", "NEWEPOCH", "ACK", "UPTODATE"],
        ]) {
            let row = |word: &str| {
                let protocol = report.params.protocol;
                GLOSSARY.iter().position(|row| row.of(protocol).0.contains(&word))
            };
            for word in words {
                let text = report.timeline.iter().any(|it| words::first(&it.content) == word);
                assert!(text && row(word).is_some(), "{word}");
            }
        }
    }

    #[test]
    fn omitted_events_are_announced() {
        let event = |kind, at| TimelineEvent::new(kind, Time(at), Some(0), String::new());
        let mut timeline: Vec<TimelineEvent> =
            (0..EVENTS_MAX as u64).map(|at| event(EventKind::Append, at * 1_000_000)).collect();
        assert_eq!(cut(&timeline, EVENTS_MAX).1, None);
        timeline.push(event(EventKind::Heartbeat, 0));
        let (events, left) = cut(&timeline, EVENTS_MAX);
        assert_eq!(events.len(), EVENTS_MAX);
        assert!(left.expect("events were omitted").ends_with("Omitted: all heartbeats."));
        timeline.extend([event(EventKind::Vote, 1 << 50), event(EventKind::Vote, 1 << 51)]);
        let (events, left) = cut(&timeline, EVENTS_MAX);
        assert_eq!(events.len(), EVENTS_MAX);
        assert!(
            left.expect("events were omitted")
                .contains("all disk syncs, all forwards, all reads, everything")
        );
    }

    #[test]
    fn text_is_escaped() {
        assert_eq!(quoted("</script>\"\n"), "\"\\u003c/script>\\\"\\n\"");
        assert_eq!(escaped("<a&\">"), "&lt;a&amp;&quot;&gt;");
    }

    #[test]
    fn an_svg_shows_the_election() {
        let report = report();
        let picture = svg(slice::from_ref(&report), Window::first_election(&report));
        assert!(picture.starts_with("<svg ") && picture.ends_with("</svg>\n"));
        assert!(picture.contains("leader of term") && picture.contains("RequestVote"));
    }
}
