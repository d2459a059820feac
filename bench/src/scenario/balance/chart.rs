//! Draws the nodes' shares and the latency under each policy as an SVG chart.

use crate::harness::svg::{bar, page, text};

const TITLE: &str = "One of three nodes is 10 ms late: 1,000 eventual reads per second";
/// The nodes in the order of [`Row::shares`], with colours of Okabe and Ito.
const NODES: [(&str, &str); 3] =
    [("leader", "#56b4e9"), ("follower", "#b5dcf4"), ("slow follower", "#e69f00")];
const LATENCY_COLOUR: &str = "#8a8a8a";

const TOP: f64 = 70.0;
const ROW: f64 = 32.0;
/// The left edge and the width of each panel.
const SHARES: (f64, f64) = (160.0, 300.0);
const P50: (f64, f64) = (520.0, 130.0);
const P99: (f64, f64) = (715.0, 130.0);
/// A share below this has no room for its label.
const LABEL_PERCENT_MIN: f64 = 12.0;

/// The result of one policy.
pub(super) struct Row {
    pub(super) policy: &'static str,
    /// Percent of the reads at the leader, the other follower and the slow one.
    pub(super) shares: Vec<f64>,
    /// Milliseconds.
    pub(super) p50: f64,
    pub(super) p99: f64,
}

pub(super) fn svg(rows: &[Row]) -> String {
    let bottom = TOP + ROW * rows.len() as f64;
    let mut svg = String::new();
    for ((x, _), name) in [(SHARES, "share of the reads"), (P50, "p50, ms"), (P99, "p99, ms")] {
        svg += &text("s", x, TOP - 28.0, name);
    }
    // Both latency panels have one scale.
    let longest = rows.iter().map(|row| row.p99).fold(f64::MIN_POSITIVE, f64::max);
    for (index, row) in rows.iter().enumerate() {
        let mut x = SHARES.0;
        let y = TOP + ROW * index as f64;
        svg += &text("b", 12.0, y, row.policy);
        for (index, (share, (_, colour))) in row.shares.iter().zip(NODES).enumerate() {
            let width = SHARES.1 * share / 100.0;
            svg += &bar(colour, x, y, width);
            if *share >= LABEL_PERCENT_MIN {
                svg += &text("on", x + width / 2.0, y, &format!("{share:.0} %"));
            } else if index == NODES.len() - 1 {
                svg += &text("s", x + width + 6.0, y, &format!("{share:.1} %"));
            }
            x += width;
        }
        for ((x, width), ms) in [(P50, row.p50), (P99, row.p99)] {
            let width = width * ms / longest;
            svg += &bar(LATENCY_COLOUR, x, y, width);
            svg += &text("s", x + width + 6.0, y, &format!("{ms:.2}"));
        }
    }
    for (index, (name, colour)) in NODES.iter().enumerate() {
        let x = SHARES.0 + 100.0 * index as f64;
        svg += &(bar(colour, x, bottom + 4.0, 14.0) + &text("s", x + 20.0, bottom + 4.0, name));
    }
    page(TITLE, bottom + 36.0, &svg)
}
