//! Renders part of a run as a static SVG, for use in documentation.

use super::window::{Window, escaped};
use crate::words;
use base::Time;
use consensus::kind::ProtocolKind;
use core::fmt::Write;
use sim::record::name;
use sim::record::timeline::{EventKind, TimelineEvent, leaderships, term_word};
use sim::run::report::{Report, VERSION};

const WIDTH: f64 = 1100.0;
const LEFT: f64 = 44.0;
const TOP: f64 = 56.0;
const ROW: f64 = 110.0;
/// The number of concurrent writes shown for a single-node cluster. Such a cluster sends no
/// messages, so its row shows writes instead.
const WRITES_MAX: usize = 7;
/// The approximate width of one character in an arrow's label.
const CHAR_WIDTH: f64 = 5.8;
/// The number of messages above which only election messages are labelled.
const WORDS_MAX: usize = 40;
/// The height reserved for the protocol name when several protocols are shown.
const HEAD: f64 = 34.0;

/// The colours for successive terms, from the Okabe-Ito palette.
const TINTS: &[&str] = &["#56b4e9", "#e69f00", "#009e73", "#cc79a7", "#d5b000", "#d55e00"];

pub(super) const STYLE: &str = "text{font:12px system-ui,sans-serif;fill:#1b1b1b}.s{fill:#595959}.b{font-weight:bold}\
.w{font-size:10.5px}.h{font-size:15px}.t{paint-order:stroke;stroke:#fff;stroke-width:3px}path,line{fill:none;stroke-width:1.4}.paper{fill:#fff}\
@media(prefers-color-scheme:dark){text{fill:#ececec}.s{fill:#b3b3b3}.paper{fill:#16181b}.t{stroke:#16181b}}";

/// Returns the start of an SVG file, up to and including its background. `title` must already be
/// escaped, and `style` must define the class `paper`.
#[must_use]
pub fn svg_header(width: f64, height: f64, title: &str, style: &str) -> String {
    format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" viewBox=\"0 0 {width} {height}\" role=\"img\">\n\
         <title>{title}</title>\n<style>{style}</style>\n\
         <rect class=\"paper\" width=\"{width}\" height=\"{height}\"/>\n"
    )
}

/// Maps times and nodes to coordinates.
struct Scale {
    window: Window,
    nodes: usize,
    /// The index of the protocol being drawn, out of `bands` protocols.
    band: usize,
    bands: usize,
}

impl Scale {
    fn x(&self, at: Time) -> f64 {
        let Window { from, to } = self.window;
        let part = (at.0 as f64 - from.0 as f64) / (to.0 as f64 - from.0 as f64).max(1.0);
        LEFT + part * (WIDTH - LEFT - 10.0)
    }

    fn head(&self) -> f64 {
        if self.bands > 1 { HEAD } else { 0.0 }
    }

    /// Returns the height of one protocol's band.
    fn band_height(&self) -> f64 {
        ROW * self.nodes.max(2) as f64 + self.head()
    }

    /// Returns the top coordinate of the current band.
    fn top(&self) -> f64 {
        TOP + self.band_height() * self.band as f64
    }

    fn y(&self, node: usize) -> f64 {
        self.top() + self.head() + ROW * (node as f64 + 0.4)
    }

    fn height(&self) -> f64 {
        TOP + self.band_height() * self.bands as f64 + 40.0
    }
}

/// Renders the default keyspace's events within `window`. If there are several reports, one per
/// protocol, they are stacked vertically.
#[must_use]
pub fn svg(reports: &[Report], window: Window) -> String {
    let Some(first) = reports.first() else { return String::new() };
    let mut scale = Scale { window, nodes: first.params.nodes, band: 0, bands: reports.len() };
    let height = scale.height();
    let title =
        format!("Seed {} of trimaran {VERSION}, {} to {}", first.seed, window.from, window.to);
    let mut out = svg_header(WIDTH, height, &title, STYLE);
    out += &format!(
        "<clipPath id=\"run\"><rect x=\"{LEFT}\" width=\"{WIDTH}\" height=\"{height}\"/></clipPath>\n"
    );
    rule(&mut out, &scale);
    for (band, report) in reports.iter().enumerate() {
        scale.band = band;
        params(&mut out, &scale, report);
    }
    let one = (reports.len() == 1).then_some(first.params.protocol);
    let transfers = reports.iter().flat_map(|report| &report.timeline).any(|event| {
        event.kind == EventKind::Transfer && (window.from..=window.to).contains(&event.at)
    });
    if scale.nodes == 1 {
        let words = "▾ committed. Each blue bar is a client write, from request to response.";
        put(&mut out, format_args!("<text x=\"{LEFT}\" y=\"{}\">{words}</text>", height - 14.0));
    } else {
        legend(&mut out, height, one, transfers);
    }
    out.push_str("</svg>\n");
    out
}

