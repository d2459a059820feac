//! Renders the statistics and glossary tables of a protocol comparison.

use super::window::escaped;
use crate::side_by_side::SideBySide;
use crate::words::{GLOSSARY, Row, title};
use consensus::kind::ProtocolKind;
use core::fmt::Write;

/// Renders the statistics table and the glossary table.
pub(super) fn tables(side_by_side: &SideBySide) -> String {
    let protocols: Vec<ProtocolKind> =
        side_by_side.reports.iter().map(|it| it.params.protocol).collect();
    let titles: String = protocols.iter().map(|it| format!("<th>{}</th>", title(*it))).collect();
    format!(
        "<div class=\"beside\">\n<section><h2>Performance</h2>\n\
         <p class=\"note\">Measured on the default keyspace during the first {:.1} s of each run.</p>\n\
         <table class=\"figures\"><thead><tr><th></th>{titles}</tr></thead><tbody>\n{}</tbody></table></section>\n\
         <section><h2>Terminology</h2>\n\
         <p class=\"note\">Hover over or select a row to highlight its messages.</p>\n\
         <table><thead><tr><th></th>{titles}</tr></thead><tbody>\n{}</tbody></table></section>\n</div>\n",
        side_by_side.until.as_secs_f64(),
        figures(side_by_side),
        glossary(&protocols)
    )
}

fn figures(side_by_side: &SideBySide) -> String {
    let mut out = String::new();
    for (name, sides) in side_by_side.rows() {
        let cells: String = sides.iter().map(|it| format!("<td>{it}</td>")).collect();
        // Writing to a string cannot fail.
        let _ = writeln!(out, "<tr><th>{name}</th>{cells}</tr>");
    }
    out
}

fn glossary(protocols: &[ProtocolKind]) -> String {
    let mut out = String::new();
    for (at, row) in GLOSSARY.iter().enumerate() {
        let cells: String = protocols.iter().map(|it| cell(row, *it)).collect();
        let what = escaped(row.what);
        let _ = if protocols.iter().any(|it| !row.of(*it).0.is_empty()) {
            writeln!(
                out,
                "<tr data-row=\"{at}\"><th><button type=\"button\">{what}</button></th>{cells}</tr>"
            )
        } else {
            writeln!(out, "<tr><th>{what}</th>{cells}</tr>")
        };
    }
    out
}

fn cell(row: &Row, protocol: ProtocolKind) -> String {
    let (messages, beside) = row.of(protocol);
    let messages = escaped(&messages.join(", "));
    match (messages.is_empty(), beside.is_empty()) {
        (_, true) => format!("<td>{messages}</td>"),
        (true, _) => format!("<td>{}</td>", escaped(beside)),
        _ => format!("<td>{messages} <small>{}</small></td>", escaped(beside)),
    }
}
