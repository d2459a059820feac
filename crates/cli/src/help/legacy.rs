//! Translates release 0.2 command lines into their current form and prints a deprecation notice.
//!
//! These aliases are kept for one release. To remove them, delete this file and the calls to
//! [`translate`].

use crate::help;
use crate::output::note;
use std::ffi::{OsStr, OsString};

/// Deprecated commands and their replacements. The first matching entry applies. If an entry
/// includes a flag, it only matches command lines that contain that flag.
const COMMANDS: &[(&str, &str)] = &[
    ("node ls", "member list"),
    ("node list", "member list"),
    ("node drain", "member maintenance --drain"),
    ("node undrain", "member activate"),
    ("node offline", "member maintenance"),
    ("node online", "member activate"),
    ("node", "member"),
    ("member list --consistency", "ctl member list"),
    ("member ls --consistency", "ctl member list"),
    ("member ls", "member list"),
    ("keyspace ls", "keyspace list"),
    ("keyspace rm", "keyspace remove"),
    ("keyspace restore", "recover keyspace"),
    ("shard ls", "shard list"),
    ("shard rebalance", "shard plan"),
    ("shard recover", "recover shards"),
    ("snapshot restore", "recover cluster"),
    ("revert", "recover keys"),
    ("unsafe-recover", "recover quorum"),
    ("import", "snapshot import"),
    ("export", "snapshot export"),
    ("user delete", "auth user remove"),
    ("role delete", "auth role remove"),
    ("user", "auth user"),
    ("role", "auth role"),
    ("service ls", "service list"),
    ("certs ls", "certs list"),
    ("sim ls", "sim list"),
    ("ring", "sim ring"),
    ("dev ps", "dev list"),
    ("dev status", "dev list"),
    ("dev rm", "dev remove"),
    ("txn", "ctl txn"),
    ("lease", "ctl lease"),
    ("elect", "ctl elect"),
    ("compaction", "ctl compaction"),
    ("alarm", "ctl alarm"),
    ("move-leader", "ctl move-leader"),
    ("endpoint", "ctl endpoint"),
    ("defrag", "ctl defrag"),
    ("check", "ctl check"),
    ("version", "ctl version"),
    ("completion", "ctl completion"),
    ("options", "ctl options"),
    ("make-mirror", "ctl make-mirror"),
    ("downgrade", "ctl downgrade"),
];

/// Deprecated flags, as (current command name, old flag, new flag). If the new flag is empty, the
/// old flag is dropped.
const FLAGS: &[(&str, &str, &str)] = &[
    ("keyspace remove", "--force", "--yes"),
    ("certs", "--force", "--yes"),
    ("recover keyspace", "--margin", "--bump-revision"),
    ("recover shards", "--margin", "--bump-revision"),
    ("recover shards", "--stopped", "--remove"),
    ("recover quorum", "--raise", "--bump-revision"),
    ("shard plan", "--dry-run", ""),
    ("sim", "--json", "--write-out=json"),
];

/// Trimaran-specific commands that release 0.2 also accepted under `ctl` and through the `etcdctl`
/// symlink.
const NOT_OF_ETCDCTL: &str = "status,doctor,events,service,keyspace,shard,node,upgrade,encryption,bench,revert,import,\
    export,server,agent,proxy,dev,sim,certs,ring,unsafe-recover,snapshot schedule,auth open";

/// Rewrites deprecated commands and flags in `words`, the arguments after the binary name.
pub(crate) fn translate(mut words: Vec<OsString>) -> Vec<OsString> {
    let changes = rewrite(&mut words);
    if !changes.is_empty() {
        note!(
            "Deprecated: {}. The old form will be removed in the next release.",
            changes.join(", and ")
        );
    }
    words
}

