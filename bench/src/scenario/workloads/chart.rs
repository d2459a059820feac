//! Draws an SVG chart of the time and CPU time of every workload, relative to the system that
//! Trimaran is compared with.

use crate::harness::sample::{Comparison, Section, Unit};
use crate::harness::svg::{page, rectangle, text};

const TITLE: &str =
    "Trimaran's time and CPU time for each workload, as a fraction of the peer's: less is better";
const AHEAD: &str = "#2a83b5";
const BEHIND: &str = "#d9822b";
const PEER: &str = "#8a8a8a55";

const TOP: f64 = 38.0;
const LINE: f64 = 19.0;
const MARGIN: f64 = 12.0;
/// The x coordinate and heading of each column of bars.
const COLUMNS: [(f64, &str); 2] = [(410.0, "time"), (655.0, "CPU time of all nodes")];
/// The length of the other system's bar. Trimaran's bar is clipped to this length.
const PEER_WIDTH: f64 = 185.0;

pub(super) fn draw(sections: &[Section], footer: &[String]) -> String {
    let mut content = String::new();
    let mut y = TOP;
    for section in sections {
        content += &text("b", MARGIN, y, &format!("Compared with {} (grey)", section.peer));
        content.extend(COLUMNS.map(|(x, heading)| text("b", x, y, heading)));
        for row in section.rows.iter().filter(|row| !measures_only_memory(row)) {
            y += LINE;
            content += &draw_row(row, y);
        }
        y += LINE * 1.5;
    }
    for line in footer {
        content += &text("s", MARGIN, y, line);
        y += LINE;
    }
    page(TITLE, y + MARGIN, &content)
}

fn measures_only_memory(row: &Comparison) -> bool {
    row.figures.first().is_some_and(|(_, first)| first.unit == Unit::Mebibytes)
}

fn draw_row(row: &Comparison, y: f64) -> String {
    match row.figures.first() {
        None => text("b", MARGIN, y, &format!("{}: FAILED", row.name)),
        Some((workload, first)) => {
            let [(time_x, _), (cpu_x, _)] = COLUMNS;
            let bars = draw_bar(first.ratio(), time_x, y) + &draw_bar(row.cpu.ratio(), cpu_x, y);
            text("", MARGIN, y, workload) + &bars
        }
    }
}

fn draw_bar(ratio: f64, x: f64, y: f64) -> String {
    if ratio.is_nan() {
        return String::new();
    }
    let bar = |colour, width| rectangle(colour, x, y + 5.0, width, 13.0);
    let ours =
        bar(if ratio > 1.0 { BEHIND } else { AHEAD }, (PEER_WIDTH * ratio).clamp(1.0, PEER_WIDTH));
    bar(PEER, PEER_WIDTH) + &ours + &text("", x + PEER_WIDTH + 6.0, y, &format!("{ratio:.2}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::harness::sample::Sample;

    #[test]
    fn bars_are_proportional_and_show_their_ratios() {
        let runs = [200.0, 1000.0].map(|ms| vec![Sample::new("outage", Unit::Millis, ms)]);
        let section = Section { peer: "R&D".into(), rows: vec![Comparison::of("kill", &runs)] };
        let chart = draw(&[section], &[]);
        for wanted in
            ["width=\"37.0\"", "width=\"185.0\"", ">0.20<", ">outage<", "Compared with R&amp;D"]
        {
            assert!(chart.contains(wanted), "{wanted} not found in {chart}");
        }
    }
}
