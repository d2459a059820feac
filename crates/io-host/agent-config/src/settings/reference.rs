//! Converts the settings tables into rows for the generated reference page.

use treatment::{Row, Treatment};

use super::rule::Rule;
use super::table::{ALIASES, TABLE};
use super::{exceptions, fields};
use crate::flags::flags_of;

/// Returns the reference rows for every setting, including its legacy names and flags, and for
/// every service and check field.
#[must_use]
pub fn rows() -> Vec<Row> {
    let obeyed = TABLE.iter().flat_map(|(keys, _)| *keys).filter(|key| **key != "encrypt");
    let mut rows = vec![
        Row::new(flags_of(""), Treatment::Obeyed("")),
        Row::new(
            obeyed,
            Treatment::Obeyed("except under the conditions listed in the other tables"),
        ),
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
