//! Formats rows with column titles in any output format.

use super::format::{Format, Lines};
use super::object::Object;
use super::table::table;
use std::fmt::Write;

pub(super) fn print<const N: usize>(
    format: Format,
    titles: [&str; N],
    rows: &[[String; N]],
) -> Vec<u8> {
    match format {
        Format::Table => table(titles, rows),
        Format::Lines(Lines::Simple) => columns(titles, rows).into_bytes(),
        Format::Lines(Lines::Json) => {
            let all: Vec<String> = objects(titles, rows).collect();
            format!("[{}]\n", all.join(",")).into_bytes()
        }
        Format::Lines(Lines::Fields) => {
            let mut out = String::new();
            for row in rows {
                for (title, cell) in titles.iter().zip(row) {
                    let _ = writeln!(out, "\"{title}\" : {cell:?}");
                }
                out.push('\n');
            }
            out.into_bytes()
        }
    }
}

/// An object of JSON for each row; what is empty is left out.
pub(super) fn objects<const N: usize>(
    titles: [&str; N],
    rows: &[[String; N]],
) -> impl Iterator<Item = String> {
    rows.iter().map(move |row| {
        let mut object = Object::default();
        for (title, cell) in titles.iter().zip(row) {
            object.string(&title.to_lowercase(), cell);
        }
        object.text()
    })
}

/// Titles and cells, each column as wide as it must be.
fn columns<const N: usize>(titles: [&str; N], rows: &[[String; N]]) -> String {
    let titles = titles.map(str::to_uppercase);
    let width = |at: usize| {
        let cells = rows.iter().filter_map(|row| row.get(at)).chain(titles.get(at));
        cells.map(|cell| cell.chars().count()).max().unwrap_or_default()
    };
    let widths: Vec<usize> = (0..N).map(width).collect();
    let mut out = String::new();
    for row in std::iter::once(&titles).chain(rows) {
        let cells = row.iter().zip(&widths).map(|(cell, width)| format!("{cell:<width$}"));
        out.push_str(cells.collect::<Vec<_>>().join("  ").trim_end());
        out.push('\n');
    }
    out
}
