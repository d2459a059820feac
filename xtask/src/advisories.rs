//! Checks the locked dependencies against the RustSec advisories, without a network.
//!
//! `xtask/advisories.txt` has the facts that this needs: for every dependency, the id of each advisory and the
//! versions that it does not affect. A dependency without a line fails the check, so a new one forces an update.

use crate::metadata::{self, Package};
use crate::{Outcome, shell};
use semver::{Version, VersionReq};
use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

const FILE: &str = "xtask/advisories.txt";
const UPDATE: &str = "cargo xtask advisories --update CLONE-OF-RUSTSEC-ADVISORY-DB";

/// Fails if an advisory affects a dependency.
pub(crate) fn run() -> Outcome {
    let list = read(&shell::root().join(FILE))?;
    let packages = dependencies()?;
    let faults: Vec<String> = packages.iter().filter_map(|it| check(it, &list).err()).collect();
    if !faults.is_empty() {
        return Err(faults.join("\n"));
    }
    let source = list.lines().next().unwrap_or_default().trim_start_matches("# ");
    println!("advisories: none for {} packages in {source}", packages.len());
    Ok(())
}

/// Writes the list anew from a clone of the advisory database, and checks it.
pub(crate) fn update(database: &str) -> Outcome {
    let date = shell::output(&["git", "-C", database, "log", "-1", "--format=%cs"])?;
    let crates = Path::new(database).join("crates");
    if !crates.is_dir() {
        return Err(format!("{} is no directory", crates.display()));
    }
    let mut lines = BTreeSet::new();
    for Package { name, .. } in dependencies()? {
        // Most crates have no advisory, and no directory.
        for file in fs::read_dir(crates.join(&name)).into_iter().flatten().flatten() {
            lines.extend(summary(&read(&file.path())?).map(|it| format!("{name} {it}")));
        }
        lines.insert(name);
    }
    let lines: Vec<String> = lines.into_iter().collect();
    let text =
        format!("# RustSec of {}\n# Written by: {UPDATE}\n{}\n", date.trim(), lines.join("\n"));
    fs::write(shell::root().join(FILE), text).map_err(|why| format!("{FILE}: {why}"))?;
    run()
}

fn dependencies() -> Result<Vec<Package>, String> {
    Ok(metadata::read()?.packages.into_iter().filter(|it| !it.member).collect())
}

fn read(path: &Path) -> Result<String, String> {
    fs::read_to_string(path).map_err(|why| format!("{}: {why}", path.display()))
}

/// The id of an advisory and its safe versions, separated by `|`. `None` if it was withdrawn.
fn summary(advisory: &str) -> Option<String> {
    let head = advisory.split("\n```").next().filter(|it| !it.contains("\nwithdrawn"))?;
    let quoted = |key: &str, end: char| {
        let value = head.split_once(key).and_then(|(_, rest)| rest.split(end).next());
        value.unwrap_or_default().split('"').skip(1).step_by(2)
    };
    let safe = quoted("\npatched", ']').chain(quoted("\nunaffected", ']'));
    Some(quoted("\nid", '\n').chain(safe).collect::<Vec<_>>().join(" | "))
}

fn check(Package { name, version, .. }: &Package, list: &str) -> Outcome {
    if !list.lines().any(|line| line == name) {
        return Err(format!("{name} was never looked up; run: {UPDATE}"));
    }
    let version = Version::parse(version).map_err(|why| format!("{name} {version}: {why}"))?;
    let is_safe = |range| VersionReq::parse(range).is_ok_and(|it| it.matches(&version));
    let mut advisories = list.lines().filter_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
    match advisories.find(|advisory| !advisory.split(" | ").skip(1).any(is_safe)) {
        Some(advisory) => Err(format!("{name} {version} is affected by {advisory}")),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn affected_versions_and_unknown_crates_are_refused() {
        let advisory = "```toml\nid = \"A-1\"\npatched = [\n\">= 1.2, < 2\",\n\">= 2.1\"]\n\
                        unaffected = [\"< 1\"]\n```\ntext";
        let list = format!("x\nx {}\nxy\nz\nz A-2", summary(advisory).unwrap());
        let passes = |name: &str, version: &str| {
            let package =
                Package { name: name.into(), version: version.into(), ..Package::default() };
            check(&package, &list).is_ok()
        };
        let versions = ["0.9.0", "1.1.0", "1.2.0", "2.0.0", "2.1.0"];
        assert_eq!(versions.map(|it| passes("x", it)), [true, false, true, false, true]);
        assert_eq!(["xy", "z", "new"].map(|it| passes(it, "1.1.0")), [true, false, false]);
    }
}