fn params(out: &mut String, scale: &Scale, report: &Report) {
    let window = scale.window;
    let protocol = report.params.protocol;
    if scale.bands > 1 {
        let y = scale.top() + 6.0;
        let title = words::title(protocol);
        put(out, format_args!("<text class=\"b h\" x=\"12\" y=\"{y}\">{title}</text>"));
    }
    leads(out, scale, &report.timeline, term_word(protocol));
    lanes(out, scale);
    let inside = |event: &&TimelineEvent| {
        event.is_of_default_group()
            && event.at <= window.to
            && event.end.unwrap_or(event.at).max(event.at) >= window.from
    };
    let events: Vec<&TimelineEvent> = report.timeline.iter().filter(inside).collect();
    let few = events.iter().filter(|it| it.kind < EventKind::Lead).count() <= WORDS_MAX;
    out.push_str("<g clip-path=\"url(#run)\">\n");
    for &event in &events {
        match (event.node, event.to) {
            (Some(from), Some(to)) if event.kind < EventKind::Lead => {
                arrow(out, scale, event, from, to, few || event.kind == EventKind::Vote);
            }
            _ if scale.nodes == 1 && matches!(event.kind, EventKind::Sync | EventKind::Call) => {}
            (Some(node), None) => mark(out, scale, event, node),
            _ => {}
        }
    }
    if scale.nodes == 1 {
        syncs_and_writes(out, scale, &events);
    }
    for event in events {
        caption(out, scale, event);
    }
    out.push_str("</g>\n");
}

/// Draws a single node's syncs, and its writes below them. Each write uses the first free line.
fn syncs_and_writes(out: &mut String, scale: &Scale, events: &[&TimelineEvent]) {
    let top = scale.y(0) + 48.0;
    let mut free_from = [Time::ZERO; WRITES_MAX];
    for event in events {
        let Some(end) = event.end else { continue };
        let x = scale.x(event.at);
        // Leave a gap between adjacent bars.
        let width = (scale.x(end) - x - 2.0).max(1.0);
        let (y, height, fill) = if event.kind == EventKind::Sync {
            if width > 30.0 {
                let x = x + 3.0;
                let y = top + 13.0;
                put(out, format_args!("<text x=\"{x:.1}\" y=\"{y}\">sync</text>"));
            }
            (top, 18, "#8a8a8a66")
        } else if event.wrote {
            let free = free_from.iter_mut().enumerate().find(|(_, from)| **from <= event.at);
            let Some((line, from)) = free else { continue };
            *from = end;
            (top + 28.0 + 14.0 * line as f64, 9, ink(EventKind::Append))
        } else {
            continue;
        };
        let area = format!("x=\"{x:.1}\" y=\"{y}\" width=\"{width:.1}\" height=\"{height}\"");
        let title = escaped(&event.content);
        put(out, format_args!("<rect {area} fill=\"{fill}\"><title>{title}</title></rect>"));
    }
}

/// Draws a caption below the symbol for a fault, a start or a checkpoint.
fn caption(out: &mut String, scale: &Scale, event: &TimelineEvent) {
    let word = match event.kind {
        EventKind::Crash => "killed",
        EventKind::Power => "power lost",
        EventKind::Start => "starts",
        EventKind::Pause => "paused",
        EventKind::Checkpoint if event.content.contains("installed") => "checkpoint installed",
        EventKind::Checkpoint => "checkpoint",
        _ => return,
    };
    let Some(node) = event.node else { return };
    let x = scale.x(event.at.max(scale.window.from));
    let y = scale.y(node) + 38.0;
    put(out, format_args!("<text class=\"b t\" x=\"{:.1}\" y=\"{y}\">{word}</text>", x - 4.0));
}

pub(super) fn put(out: &mut String, text: core::fmt::Arguments<'_>) {
    // Writing to a string cannot fail.
    let _ = out.write_fmt(text);
    out.push('\n');
}

