//! Draws a placement plan as SVG, with a row per node, a column per shard, and a bar that shows
//! each node's load relative to its fair share.

use super::change::{RingChange, RingMember, load};
use placement::place::{NodeId, Placed};
use placement::plan::Plan;
use sim_view::picture::svg_header;
use std::fmt::Write;

const WIDTH: f64 = 1100.0;
const TOP: f64 = 34.0;
const ROW: f64 = 20.0;
const GAP: f64 = 54.0;
/// The horizontal extent of the shard columns, and the maximum column width.
const LEFT: f64 = 130.0;
const RIGHT: f64 = 760.0;
const CELL: f64 = 40.0;
/// The x position of the bars, and the length of a bar at exactly its fair share.
const BARS: f64 = 800.0;
const SHARE: f64 = 170.0;

const STYLE: &str = "text{font:12px system-ui,sans-serif;fill:#1b1b1b}.s{fill:#595959}\
.b{font-weight:bold}.paper{fill:#fff}.l{fill:#0072b2}.f{fill:#a6cee8}.n{fill:none;stroke:#d55e00;stroke-width:2}\
.x{stroke:#8a8a8a;stroke-width:1.4}.r{stroke:#e4e4e4}.h{stroke:#1b1b1b;stroke-dasharray:3 3}\
@media(prefers-color-scheme:dark){text{fill:#ececec}.s{fill:#b3b3b3}.paper{fill:#16181b}.r{stroke:#33373c}\
.l{fill:#56b4e9}.f{fill:#2f5f7a}.h{stroke:#ececec}}";

pub(super) fn svg(change: &RingChange) -> String {
    let panels = 1.0 + f64::from(u8::from(change.after.is_some()));
    let panel = GAP + ROW * change.nodes.len() as f64;
    let height = panel * panels + 34.0;
    let title = format!("{} shards on {} nodes", change.before.shards.len(), change.old);
    let mut out = svg_header(WIDTH, height, &title, STYLE);
    match &change.after {
        None => draw(&mut out, change, &change.before, None, 0.0, ""),
        Some(after) => {
            draw(&mut out, change, &change.before, None, 0.0, "before");
            draw(&mut out, change, after, Some(&change.before), panel, "after");
        }
    }
    legend(&mut out, height - 14.0, change.after.is_some());
    out.push_str("</svg>\n");
    out
}

/// Draws one panel, highlighting the differences from `old`.
fn draw(
    out: &mut String,
    change: &RingChange,
    plan: &Plan,
    old: Option<&Plan>,
    top: f64,
    title: &str,
) {
    let top = top + TOP;
    let cell = ((RIGHT - LEFT) / plan.shards.len().max(1) as f64).min(CELL);
    let _ = writeln!(out, "<text class=\"b\" x=\"12\" y=\"{}\">{title}</text>", top - 12.0);
    let _ = writeln!(out, "<text class=\"s\" x=\"{LEFT}\" y=\"{}\">shards</text>", top - 12.0);
    let share = "replicas (dashed line: fair share)";
    let _ = writeln!(out, "<text class=\"s\" x=\"{BARS}\" y=\"{}\">{share}</text>", top - 12.0);
    for (row, member) in change.nodes.iter().enumerate() {
        let y = top + ROW * (row as f64 + 0.5);
        let name = escaped(&member.spec.name);
        let _ = writeln!(out, "<text x=\"12\" y=\"{}\">{name}</text>", y + 4.0);
        if member.spec.zone != member.spec.name {
            let zone = escaped(&member.spec.zone);
            let _ = writeln!(out, "<text class=\"s\" x=\"70\" y=\"{}\">{zone}</text>", y + 4.0);
        }
        let end = LEFT + cell * plan.shards.len() as f64;
        let _ = writeln!(out, "<path class=\"r\" d=\"M{LEFT} {y}H{end}\"/>");
        for (number, shard) in plan.shards.iter().enumerate() {
            let before = old.and_then(|old| old.shards.get(number));
            let x = LEFT + cell * (number as f64 + 0.5);
            mark(out, Cell { x, y, width: cell }, member.node.id, shard, before);
        }
        bar(out, change, plan, member, y);
    }
    let from = top;
    let to = top + ROW * change.nodes.len() as f64;
    let x = BARS + SHARE;
    let _ = writeln!(out, "<path class=\"h\" d=\"M{x} {from}V{to}\"/>");
}

