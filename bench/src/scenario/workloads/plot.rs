//! Draws the results of `bench curves`: one column for each workload, with throughput above and
//! p99 latency below.

use crate::harness::sample::{Medians, Section, Unit, count};
use crate::harness::svg::{WIDTH, page, polyline, text};

const TITLE: &str = "Throughput and p99 latency by number of clients";
const OURS: &str = "#2a83b5";
const THEIRS: &str = "#8a8a8a";
const GRID: &str = "#8a8a8a44";

const MARGIN: f64 = 12.0;
const LINE: f64 = 19.0;
/// The space for the labels of the vertical axis.
const LABEL_WIDTH: f64 = 42.0;
const PLOT_HEIGHT: f64 = 160.0;
/// The y coordinate of the heading of each row of plots.
const ROWS: [f64; 2] = [62.0, 284.0];

/// The vertical axis of a plot. Its grid lines are evenly spaced, and the first is at the bottom.
struct Axis {
    ticks: Vec<f64>,
    is_logarithmic: bool,
}

impl Axis {
    /// Returns a linear axis from zero to at least `max`.
    fn linear(max: f64) -> Self {
        let magnitude = 10_f64.powf((max / 4.0).max(1.0).log10().floor());
        let steps = [1.0, 2.0, 5.0].map(|factor| factor * magnitude);
        let step = steps.into_iter().find(|it| it * 5.0 >= max).unwrap_or(10.0 * magnitude);
        let ticks = (0..=(max / step).ceil().max(1.0) as u32).map(|it| f64::from(it) * step);
        Self { ticks: ticks.collect(), is_logarithmic: false }
    }

    /// Returns an axis of powers of ten, from 0.1 to at least `max`.
    fn logarithmic(max: f64) -> Self {
        let ticks = (-1..=max.max(1.0).log10().ceil() as i32).map(|it| 10_f64.powi(it));
        Self { ticks: ticks.collect(), is_logarithmic: true }
    }

    /// Returns the height of a value, from 0 at the bottom to 1 at the top.
    fn fraction(&self, value: f64) -> f64 {
        let scale = |it: f64| if self.is_logarithmic { it.log10() } else { it };
        let [low, high] =
            [self.ticks.first(), self.ticks.last()].map(|it| scale(*it.unwrap_or(&1.0)));
        ((scale(value) - low) / (high - low)).clamp(0.0, 1.0)
    }
}

/// Draws the chart. Each section is one workload, and has a row for each of the `points`.
pub(super) fn draw(points: &[u64], sections: &[Section], footer: &[String]) -> String {
    let mut content = text("s", MARGIN, 8.0 + LINE, "Trimaran is blue, and its peer is grey.");
    let width = (WIDTH - 2.0 * MARGIN) / sections.len() as f64;
    for (column, section) in sections.iter().enumerate() {
        let x = MARGIN + width * column as f64;
        let name = section.rows.first().map_or("", |row| row.name);
        let headings = [format!("{name}/s ({})", section.peer), format!("{name}, p99 in ms")];
        for (figure, (y, heading)) in ROWS.into_iter().zip(headings).enumerate() {
            let rows = section.rows.iter();
            let values: Vec<_> = rows.filter_map(|row| Some(row.figures.get(figure)?.1)).collect();
            content += &text("", x, y, &heading);
            content += &draw_plot(points, &values, [x, y + 2.0 * LINE], width - 2.0 * MARGIN);
        }
    }
    let mut y = ROWS[1] + PLOT_HEIGHT + 4.0 * LINE;
    for line in footer {
        content += &text("s", MARGIN, y, line);
        y += LINE;
    }
    page(TITLE, y + MARGIN, &content)
}

fn draw_plot(points: &[u64], values: &[Medians], [x, top]: [f64; 2], width: f64) -> String {
    let max = values.iter().flat_map(|it| [it.ours, it.theirs]).fold(0.0, f64::max);
    let is_rate = values.iter().all(|it| it.unit == Unit::PerSecond);
    let axis = if is_rate { Axis::linear(max) } else { Axis::logarithmic(max) };
    let left = x + LABEL_WIDTH;
    let right = x + width;
    let x_of =
        |index: usize| left + (right - left) * index as f64 / (points.len().max(2) - 1) as f64;
    let y_of = |value: f64| top + PLOT_HEIGHT * (1.0 - axis.fraction(value));
    let mut content = String::new();
    for &tick in &axis.ticks {
        let label = if tick >= 1e3 { format!("{}k", tick / 1e3) } else { format!("{tick}") };
        content += &polyline(GRID, 1.0, &[[left, y_of(tick)], [right, y_of(tick)]]);
        content += &text("s", x, y_of(tick) - 12.0, &label);
    }
    for (index, clients) in points.iter().enumerate().step_by(2) {
        content += &text("s m", x_of(index), top + PLOT_HEIGHT, &count(*clients));
    }
    let ours = values.iter().map(|it| it.ours).collect::<Vec<_>>();
    let theirs = values.iter().map(|it| it.theirs).collect();
    for (colour, series) in [(THEIRS, theirs), (OURS, ours)] {
        let measured = series.into_iter().enumerate().filter(|(_, it)| !it.is_nan());
        let line: Vec<_> = measured.map(|(index, it)| [x_of(index), y_of(it)]).collect();
        content += &polyline(colour, 2.5, &line);
    }
    content
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn axes_have_round_ticks_that_cover_the_data() {
        let rate = Axis::linear(43_000.0);
        assert_eq!(rate.ticks, [0.0, 1e4, 2e4, 3e4, 4e4, 5e4]);
        assert_eq!(rate.fraction(25_000.0), 0.5);
        let latency = Axis::logarithmic(640.0);
        assert_eq!(latency.ticks, [0.1, 1.0, 10.0, 100.0, 1000.0]);
        assert_eq!(latency.fraction(10.0), 0.5);
    }
}
