//! Generates the settings reference pages from the settings tables, and checks that every flag name
//! used in a lookup is declared.

use super::{etcd, table, zoo_cfg};
use std::fs;
use std::path::Path;
use treatment::{Row, Treatment};

const CRATE: &str = env!("CARGO_MANIFEST_DIR");

const ETCD: &str = "# etcd flags

This page lists how Trimaran handles each server flag in etcd 3.5 to 3.7. The same rules apply to
the flag's environment variable (`ETCD_DATA_DIR` for `--data-dir`) and to its key in
`--config-file`. `--experimental-NAME` is handled like `--NAME`, and CamelCase names are feature
gates.

Values that do not enable anything, such as `false`, `--proxy off` or `--logger zap`, are always
accepted without a warning. Unknown keys and environment variables that look misspelled produce a
warning. `allowed-cn` and `allowed-hostname` are not supported for clients. Unknown settings that
refer to the root password or an encryption key [prevent startup](security.md#startup-checks).";

const ZOOKEEPER: &str = "# ZooKeeper settings

This page lists how Trimaran handles each `zoo.cfg` key and system property. [Reuse a ZooKeeper
configuration](../migrate/zookeeper-config.md) explains where they are read from. `*` matches any
text.";

const CONSUL: &str = "# Consul settings

This page lists how Trimaran handles each Consul configuration key and its corresponding flag.
[Reuse a Consul configuration](../migrate/consul-config.md) explains how they are read.";

const INTRODUCTION: &str = "
To [check your own settings](../operate/monitoring.md), run `trimaran doctor -- COMMAND_LINE`.

<!-- This page is generated. After changing a table of settings, run `cargo xtask fix`. -->
";

fn page(head: &str, rows: Vec<Row>) -> String {
    let section = |title: &str, meaning: &str, columns: &str| {
        let rule = "---|".repeat(columns.split('|').count());
        format!("\n## {title}\n\n{meaning}\n\n| settings | {columns} |\n|---|{rule}\n")
    };
    let mut rejected = section(
        "Not supported",
        "The process refuses to start if any of these are set.",
        "why | what to do",
    );
    let mut warned = section(
        "Accepted with a warning",
        "The process starts, but logs a warning. `doctor` reports the same warning.",
        "why | what to do",
    );
    let mut obeyed = section(
        "Supported",
        "These work as they do in the original system, except as noted.",
        "notes",
    );
    let mut ignored = section(
        "Ignored",
        "These have no effect. They are listed in the log at startup.",
        "why it is safe to ignore",
    );
    for Row { names, condition, treatment } in merged(rows) {
        let (section, texts) = match treatment {
            Treatment::Obeyed(remark) => (&mut obeyed, vec![remark]),
            Treatment::Ignored(why) => (&mut ignored, vec![why]),
            Treatment::Warned { why, hint } => (&mut warned, vec![why, hint]),
            Treatment::Rejected { why, hint } => (&mut rejected, vec![why, hint]),
        };
        let is_obeyed = matches!(treatment, Treatment::Obeyed(_));
        assert!(is_obeyed || !texts.contains(&""), "{names:?} are missing a reason or a fix");
        *section += &format!("| `{}`", names.join("`, `"));
        if !condition.is_empty() {
            *section += &format!(" ({condition})");
        }
        for text in texts {
            *section += &format!(" | {}", text.replace('|', "\\|"));
        }
        *section += " |\n";
    }
    format!("{head}\n{INTRODUCTION}{rejected}{warned}{obeyed}{ignored}")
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

/// Merges rows that differ only in their setting names.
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

/// Scans the source for flag lookups. The runtime assertion in a lookup only catches a misspelled
/// name if that code path is executed.
#[test]
fn every_name_in_a_lookup_is_a_flag() {
    let code: String = sources_in(&Path::new(CRATE).join("src")).split_whitespace().collect();
    let mut count = 0;
    for call in code.split("settings.").skip(1).chain(code.split(".values.").skip(1)) {
        let arguments = call.trim_start_matches(|it: char| it.is_ascii_lowercase() || it == '_');
        if let Some((name, _)) = arguments.strip_prefix("(\"").and_then(|it| it.split_once('"')) {
            assert!(table::is_declared(name), "unknown flag --{name}");
            count += 1;
        }
    }
    assert!(count > 50, "found too few lookups; has their syntax changed?");
}