/// The center and width of the cell for one shard on one node.
struct Cell {
    x: f64,
    y: f64,
    width: f64,
}

/// Draws a cell: a square for a leader, a circle for a follower, a ring for a new copy, and a cross
/// for a removed replica.
fn mark(
    out: &mut String,
    Cell { x, y, width }: Cell,
    node: NodeId,
    shard: &Placed,
    before: Option<&Placed>,
) {
    let half = (width / 2.0 - 1.0).clamp(0.8, 6.0);
    let holds = shard.replicas.contains(&node);
    let held = before.is_none_or(|before| before.replicas.contains(&node));
    if holds && shard.leader == Some(node) {
        let left = x - half;
        let top = y - half;
        let side = 2.0 * half;
        let _ = writeln!(
            out,
            "<rect class=\"l\" x=\"{left:.1}\" y=\"{top:.1}\" width=\"{side:.1}\" height=\"{side:.1}\"/>"
        );
    } else if holds {
        let _ = writeln!(out, "<circle class=\"f\" cx=\"{x:.1}\" cy=\"{y}\" r=\"{half:.1}\"/>");
    }
    if holds && !held {
        let ring = half + 1.8;
        let _ = writeln!(out, "<circle class=\"n\" cx=\"{x:.1}\" cy=\"{y}\" r=\"{ring:.1}\"/>");
    }
    if !holds && before.is_some() && held {
        let left = x - half;
        let right = x + half;
        let top = y - half;
        let bottom = y + half;
        let _ = writeln!(
            out,
            "<path class=\"x\" d=\"M{left:.1} {top:.1}L{right:.1} {bottom:.1}M{left:.1} {bottom:.1}L{right:.1} {top:.1}\"/>"
        );
    }
}

/// Draws a bar for a node's load relative to its weighted share.
fn bar(out: &mut String, change: &RingChange, plan: &Plan, member: &RingMember, y: f64) {
    let after = std::ptr::eq(plan, change.now()) && change.after.is_some();
    let counts = |it: &RingMember| if after { it.node.stays } else { !it.is_joining };
    if !counts(member) {
        return;
    }
    let whole: f64 =
        change.nodes.iter().filter(|it| counts(it)).map(|it| f64::from(it.node.weight)).sum();
    let all: usize = plan.shards.iter().map(|shard| shard.replicas.len()).sum();
    let share = all as f64 * f64::from(member.node.weight) / whole.max(1.0);
    let load = load(plan, &member.node);
    let long = |count: usize| (SHARE * count as f64 / share.max(f64::MIN_POSITIVE)).min(240.0);
    let top = y - 6.0;
    let height = 12.0;
    for (class, width) in [("f", long(load.replicas)), ("l", long(load.leads))] {
        let _ = writeln!(
            out,
            "<rect class=\"{class}\" x=\"{BARS}\" y=\"{top}\" width=\"{width:.1}\" height=\"{height}\"/>"
        );
    }
    let x = BARS + long(load.replicas).max(SHARE) + 8.0;
    let _ = writeln!(out, "<text x=\"{x:.1}\" y=\"{}\">{}</text>", y + 4.0, load.replicas);
}

fn legend(out: &mut String, y: f64, changes: bool) {
    let more = " · ring: copied · cross: removed";
    let more = if changes { more } else { "" };
    let _ = writeln!(
        out,
        "<text class=\"s\" x=\"12\" y=\"{y}\">square: leader · circle: follower{more} · dark \
         part of bar: leaders</text>"
    );
}

fn escaped(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;")
}