fn rule(out: &mut String, scale: &Scale) {
    let Window { from, to } = scale.window;
    let span = (to.0.saturating_sub(from.0)).max(1);
    let steps =
        [1u64, 2, 5, 10, 20, 50, 100, 200, 500, 1_000, 2_000, 5_000].map(|it| it * 1_000_000);
    let step = steps.into_iter().find(|step| span / step <= 12).unwrap_or(10_000_000_000);
    let mut at = from.0.div_ceil(step) * step;
    while at <= to.0 {
        let x = scale.x(Time(at));
        let bottom = scale.height() - 36.0;
        put(
            out,
            format_args!(
                "<line x1=\"{x:.1}\" y1=\"24\" x2=\"{x:.1}\" y2=\"{bottom}\" stroke=\"#8a8a8a\" stroke-opacity=\".25\"/>"
            ),
        );
        put(
            out,
            format_args!(
                "<text class=\"s\" x=\"{x:.1}\" y=\"16\" text-anchor=\"middle\">{} ms</text>",
                at / 1_000_000
            ),
        );
        at += step;
    }
}

fn lanes(out: &mut String, scale: &Scale) {
    for node in 0..scale.nodes {
        let y = scale.y(node);
        put(
            out,
            format_args!(
                "<line x1=\"{LEFT}\" y1=\"{y}\" x2=\"{WIDTH}\" y2=\"{y}\" stroke=\"#8a8a8a\"/>"
            ),
        );
        put(
            out,
            format_args!("<text class=\"b\" x=\"12\" y=\"{}\">{}</text>", y + 5.0, name(node)),
        );
    }
}

/// Draws a coloured band for each leadership.
fn leads(out: &mut String, scale: &Scale, timeline: &[TimelineEvent], word: &str) {
    for lead in leaderships(timeline) {
        let end = lead.to.unwrap_or(scale.window.to).min(scale.window.to);
        if end < scale.window.from || lead.from > scale.window.to {
            continue;
        }
        let x = scale.x(lead.from.max(scale.window.from));
        let y = scale.y(lead.node);
        let width = (scale.x(end) - x).max(2.0);
        let term = lead.term;
        let tint = TINTS.get(term as usize % TINTS.len()).copied().unwrap_or("#56b4e9");
        put(
            out,
            format_args!(
                "<rect x=\"{x:.1}\" y=\"{}\" width=\"{width:.1}\" height=\"26\" fill=\"{tint}\" fill-opacity=\".4\"/>",
                y - 13.0
            ),
        );
        put(
            out,
            format_args!(
                "<text class=\"t\" x=\"{:.1}\" y=\"{}\">★ leader of {word} {term}</text>",
                x + 4.0,
                y - 18.0
            ),
        );
    }
}

/// Returns the colour for a kind of message.
const fn ink(kind: EventKind) -> &'static str {
    match kind {
        EventKind::Append => "#2a83b5",
        EventKind::Heartbeat => "#85929e",
        EventKind::Vote => "#d55e00",
        EventKind::Read => "#56a8d8",
        EventKind::Forward => "#b57b00",
        EventKind::Transfer => "#b8568e",
        _ => "#777777",
    }
}

fn arrow(
    out: &mut String,
    scale: &Scale,
    event: &TimelineEvent,
    from: usize,
    to: usize,
    named: bool,
) {
    let x = scale.x(event.at);
    let y = scale.y(from);
    let (mut end_x, mut end_y) = match event.end {
        Some(end) => (scale.x(end), scale.y(to)),
        None => (x + 16.0, scale.y(to)),
    };
    if event.end.is_none() {
        end_x = x.midpoint(end_x);
        end_y = y.midpoint(end_y);
    }
    let ink = ink(event.kind);
    let dash = if event.lost { " stroke-dasharray=\"5 4\"" } else { "" };
    let title = escaped(&event.content);
    put(
        out,
        format_args!(
            "<g stroke=\"{ink}\"><title>{title}</title><line x1=\"{x:.1}\" y1=\"{y:.1}\" x2=\"{end_x:.1}\" y2=\"{end_y:.1}\"{dash}/>"
        ),
    );
    if event.lost {
        put(
            out,
            format_args!("<path d=\"M{:.1} {:.1}l8 8m0 -8l-8 8\"/></g>", end_x - 4.0, end_y - 4.0),
        );
    } else {
        let turn = (end_y - y).atan2(end_x - x);
        let wing = |by: f64| (end_x + 8.0 * (turn + by).cos(), end_y + 8.0 * (turn + by).sin());
        let (ax, ay) = wing(2.75);
        let (bx, by) = wing(-2.75);
        put(
            out,
            format_args!(
                "<path style=\"fill:{ink}\" d=\"M{end_x:.1} {end_y:.1}L{ax:.1} {ay:.1}L{bx:.1} {by:.1}Z\"/></g>"
            ),
        );
    }
    // Omit labels that are longer than their arrow, because they would overlap other arrows.
    let word = words::first(&event.content);
    if named && CHAR_WIDTH * word.len() as f64 <= (end_x - x).hypot(end_y - y) {
        let at_x = x.midpoint(end_x);
        let at_y = y.midpoint(end_y);
        let turn = (end_y - y).atan2(end_x - x).to_degrees();
        put(
            out,
            format_args!(
                "<text class=\"w t\" style=\"fill:{ink}\" transform=\"translate({at_x:.1} {at_y:.1}) rotate({turn:.1})\" text-anchor=\"middle\" y=\"-3\">{}</text>",
                escaped(word)
            ),
        );
    }
}