/// Rewrites `words` in place and returns a description of each change.
fn rewrite(words: &mut Vec<OsString>) -> Vec<String> {
    let mut changes = Vec::new();
    for name in NOT_OF_ETCDCTL.split(',') {
        if let Some(positions) = find(&format!("ctl {name}"), words) {
            replace(words, &positions, name);
            changes.push(format!("`{name}` is a `trimaran` command, not an etcdctl command"));
        }
    }
    if let Some((old, new, positions)) =
        COMMANDS.iter().find_map(|(old, new)| Some((old, new, find(old, words)?)))
    {
        replace(words, &positions, new);
        changes.push(format!("`{old}` is now `trimaran {new}`"));
    }
    for (command, old, new) in FLAGS {
        while let Some(at) = position_of_flag(old, words).filter(|_| find(command, words).is_some())
        {
            let value = words.remove(at).to_string_lossy().replacen(old, "", 1);
            if !new.is_empty() {
                words.insert(at, format!("{new}{value}").into());
                changes.push(format!("`{old}` is now `{new}`"));
            }
        }
    }
    changes
}

/// Returns the positions of the command and subcommand names in `words`, or `None` if the command
/// line runs a different command.
fn find(command: &str, words: &[OsString]) -> Option<Vec<usize>> {
    let mut candidates = help::positions_of_names(words).into_iter();
    let mut positions = Vec::new();
    for name in command.split(' ') {
        if name.starts_with("--") {
            position_of_flag(name, words)?;
        } else {
            positions.push(
                candidates.next().filter(|at| words.get(*at).is_some_and(|it| spells(it, name)))?,
            );
        }
    }
    Some(positions)
}

/// Returns true if `word` is `name` or an abbreviation of it. Release 0.2 accepted any unambiguous
/// prefix, and three letters are enough to distinguish the old names from the current ones.
fn spells(word: &OsStr, name: &str) -> bool {
    word.to_str().is_some_and(|word| word == name || word.len() >= 3 && name.starts_with(word))
}

fn position_of_flag(flag: &str, words: &[OsString]) -> Option<usize> {
    let mut before_separator = words.iter().take_while(|word| *word != "--");
    before_separator
        .position(|word| word.to_str().is_some_and(|it| it.split('=').next() == Some(flag)))
}

/// Removes the words at `positions`, which must be in ascending order, and prepends `command`.
fn replace(words: &mut Vec<OsString>, positions: &[usize], command: &str) {
    for at in positions.iter().rev() {
        words.remove(*at);
    }
    words.splice(..0, command.split(' ').map(OsString::from));
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::args::Root;

    fn rewritten(line: &str) -> (String, usize) {
        let mut words = line.split(' ').map(OsString::from).collect();
        let changes = rewrite(&mut words).len();
        (words.join(" ".as_ref()).into_string().unwrap(), changes)
    }

    #[test]
    fn deprecated_commands_keep_their_arguments_wherever_the_flags_are() {
        for (old, new) in [
            ("node drain n2", "member maintenance --drain n2"),
            ("--endpoints lease --hex lease grant 5", "ctl lease --endpoints lease --hex grant 5"),
            ("--consistency s member list", "ctl member list --consistency s"),
            ("ctl keyspace rm orders --force", "keyspace remove orders --yes"),
            (
                "shard recover o --stopped=n4 --margin 9",
                "recover shards o --remove=n4 --bump-revision 9",
            ),
            ("shard rebalance --dry-run --without n2", "shard plan --without n2"),
            ("snap res f", "recover cluster f"),
            ("dev --dir d ps", "dev list --dir d"),
            ("ring n1 --json", "sim ring n1 --write-out=json"),
        ] {
            assert_eq!(rewritten(old).0, new);
        }
    }

    #[test]
    fn current_commands_and_data_are_not_rewritten() {
        for line in [
            "put node ls",
            "get -- lease",
            "--user user get user",
            "member list",
            "dev start n1",
            "ctl snapshot restore f",
            "ctl user delete ann",
            "lock l certs --force",
            "server --name version",
        ] {
            assert_eq!(rewritten(line), (line.to_owned(), 0));
        }
    }

    #[test]
    fn every_replacement_is_a_command() {
        for (_, new) in COMMANDS {
            let words = Vec::from_iter(new.split(' ').chain(["--help"]));
            if let Err(failure) = help::parse::<Root>(&words) {
                assert_eq!(failure.code, 0, "{new}: {}", failure.words());
            }
        }
    }
}
