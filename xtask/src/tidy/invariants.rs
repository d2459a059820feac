//! Checks that the numbered invariants in the code match those in `docs/internals/invariants.md`.

use super::Diagnostic;
use super::tree::RepoTree;
use std::collections::BTreeMap;

const CATALOG: &str = "docs/internals/invariants.md";

/// A row in the invariant catalog, in the format `| I7 | description | checked in | tests |`.
struct Row {
    line: usize,
    /// The files that check the invariant. At least one of them must mention its name.
    checkers: Vec<String>,
    /// The files that contain the invariant's tests.
    testers: Vec<String>,
    /// The names of the test functions, which appear in backticks in the row.
    tests: Vec<String>,
}

/// Compares the catalog with the sources, in both directions.
pub(super) fn check(tree: &RepoTree) -> Vec<Diagnostic> {
    let uses = uses(tree);
    let Some(catalog) = tree.file(CATALOG) else {
        let message = format!("the code refers to invariants, but {CATALOG} is missing");
        return uses.values().take(1).map(|(path, line)| error(path, *line, &message)).collect();
    };
    let rows = rows(&catalog.text);
    let unwritten = uses.iter().filter(|(name, _)| !rows.contains_key(*name));
    let mut found: Vec<Diagnostic> = unwritten
        .map(|(name, (path, line))| {
            error(
                path,
                *line,
                &format!("{name} has no row in {CATALOG}; add a row that describes the invariant"),
            )
        })
        .collect();
    found.extend(rows.iter().flat_map(|(name, row)| stale_references(tree, name, row)));
    found
}

fn error(path: &str, line: usize, message: &str) -> Diagnostic {
    Diagnostic::error(path, line, "invariants", message.to_string())
}

/// Returns the file and line where each invariant first appears in the sources.
fn uses(tree: &RepoTree) -> BTreeMap<String, (&str, usize)> {
    let mut uses = BTreeMap::new();
    for source in tree.sources().filter(|source| source.crate_name != "xtask") {
        for call in source.file.code.tokens.windows(4) {
            if let [invariant, bang, _, argument] = call
                && (invariant.text.as_str(), bang.text.as_str()) == ("invariant", "!")
                && let Some(name) = name(&argument.text)
            {
                uses.entry(name).or_insert((source.file.path.as_str(), invariant.line));
            }
        }
    }
    uses
}

/// Parses an invariant name (`I` followed by digits) from the start of `text`.
fn name(text: &str) -> Option<String> {
    let digits: String = text.strip_prefix('I')?.chars().take_while(char::is_ascii_digit).collect();
    (!digits.is_empty()).then(|| format!("I{digits}"))
}

fn rows(text: &str) -> BTreeMap<String, Row> {
    let lines = text.lines().enumerate().filter(|(_, line)| line.starts_with('|'));
    lines
        .filter_map(|(at, line)| {
            let mut columns = line.trim_matches('|').split('|').map(str::trim);
            let name = name(columns.next()?)?;
            let _ = columns.next()?;
            let checkers = columns.next()?;
            let tests = columns.next()?;
            let row = Row {
                line: at + 1,
                checkers: paths(checkers),
                testers: paths(tests),
                tests: functions(tests),
            };
            Some((name, row))
        })
        .collect()
}

fn paths(column: &str) -> Vec<String> {
    let words = column.split(|c: char| c.is_whitespace() || "`,;()".contains(c));
    words
        .filter(|word| word.contains('/'))
        .filter_map(|word| Some(format!("{}.rs", word.split_once(".rs")?.0)))
        .collect()
}

fn functions(column: &str) -> Vec<String> {
    let quoted = column.split('`').skip(1).step_by(2);
    let plain = |text: &&str| text.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
    quoted.filter(plain).map(ToString::to_string).collect()
}

/// Returns a diagnostic for each file or test reference in `row` that does not match the code.
fn stale_references(tree: &RepoTree, name: &str, row: &Row) -> Vec<Diagnostic> {
    let all = row.checkers.iter().chain(&row.testers);
    let missing = all.filter(|path| tree.file(path).is_none());
    let mut messages: Vec<String> =
        missing.map(|path| format!("{name} refers to `{path}`, which does not exist")).collect();
    let mentions = |path: &String| tree.file(path).is_some_and(|file| has_name(&file.text, name));
    if !row.checkers.iter().any(mentions) {
        messages.push(format!(
            "{name} does not appear in any of the listed files; update the file list"
        ));
    }
    if row.testers.is_empty() {
        messages.push(format!("{name} has no test; list a test file and function"));
    }
    for test in &row.tests {
        let head = format!("fn {test}(");
        let mut testers = row.testers.iter().filter_map(|path| tree.file(path));
        if !testers.any(|file| file.text.contains(&head)) {
            messages.push(format!(
                "{name} refers to the test `{test}`, which is not in the listed test files"
            ));
        }
    }
    messages.iter().map(|message| error(CATALOG, row.line, message)).collect()
}

fn has_name(text: &str, name: &str) -> bool {
    text.match_indices(name).any(|(at, _)| {
        let before = text.get(..at).and_then(|text| text.chars().next_back());
        let after = text.get(at + name.len()..).and_then(|text| text.chars().next());
        !before.is_some_and(char::is_alphanumeric) && !after.is_some_and(char::is_alphanumeric)
    })
}

#[cfg(test)]
mod tests {
    use super::super::tree::tree;
    use super::{CATALOG, check};

    fn messages(code: &str, catalog: &str) -> Vec<String> {
        let tree = tree(&[("crates/demo/src/a.rs", code), (CATALOG, catalog)]);
        check(&tree).into_iter().map(|found| found.to_string()).collect()
    }

    const ROW: &str =
        "| I7 | revisions grow | crates/demo/src/a.rs | crates/demo/src/a.rs `they_grow` |\n";

    fn code(name: &str) -> String {
        format!("base::invariant!(\n {name},\n a < b); fn they_grow() {{}}")
    }

    #[test]
    fn a_matching_catalog_passes() {
        assert_eq!(messages(&code("I7"), ROW), Vec::<String>::new());
        let quoted = ROW.replacen("crates/demo/src/a.rs", "`crates/demo/src/a.rs` (`step`)", 1);
        assert_eq!(messages(&code("I7"), &quoted), Vec::<String>::new());
    }

    #[test]
    fn an_invariant_without_a_row_is_reported() {
        let found = messages(&format!("\ninvariant!(I8, a);{}", code("I7")), ROW);
        assert_eq!(found.len(), 1);
        assert!(found[0].starts_with("crates/demo/src/a.rs:2: invariants: I8 has no row"));
    }

    #[test]
    fn a_stale_row_is_reported() {
        let both = format!("{ROW}{}", ROW.replace("I7", "I70"));
        assert!(messages(&code("I70"), &both)[0].contains("I7 does not appear in any"));
        let gone = ROW.replace("demo/src/a.rs |", "demo/src/gone.rs |");
        assert!(messages(&code("I7"), &gone)[0].contains("gone.rs`, which does not exist"));
        let other = ROW.replace("they_grow", "they_shrink");
        assert!(messages(&code("I7"), &other)[0].contains("the test `they_shrink`"));
        let none = "| I7 | revisions grow | crates/demo/src/a.rs | |\n";
        assert!(messages(&code("I7"), none)[0].contains("has no test"));
    }

    #[test]
    fn a_missing_catalog_is_reported_once() {
        let code = "invariant!(I1, a);invariant!(I2, a);";
        assert_eq!(check(&tree(&[("crates/demo/src/a.rs", code)])).len(), 1);
    }
}