fn mark(out: &mut String, scale: &Scale, event: &TimelineEvent, node: usize) {
    let x = scale.x(event.at);
    let y = scale.y(node);
    let end = event.end.map_or(x + 14.0, |end| scale.x(end));
    let title = escaped(&event.content);
    let good = if event.lost { "#d55e00" } else { "#009e73" };
    match event.kind {
        EventKind::Sync => put(
            out,
            format_args!(
                "<rect x=\"{x:.1}\" y=\"{:.1}\" width=\"{:.1}\" height=\"4\" fill=\"#777777\"><title>{title}</title></rect>",
                y + 4.0,
                (end - x).max(1.0)
            ),
        ),
        EventKind::Commit => put(
            out,
            format_args!(
                "<path style=\"fill:#009e73\" d=\"M{:.1} {:.1}h8l-4 8Z\"><title>{title}</title></path>",
                x - 4.0,
                y - 9.0
            ),
        ),
        EventKind::Call => {
            let close = if event.end.is_some() { "v-7" } else { "" };
            put(
                out,
                format_args!(
                    "<path stroke=\"{good}\" d=\"M{x:.1} {:.1}v7H{end:.1}{close}\"><title>{title}</title></path>",
                    y + 16.0
                ),
            );
        }
        EventKind::Pause => put(
            out,
            format_args!(
                "<line x1=\"{x:.1}\" y1=\"{y}\" x2=\"{end:.1}\" y2=\"{y}\" stroke=\"#8a8a8a\" style=\"stroke-width:9\"><title>{title}</title></line>"
            ),
        ),
        EventKind::Lead | EventKind::Follow | EventKind::Note => {}
        kind => {
            let sign = match kind {
                EventKind::Crash => "✕",
                EventKind::Power => "ϟ",
                EventKind::Start => "▸",
                EventKind::Checkpoint => "◆",
                EventKind::Cut => "▨",
                _ => "!",
            };
            put(
                out,
                format_args!(
                    "<text class=\"b\" x=\"{x:.1}\" y=\"{:.1}\" text-anchor=\"middle\" font-size=\"17\">{sign}<title>{title}</title></text>",
                    y + 5.0
                ),
            );
        }
    }
}

fn legend(out: &mut String, height: f64, protocol: Option<ProtocolKind>, transfers: bool) {
    let y = height - 14.0;
    let mut x = LEFT;
    let always = [
        EventKind::Vote,
        EventKind::Append,
        EventKind::Heartbeat,
        EventKind::Read,
        EventKind::Forward,
    ];
    for kind in always.into_iter().chain(transfers.then_some(EventKind::Transfer)) {
        put(
            out,
            format_args!(
                "<line x1=\"{x}\" y1=\"{}\" x2=\"{}\" y2=\"{}\" stroke=\"{}\" style=\"stroke-width:3\"/>",
                y - 4.0,
                x + 22.0,
                y - 4.0,
                ink(kind)
            ),
        );
        let word = words::kind(kind, protocol);
        put(out, format_args!("<text x=\"{}\" y=\"{y}\">{word}</text>", x + 27.0));
        x += 45.0 + 7.4 * word.len() as f64;
    }
    put(
        out,
        format_args!("<text x=\"{x}\" y=\"{y}\">▾ committed   ▂ on disk   ⊔ client call</text>"),
    );
}
