//! Prints the restore command of each member of a new cluster.
//!
//! The members restore separately but must continue at the same revision, and that revision must differ between two restores of
//! one backup. No member can derive such a value alone, so one invocation chooses it for all of them.

use crate::args::RestoreArgs;
use crate::failure::Failure;
use crate::output::write;
use std::fmt::Write;
use std::path::Path;

/// The names in the value of `--initial-cluster`, each with its peer URLs.
pub(super) fn listed_members(initial_cluster: &str) -> Vec<(&str, Vec<&str>)> {
    let mut members: Vec<(&str, Vec<&str>)> = Vec::new();
    for (name, url) in initial_cluster.split(',').filter_map(|it| it.trim().split_once('=')) {
        match members.iter_mut().find(|(known, _)| *known == name) {
            Some((_, urls)) => urls.push(url),
            None => members.push((name, vec![url])),
        }
    }
    members
}

/// Always fails, because nothing was restored and a script must not start the member.
pub(super) fn print(args: &RestoreArgs) -> Result<(), Failure> {
    if let Some(file) = args.words.first().map(Path::new) {
        file.metadata().map_err(|why| Failure::file("read", file, &why))?;
    }
    let line = shared_command_line();
    let bump = offline::safe_bump();
    let mut text = String::new();
    for (name, _) in listed_members(args.initial_cluster.as_deref().unwrap_or_default()) {
        let _ = writeln!(
            text,
            "# On {name}, with its own --data-dir:\n{line} --name {} --bump-revision {bump}",
            quoted(name)
        );
    }
    if text.is_empty() {
        text = format!("# On each member:\n{line} --bump-revision {bump}\n");
    }
    write(text)?;
    Err(Failure::error(
        "nothing was restored yet, because all members must continue at the same revision\n  \
         try: run the commands above. For a later restore, generate new ones",
    ))
}

/// This process's command line, without credentials and the flags that differ between members.
fn shared_command_line() -> String {
    const OMITTED: [&str; 5] =
        ["--name", "--initial-advertise-peer-urls", "--user", "--password", "--auth-jwt-token"];
    let mut words = Vec::new();
    let mut given = std::env::args_os().map(|it| it.to_string_lossy().into_owned());
    while let Some(word) = given.next() {
        if OMITTED.contains(&word.as_str()) {
            given.next();
        } else if !word.split_once('=').is_some_and(|(flag, _)| OMITTED.contains(&flag)) {
            words.push(quoted(&word));
        }
    }
    words.join(" ")
}

fn quoted(word: &str) -> String {
    let is_plain =
        !word.is_empty() && word.chars().all(|it| it.is_alphanumeric() || "-_=:/.,".contains(it));
    if is_plain { word.into() } else { format!("'{}'", word.replace('\'', r"'\''")) }
}
