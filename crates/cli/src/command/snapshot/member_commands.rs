//! Prints the restore command for each member of a new cluster.
//!
//! Members are restored separately but must all start at the same revision, and restoring the same
//! backup twice must produce different revisions. A member cannot derive such a value on its own,
//! so a single invocation chooses it for all of them.

use crate::args::RestoreArgs;
use crate::failure::Failure;
use crate::output::{note, write};
use diagnosis::text::{escape, quote};
use std::fmt::Write;
use std::path::Path;

/// Parses `--initial-cluster` into member names and their peer URLs.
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

/// Prints the commands. Always exits with code 1, because nothing has been restored and a script
/// must not go on to start the member.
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
            "# On {}, with its own --data-dir:\n{line} --name {} --bump-revision {bump}",
            escape(name),
            quote(name)
        );
    }
    if text.is_empty() {
        text = format!("# On each member:\n{line} --bump-revision {bump}\n");
    }
    write(text)?;
    note!(
        "Nothing has been restored yet. Next, run each command above on its member, so that they \
         all start at the same revision. All members are required for the first start, so leave \
         any lost machine out of --initial-cluster. For a later restore, generate new commands."
    );
    Err(Failure::reported())
}

/// Returns this process's command line, without credentials or member-specific flags.
fn shared_command_line() -> String {
    const OMITTED: [&str; 5] =
        ["--name", "--initial-advertise-peer-urls", "--user", "--password", "--auth-jwt-token"];
    let mut words = Vec::new();
    let mut given = std::env::args_os().map(|it| it.to_string_lossy().into_owned());
    while let Some(word) = given.next() {
        if OMITTED.contains(&word.as_str()) {
            given.next();
        } else if !word.split_once('=').is_some_and(|(flag, _)| OMITTED.contains(&flag)) {
            words.push(quote(&word));
        }
    }
    words.join(" ")
}
