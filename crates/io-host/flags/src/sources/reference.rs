//! Generates the references of the settings from their tables, and holds the names in lookups to the table of flags.

use super::{etcd, table, zoo_cfg};
use std::fs;
use std::path::Path;
use treatment::{Row, Treatment};

const CRATE: &str = env!("CARGO_MANIFEST_DIR");

const ETCD: &str = "# etcd's flags

What becomes of each server flag of etcd 3.5 to 3.7, of its variable (`--data-dir` is `ETCD_DATA_DIR`) and of its key in
`--config-file`. `--experimental-NAME` is treated like `--NAME`, and names in CamelCase are feature gates.

A value that asks for nothing, such as `false`, `--proxy off` or `--logger zap`, is neither refused nor warned of.
An unknown key gets a warning, and so does a variable that looks misspelt. `allowed-cn` for clients is refused, like `allowed-hostname`.";

const ZOOKEEPER: &str = "# ZooKeeper's settings

What becomes of each key of a `zoo.cfg` and of each system property. [Start from a zoo.cfg](../zookeeper/configuration.md) says where they
are read. `*` stands for any text.";

const CONSUL: &str = "# Consul's settings

What becomes of each key in Consul's files, and of the flag that sets it. [Flags and configuration files](../consul/configuration.md) says
how they are read.";

const INTRODUCTION: &str = "
`trimaran doctor -- START_LINE` [checks your own settings](../guides/doctor.md#check-a-start-line).

<!-- This page is generated. After changing a table of settings, run `cargo xtask fix`. -->
";

fn page(head: &str, rows: Vec<Row>) -> String {
    let section = |title: &str, meaning: &str, columns: &str| {
        let rule = "---|".repeat(columns.split('|').count());
        format!("\n## {title}\n\n{meaning}\n\n| settings | {columns} |\n|---|{rule}\n")
    };
    let mut refused = section("Refused", "The process does not start.", "why | what to do");
    let mut warned = section(
        "Warned of",
        "The process starts. Its log and `doctor` warn of these.",
        "why | what to do",
    );
    let mut obeyed =
        section("Obeyed", "These work as in the original, but for the remark.", "remark");
    let mut ignored =
        section("Ignored", "These have no effect, and the log names them.", "why that is safe");
    for Row { names, condition, treatment } in merged(rows) {
        let (section, texts) = match treatment {
            Treatment::Obeyed(remark) => (&mut obeyed, vec![remark]),
            Treatment::Ignored(why) => (&mut ignored, vec![why]),
            Treatment::Warned { why, remedy } => (&mut warned, vec![why, remedy]),
            Treatment::Refused { why, remedy } => (&mut refused, vec![why, remedy]),
        };
        let is_obeyed = matches!(treatment, Treatment::Obeyed(_));
        assert!(is_obeyed || !texts.contains(&""), "{names:?} lack a reason or a remedy");
        *section += &format!("| `{}`", names.join("`, `"));
        if !condition.is_empty() {
            *section += &format!(" ({condition})");
        }
        for text in texts {
            *section += &format!(" | {}", text.replace('|', "\\|"));
        }
        *section += " |\n";
    }
    format!("{head}\n{INTRODUCTION}{refused}{warned}{obeyed}{ignored}")
}

fn etcd_rows() -> Vec<Row> {
    let mut rows: Vec<Row> = Vec::new();
    for (prefix, table) in [("--", etcd::FLAGS), ("", etcd::GATES), ("etcd ", etcd::COMMANDS)] {
        for &(names, treatment) in table {
            let names =
                names.split_whitespace().map(|it| [prefix, it.trim_end_matches('?')].concat());
            let condition =
                if treatment == etcd::DISCOVERY { "unless `--data-dir` has data" } else { "" };
            rows.push(Row::new(names, treatment).when(condition));
        }
    }
    rows
}

/// Joins the rows that differ only in their names.
fn merged(rows: Vec<Row>) -> Vec<Row> {
    let mut merged: Vec<Row> = Vec::new();
    for row in rows {
        match merged
            .iter_mut()
            .find(|it| it.treatment == row.treatment && it.condition == row.condition)
        {
            Some(same) => same.names.extend(row.names),
            None => merged.push(row),
        }
    }
    merged
}

#[test]
fn the_references_match_the_tables() {
    for (file, page) in [
        ("etcd-flags.md", page(ETCD, etcd_rows())),
        ("zookeeper-settings.md", page(ZOOKEEPER, zoo_cfg::rows())),
        ("consul-settings.md", page(CONSUL, agent_config::rows())),
    ] {
        let path = Path::new(CRATE).join("../../../docs/reference").join(file);
        if std::env::var_os("UPDATE_REFERENCE").is_some() {
            fs::write(&path, &page).unwrap();
        }
        assert!(page == fs::read_to_string(path).unwrap(), "{file}: run `cargo xtask fix`");
    }
}

fn sources_in(path: &Path) -> String {
    match path.read_dir() {
        Ok(entries) => entries.map(|it| sources_in(&it.unwrap().path())).collect(),
        Err(_) => fs::read_to_string(path).unwrap().split("mod tests {").take(1).collect(),
    }
}

/// The assertion in a lookup finds a misspelt name only if its branch runs.
#[test]
fn every_name_in_a_lookup_is_a_flag() {
    let code: String = sources_in(&Path::new(CRATE).join("src")).split_whitespace().collect();
    let mut count = 0;
    for call in code.split("settings.").skip(1).chain(code.split(".values.").skip(1)) {
        let arguments = call.trim_start_matches(|it: char| it.is_ascii_lowercase() || it == '_');
        if let Some((name, _)) = arguments.strip_prefix("(\"").and_then(|it| it.split_once('"')) {
            assert!(table::is_declared(name), "--{name} is no flag");
            count += 1;
        }
    }
    assert!(count > 50, "the lookups have another form now");
}
