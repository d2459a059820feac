//! Lists all tables for the generated reference.

use treatment::{Row, Treatment};

use super::rule::Rule;
use super::table::{ALIASES, TABLE};
use super::{exceptions, fields};
use crate::flags::flags_of;

/// What becomes of each setting, with its old names and its flag, and of each field of a service or a check.
#[must_use]
pub fn rows() -> Vec<Row> {
    let obeyed = TABLE.iter().flat_map(|(keys, _)| *keys).filter(|key| **key != "encrypt");
    let mut rows = vec![
        Row::new(flags_of(""), Treatment::Obeyed("")),
        Row::new(obeyed, Treatment::Obeyed("but for the conditions in the other tables")),
    ];
    rows.extend(exceptions::rules().map(Rule::row));
    for row in &mut rows {
        row.names = row.names.iter().flat_map(|key| names_of(key)).collect();
    }
    rows.extend(fields::rows());
    rows
}

fn names_of(key: &str) -> Vec<String> {
    let mut names = vec![key.to_owned()];
    names.extend(flags_of(key));
    for (old, current) in ALIASES {
        if *current == key {
            names.extend(names_of(old));
        }
    }
    names
}
