//! Formats tabular data in any output format.

use super::format::{Format, Lines};
use super::object::{Json, Object};
use diagnosis::text::escape;
use std::fmt::Write;

/// A table in which every row has one cell per column title.
pub(super) struct Table {
    titles: Vec<&'static str>,
    rows: Vec<Vec<String>>,
}

impl Table {
    pub(super) fn new<const N: usize>(
        titles: [&'static str; N],
        rows: impl IntoIterator<Item = [String; N]>,
    ) -> Self {
        let mut table = Self { titles: titles.into(), rows: Vec::new() };
        for row in rows {
            table.rows.push(row.into());
        }
        table
    }

    pub(super) fn drop_last_column(&mut self) {
        self.titles.pop();
        for row in &mut self.rows {
            row.pop();
        }
    }

    /// Formats the table for Trimaran's own commands.
    pub(super) fn print(&self, format: Format) -> Vec<u8> {
        match format {
            Format::Table => self.escaped().boxed().into_bytes(),
            Format::Lines(Lines::Simple) => self.escaped().columns(&self.head()).into_bytes(),
            Format::Lines(Lines::Json) => self.json().line(),
            Format::Lines(Lines::Fields | Lines::Protobuf) => {
                let mut out = String::new();
                for row in &self.rows {
                    for (title, cell) in self.titles.iter().zip(row) {
                        let _ = writeln!(out, "\"{title}\" : {cell:?}");
                    }
                    out.push('\n');
                }
                out.into_bytes()
            }
        }
    }

    /// Formats the table like etcdctl, using its `table` format if requested and `simple`
    /// otherwise.
    pub(super) fn print_as_etcdctl(&self, format: Format) -> Vec<u8> {
        if format == Format::Table {
            return self.boxed().into_bytes();
        }
        self.rows.iter().map(|row| row.join(", ") + "\n").collect::<String>().into_bytes()
    }

    /// Converts the table to a JSON array with one object per row. Empty cells are omitted.
    pub(super) fn json(&self) -> Json {
        Json::list(self.rows.iter().map(|row| {
            let cells = self.titles.iter().map(|title| title.to_lowercase()).zip(row);
            cells.fold(Object::default(), |object, (title, cell)| object.omit_empty(&title, cell))
        }))
    }

    /// Escapes the cells. This must happen before they are measured.
    fn escaped(&self) -> Self {
        let cells = |row: &Vec<String>| Vec::from_iter(row.iter().map(|cell| escape(cell)));
        Self { titles: self.titles.clone(), rows: self.rows.iter().map(cells).collect() }
    }

    fn head(&self) -> Vec<String> {
        self.titles.iter().map(|title| title.to_uppercase()).collect()
    }

    fn widths(&self) -> Vec<usize> {
        let mut widths: Vec<usize> = self.titles.iter().map(|title| width(title)).collect();
        for row in &self.rows {
            for (widest, cell) in widths.iter_mut().zip(row) {
                *widest = (*widest).max(width(cell));
            }
        }
        widths
    }

    /// Aligns titles and cells in columns.
    fn columns(&self, head: &[String]) -> String {
        let widths = self.widths();
        let mut out = String::new();
        for row in std::iter::once(head).chain(self.rows.iter().map(Vec::as_slice)) {
            let cells = row.iter().zip(&widths).map(|(cell, width)| format!("{cell:<width$}"));
            let _ = writeln!(out, "{}", cells.collect::<Vec<_>>().join("  ").trim_end());
        }
        out
    }

    /// Draws the table like etcdctl, with box-drawing characters, centered titles and right-aligned
    /// cells.
    fn boxed(&self) -> String {
        let widths = self.widths();
        let mut out = rule(&widths, ["┌", "┬", "┐"]);
        out.push_str(&line(&self.head(), &widths, |padding| padding / 2));
        if !self.rows.is_empty() {
            out.push_str(&rule(&widths, ["├", "┼", "┤"]));
        }
        for row in &self.rows {
            out.push_str(&line(row, &widths, |padding| padding));
        }
        out + &rule(&widths, ["└", "┴", "┘"])
    }
}

/// Aligns rows like the Consul CLI, which does not uppercase its titles.
pub(crate) fn as_consul(titles: Vec<&'static str>, rows: Vec<Vec<String>>) -> String {
    let head = Vec::from_iter(titles.iter().map(ToString::to_string));
    Table { titles, rows }.escaped().columns(&head)
}

fn width(text: &str) -> usize {
    text.chars().count()
}

fn rule(widths: &[usize], joints: [&str; 3]) -> String {
    let [left, inner, right] = joints;
    let dashes: Vec<String> = widths.iter().map(|width| "─".repeat(width + 2)).collect();
    format!("{left}{}{right}\n", dashes.join(inner))
}

/// Formats one row. `left` returns how much of a cell's padding goes before the text.
fn line(cells: &[String], widths: &[usize], left: fn(usize) -> usize) -> String {
    let padded = cells.iter().zip(widths).map(|(cell, widest)| {
        let padding = widest.saturating_sub(width(cell));
        let before = left(padding);
        format!(" {}{cell}{} ", " ".repeat(before), " ".repeat(padding - before))
    });
    format!("│{}│\n", padded.collect::<Vec<_>>().join("│"))
}

#[cfg(test)]
mod tests {
    use super::Table;

    #[test]
    fn table_centers_headers_and_right_aligns_cells() {
        let rows = [["127.0.0.1:1".to_owned(), String::new()], ["b".to_owned(), "x".to_owned()]];
        let text = Table::new(["endpoint", "error"], rows).boxed();
        let expected = "\
┌─────────────┬───────┐
│  ENDPOINT   │ ERROR │
├─────────────┼───────┤
│ 127.0.0.1:1 │       │
│           b │     x │
└─────────────┴───────┘
";
        assert_eq!(text, expected);
    }
}
