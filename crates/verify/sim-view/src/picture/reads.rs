//! Charts the staleness of the reads at one consistency level, with one row per node.

use super::svg::{STYLE, put, svg_header};
use super::window::escaped;
use base::Time;
use base::consistency::{Consistency, Level};
use core::time::Duration;
use sim::check::consistency::{Access, ObservedVersions, SessionCall};
use sim::record::name;
use sim::record::timeline::EventKind;
use sim::run::report::Report;

const WIDTH: f64 = 900.0;
const LEFT: f64 = 100.0;
const TOP: f64 = 64.0;
const ROW: f64 = 96.0;
/// The height of the part of a row that shows staleness. Errors are drawn above it.
const PLOT: f64 = 62.0;

/// Returns the marker shape and colour (from the Okabe-Ito palette) for a read served at `level`.
/// `None` is a failed read.
const fn symbol(level: Option<Level>) -> (&'static str, &'static str) {
    match level {
        Some(Level::Linearizable) => ("m-2.5 0a2.5 2.5 0 0 0 5 0a2.5 2.5 0 0 0-5 0", "#0072b2"),
        Some(Level::Session) => ("m-2.5-2.5h5v5h-5z", "#009e73"),
        Some(Level::Bounded { .. }) => ("m0-3.5 3.5 3.5-3.5 3.5-3.5-3.5z", "#cc79a7"),
        Some(Level::Eventual) => ("m0-3.5 3.2 6h-6.4z", "#e69f00"),
        None => ("m-3-3 6 6m0-6-6 6", "#d55e00"),
    }
}

/// Renders a chart of the reads that requested the level `kind`, or a list of levels if `kind` is
/// `adaptive`.
#[must_use]
pub fn reads(report: &Report, kind: &str) -> String {
    let end = Time::ZERO + report.params.fault_time;
    let is_drawn = |requested: Consistency| match requested.choices() {
        [only] => only.level.name() == kind,
        _ => kind == "adaptive",
    };
    let select = |call: &'_ SessionCall| match call.access {
        Access::Read { requested, served } if is_drawn(requested) && call.began.time <= end => {
            Some((requested, served.map(|(level, _)| level)))
        }
        _ => None,
    };
    let drawn: Vec<_> =
        report.session_calls.iter().filter_map(|it| Some((it, select(it)?))).collect();
    let knowledge = ObservedVersions::of(&report.session_calls);
    let seconds = |call| knowledge.staleness(call).map_or(0.0, |it| it.as_secs_f64());
    // Use the same scale for all levels of a run.
    let top = report.session_calls.iter().map(seconds).fold(1.0, f64::max).ceil();
    let x = |at: Time| LEFT + (WIDTH - LEFT - 20.0) * at.0.min(end.0) as f64 / end.0 as f64;
    let base = |node: usize| TOP + ROW * (node + 1) as f64 - 12.0;
    let height = TOP + ROW * report.params.nodes as f64 + 24.0;
    let mut lists: Vec<String> =
        drawn.iter().map(|(_, (requested, _))| requested.to_string()).collect();
    lists.dedup();
    let title = escaped(if let [only] = &lists[..] { only } else { kind });
    let mut out = svg_header(
        WIDTH,
        height,
        &format!("Staleness of reads at consistency level {title}"),
        STYLE,
    );
    out += &format!(
        "<text class=\"b h\" x=\"12\" y=\"22\">{title}</text>\n\
         <text class=\"s\" x=\"12\" y=\"42\">Each mark is a read. Its height shows how stale the returned data was.</text>\n"
    );
    cuts(&mut out, report, x, base);
    for node in 0..report.params.nodes {
        text(&mut out, "b", 12.0, base(node) - PLOT / 2.0 + 4.0, &name(node));
        for (y, label) in
            [(base(node), "current".into()), (base(node) - PLOT, format!("{top} s old"))]
        {
            let grey = "stroke=\"#8a8a8a\" stroke-opacity=\".35\"";
            put(&mut out, format_args!("<path d=\"M{LEFT} {y}H{:.0}\" {grey}/>", x(end)));
            text(&mut out, "s", 48.0, y + 4.0, &label);
        }
    }
    for second in 0..=report.params.fault_time.as_secs() {
        let at = x(Time::ZERO + Duration::from_secs(second));
        text(&mut out, "s", at - 8.0, height - 12.0, &format!("{second} s"));
    }
    let mut levels = Vec::new();
    for (call, (_, level)) in drawn {
        let rise = if level.is_some() { PLOT * seconds(call) / top } else { PLOT + 10.0 };
        mark(&mut out, x(call.began.time), base(call.node) - rise, level);
        let word = level.map_or("error", Level::name);
        if levels.iter().all(|(known, _)| *known != word) {
            levels.push((word, level));
        }
    }
    for (at, (word, level)) in levels.into_iter().rev().enumerate() {
        let left = WIDTH - 100.0 * (at + 1) as f64;
        mark(&mut out, left, 38.0, level);
        text(&mut out, "", left + 9.0, 42.0, word);
    }
    out + "</svg>\n"
}

/// Shades each node's row while the node is isolated.
fn cuts(out: &mut String, report: &Report, x: impl Fn(Time) -> f64, base: impl Fn(usize) -> f64) {
    let all = || report.timeline.iter().filter(|it| it.kind == EventKind::Cut);
    for (cut, node) in all().filter_map(|it| Some((it, it.node?))) {
        let healed = all().find(|it| it.node.is_none() && it.term == cut.term && it.at >= cut.at);
        let left = x(cut.at);
        let right = x(healed.map_or(Time(u64::MAX), |it| it.at));
        let top = base(node) - ROW + 14.0;
        let width = right - left;
        let area =
            format!("x=\"{left:.0}\" y=\"{top}\" width=\"{width:.0}\" height=\"{}\"", ROW - 4.0);
        put(out, format_args!("<rect {area} fill=\"#8a8a8a\" fill-opacity=\".18\"/>"));
        text(out, "s", left + 6.0, top + 38.0, "isolated");
    }
}

fn text(out: &mut String, class: &str, x: f64, y: f64, words: &str) {
    put(out, format_args!("<text class=\"{class}\" x=\"{x:.0}\" y=\"{y:.0}\">{words}</text>"));
}

fn mark(out: &mut String, x: f64, y: f64, level: Option<Level>) {
    let (shape, colour) = symbol(level);
    put(out, format_args!("<path d=\"M{x:.0} {y:.0}{shape}\" stroke=\"{colour}\"/>"));
}
