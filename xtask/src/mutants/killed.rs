//! Records which test killed each mutant (a deliberate bug), and prints a summary.

use std::collections::BTreeMap;
use std::fs;
use std::io::Write;
use xtask::Result;
use xtask::shell::{read, root};

/// The kill log. Tests append one line per killed mutant, with the mutant's name, a tab, and a
/// description of the test that killed it.
const FILE: &str = "target/mutants/killed.txt";

/// The prefix that marks a kill log entry as coming from a simulator run.
const SEED_PREFIX: &str = "seed ";

/// The file that records the simulator run that last killed each mutant.
const SEEDS: &str = "crates/verify/sim/mutants.txt";

/// The file that declares all mutants.
const SOURCE: &str = "crates/pure-core/base/src/mutant.rs";

/// Clears the kill log.
pub(crate) fn begin() -> Result {
    fs::create_dir_all(root().join("target/mutants"))?;
    Ok(fs::write(root().join(FILE), "")?)
}

/// Records a killed mutant.
pub(crate) fn add(name: &str, by: &str) -> Result {
    let mut file = fs::OpenOptions::new().append(true).open(root().join(FILE))?;
    Ok(file.write_all(format!("{name}\t{by}\n").as_bytes())?)
}

/// The list of mutants, along with the current and previously recorded kills.
pub(crate) struct Killed {
    /// The contents of `SOURCE`.
    source: String,
    /// The contents of `FILE`.
    kills: String,
    /// The contents of `SEEDS`.
    seeds: String,
}

impl Killed {
    pub(crate) fn read() -> Result<Self> {
        Ok(Self { source: read(SOURCE)?, kills: read(FILE)?, seeds: read(SEEDS)? })
    }

    /// Returns an error if any of the names is not a known mutant.
    pub(crate) fn check_names(&self, names: &[&str]) -> Result {
        let all = mutants(&self.source);
        match names.iter().find(|name| !all.contains(name)) {
            Some(name) => Err(format!("unknown mutant `{name}`; see {SOURCE}").into()),
            None => Ok(()),
        }
    }

    /// Returns the mutants to run in the simulator: those it has killed before, and those that no
    /// other test has killed. If `names` is not empty, only those mutants are considered.
    pub(crate) fn for_simulator(&self, names: &[&str]) -> Vec<&str> {
        let is_dead = |name: &str| self.kills.lines().any(|line| starts_with_name(line, name));
        let dies = |name: &str| self.seeds.lines().any(|line| starts_with_name(line, name));
        let mut all = mutants(&self.source);
        all.retain(|name| names.is_empty() || names.contains(name));
        all.retain(|name| dies(name) || !is_dead(name));
        all
    }

    /// Saves the simulator runs that killed each mutant, so that the next search can start with
    /// them.
    pub(crate) fn write_seeds(&self) -> Result {
        Ok(fs::write(root().join(SEEDS), self.new_seeds())?)
    }

    fn new_seeds(&self) -> String {
        let head = self.seeds.lines().filter(|line| line.starts_with('#')).map(ToString::to_string);
        let all = mutants(&self.source).into_iter().filter_map(|name| {
            let now = self.kills.lines().filter(|line| starts_with_name(line, name));
            let now = now
                .filter_map(|line| line.split_once('\t')?.1.strip_prefix(SEED_PREFIX))
                .next_back();
            let before = self.seeds.lines().find(|line| starts_with_name(line, name));
            now.map(|run| format!("{name} {run}")).or(before.map(ToString::to_string))
        });
        head.chain(all).map(|line| line + "\n").collect()
    }

    /// Prints the tests that killed each named mutant, or every mutant if `names` is empty. Returns
    /// an error if any mutant survived.
    pub(crate) fn report(&self, names: &[&str]) -> Result {
        let all = if names.is_empty() { mutants(&self.source) } else { names.to_vec() };
        let table = table(&all, &self.kills);
        println!("{}", table.text);
        println!("mutants: {} of {} killed", all.len() - table.survived.len(), all.len());
        if table.survived.is_empty() {
            Ok(())
        } else {
            Err(format!("surviving mutants: {}", table.survived.join(", ")).into())
        }
    }
}

/// Returns true if the first word of `line` is `name`.
fn starts_with_name(line: &str, name: &str) -> bool {
    line.split_whitespace().next() == Some(name)
}

/// Parses the mutant names from the `mutants!` invocation in `source`.
fn mutants(source: &str) -> Vec<&str> {
    let list = source.split("\nmutants! {").nth(1).unwrap_or_default();
    let lines = list.lines().map(str::trim).take_while(|line| *line != "}");
    let name = |line: &str| !line.starts_with('/') && !line.is_empty();
    lines.filter(|line| name(line)).map(|line| line.trim_end_matches(',')).collect()
}

struct Table<'a> {
    text: String,
    survived: Vec<&'a str>,
}

fn table<'a>(all: &[&'a str], kills: &str) -> Table<'a> {
    let mut killed: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for (name, by) in kills.lines().filter_map(|line| line.split_once('\t')) {
        killed.entry(name).or_default().push(by);
    }
    let line = |name: &&str| {
        let by = killed.get(name).map_or_else(|| "SURVIVED".into(), |by| by.join("; "));
        format!("  {name:24} {by}")
    };
    let text = all.iter().map(line).collect::<Vec<_>>().join("\n");
    let survived = all.iter().copied().filter(|name| !killed.contains_key(name)).collect();
    Table { text, survived }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mutant_that_no_test_killed_is_listed_as_survived() {
        let source =
            "macro\nmutants! {\n    /// A doc, with words.\n    One,\n    /// Two.\n    Two,\n}\n";
        let all = mutants(source);
        assert_eq!(all, ["One", "Two"]);
        let table = table(&all, "One\tseed 7: linear\nOne\tone-read\n");
        assert!(table.text.contains("seed 7: linear; one-read"));
        assert_eq!(table.survived, ["Two"]);
    }

    #[test]
    fn an_unknown_name_is_rejected() {
        let source = "\nmutants! {\n    One,\n    Two,\n}\n".into();
        let killed = Killed { source, kills: String::new(), seeds: String::new() };
        assert!(killed.check_names(&["Two", "One"]).is_ok());
        assert!(
            killed
                .check_names(&["One", "Three"])
                .is_err_and(|error| error.to_string().contains("`Three`"))
        );
    }

    #[test]
    fn the_search_starts_at_the_last_killing_seed() {
        let source = "\nmutants! {\n    One,\n    Two,\n    Three,\n}\n".into();
        let kills = "One\tthe world one-read\nTwo\tseed raft/mixed/7: linear\n".into();
        let seeds = "# Head.\nOne raft/mixed/1: live\nTwo zab/mixed/2: live\n".into();
        let killed = Killed { source, kills, seeds };
        let all = "# Head.\nOne raft/mixed/1: live\nTwo raft/mixed/7: linear\n";
        assert_eq!(killed.new_seeds(), all);
        assert_eq!(killed.for_simulator(&[]), ["One", "Two", "Three"]);
        let killed = Killed { seeds: String::new(), ..killed };
        assert_eq!(killed.for_simulator(&[]), ["Three"], "other tests killed the rest");
        assert_eq!(killed.for_simulator(&["One"]), [""; 0]);
    }

    #[test]
    fn mutant_list_is_parsed_from_the_source() {
        let source = read(SOURCE).expect("failed to read the mutant list");
        let all = mutants(&source);
        assert!(all.contains(&"AckBeforeSync") && all.len() > 30, "{all:?}");
    }
}
