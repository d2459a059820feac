//! Runs the Porcupine linearizability check in `interop/linearizability`, against either the normal
//! binary or one that contains a mutant.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use xtask::{Result, shell};

const HELP: &str = "\
Usage: cargo xtask interop linearizability [--protocol NAME,…] [--duration TIME] [--seed N]
                                           [--mutant NAME]

  Runs the etcd, ZooKeeper and Consul Go clients against a real cluster, while nodes are killed,
  paused, partitioned, added and removed and keyspaces are resharded. Porcupine then checks that
  the recorded histories are linearizable. After a failure, the histories, their visualisations
  and the node logs are kept in target/linearizability. Requires Linux and Go.

  --protocol  The protocols to test, each with its own cluster [default: raft,paxos,zab]
  --duration  How long to inject faults into each cluster, such as 90s or 10m. A run takes longer
              if it needs more time to inject every kind of fault once [default: 90s]
  --seed      The random seed for the faults and requests. It does not fix their timing, so a
              failure may not repeat [default: random]
  --mutant    Build a copy of the source with this deliberate bug, such as ReadWithoutQuorum, and
              succeed only if Porcupine finds a violation under every protocol tested

Set TRIMARAN_PROGRAM to test an existing binary. It is ignored with --mutant.
";

const MODULE: &str = "interop/linearizability";

/// The file that defines the mutants, and the expression in it that decides whether one is enabled.
const MUTANTS: &str = "crates/pure-core/base/src/mutant.rs";
const IS_ENABLED: &str = "ARE_COMPILED_IN && CHOSEN.load(Ordering::Relaxed) == self as usize";

pub(crate) fn run(args: &[&str]) -> Result {
    if matches!(args, ["--help" | "-h"]) {
        print!("{HELP}");
        return Ok(());
    }
    let mut mutant = None;
    let mut flags = Vec::new();
    for pair in args.chunks(2) {
        match *pair {
            ["--mutant", name] => mutant = Some(name),
            ["--protocol" | "--duration" | "--seed", _] => flags.extend(pair),
            _ => return Err(HELP.into()),
        }
    }
    let dir = shell::target()?.join("linearizability");
    let binary = match mutant {
        Some(name) => build_mutant(name, &dir.join("mutant"))?,
        None => super::trimaran()?,
    };
    // The verdict means nothing unless the models reject bad histories, so test them first.
    shell::run(&[], &format!("go test -C {MODULE} ./..."))?;
    let mut check = shell::command(&format!("go run -C {MODULE} ."));
    check.arg("--binary").arg(binary).arg("--dir").arg(dir).args::<_, &str>(flags);
    shell::execute(check.args(mutant.map(|_| "--expect-violation")))
}

/// Builds a debug binary in which the named mutant is always enabled, and returns its path.
///
/// The `cli` crate refuses to compile with the `mutants` feature, so that no build of this source
/// tree can ship a deliberate bug. We therefore patch a copy of the tree, and give it its own
/// target directory so that its artifacts cannot be mistaken for normal ones.
fn build_mutant(name: &str, dir: &Path) -> Result<PathBuf> {
    let source = dir.join("source");
    let target = dir.join("target");
    let patched = enable(name, &shell::read(MUTANTS)?)?;
    let listing = shell::output("git ls-files -z --cached --others --exclude-standard")?;
    let files: BTreeSet<_> =
        listing.split('\0').filter(|path| shell::root().join(path).is_file()).collect();
    for path in &files {
        let contents = match *path {
            MUTANTS => patched.clone().into_bytes(),
            _ => fs::read(shell::root().join(path))?,
        };
        write_if_changed(&source.join(path), &contents)?;
    }
    remove_others(&source, &files.iter().map(|path| source.join(path)).collect())?;
    println!("Building {name} in {}", dir.display());
    let mut build = shell::command("cargo build --locked --bin trimaran --target-dir");
    shell::execute(build.arg(&target).current_dir(&source))?;
    Ok(target.join("debug/trimaran"))
}

/// Returns the text of the [`MUTANTS`] file, patched so that only the named mutant is enabled.
fn enable(name: &str, text: &str) -> Result<String> {
    if name == "None" || !text.lines().any(|line| line.trim().strip_suffix(',') == Some(name)) {
        return Err(format!("unknown mutant `{name}`; see {MUTANTS} for a list").into());
    }
    if !text.contains(IS_ENABLED) {
        return Err(format!("cannot patch {MUTANTS}: it no longer contains `{IS_ENABLED}`").into());
    }
    Ok(text.replace(IS_ENABLED, &format!("matches!(self, Self::{name})")))
}

/// Cargo compares modification times, so rewriting an unchanged file would cause a rebuild.
fn write_if_changed(path: &Path, contents: &[u8]) -> Result {
    if fs::read(path).is_ok_and(|old| old == contents) {
        return Ok(());
    }
    path.parent().map_or(Ok(()), fs::create_dir_all)?;
    Ok(fs::write(path, contents)?)
}

/// Removes the files under `dir` that are not in `keep`.
fn remove_others(dir: &Path, keep: &BTreeSet<PathBuf>) -> Result {
    for entry in fs::read_dir(dir)? {
        let path = entry?.path();
        if path.is_dir() {
            remove_others(&path, keep)?;
        } else if !keep.contains(&path) {
            fs::remove_file(path)?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Mutant builds are too slow for most CI runs, so a patch that no longer applies would
    /// otherwise go unnoticed.
    #[test]
    fn the_patch_applies_to_known_mutants_only() {
        let text = shell::read(MUTANTS).unwrap();
        assert!(enable("ReadWithoutQuorum", &text).unwrap().contains("Self::ReadWithoutQuorum"));
        assert!(enable("ReadWithoutGlasses", &text).is_err());
        assert!(enable("None", &text).is_err());
    }
}
