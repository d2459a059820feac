//! Implements `trimaran recover quorum`, which creates a new cluster from the data of one that has
//! permanently lost quorum.

mod outcome;

use crate::args::RecoverQuorumArgs;
use crate::failure::Failure;
use crate::output::{note, write};
use crate::print::{self, Format};
use diagnosis::address::{is_loopback, joining};
use diagnosis::text::quote;
use encryption::KeySource;
use flags::env::ProcessEnv;
use offline::rescue::{self, MemberSpec, RescueFault, Survivor};
use std::io::Write;
use std::path::Path;

pub(crate) fn run(args: &RecoverQuorumArgs, format: Format) -> Result<(), Failure> {
    let bump = args.bump_revision.unwrap_or_else(offline::safe_bump);
    let keys = args.keys.load(&ProcessEnv).map_err(Failure::error)?;
    let survivors = rescue::look(&args.directories, keys.as_ref()).map_err(failure)?;
    let plan = rescue::choose(&survivors).map_err(failure)?;
    write(print::survivors(format, &plan.shards))?;
    let outcome = outcome::describe(&survivors, &plan).join("\n");
    note!("{outcome}");
    note!(
        "If a majority of the old members is restarted, it will accept writes as a second \
         cluster. Keep those members stopped or wipe their data directories, and remove their \
         addresses from all clients."
    );
    let in_place = args.directories.first().filter(|_| args.in_place);
    let kept = in_place.map(|it| folder_for_old_data(it));
    let Some(into) = args.into.as_ref().or(kept.as_ref()) else {
        let consent = if plan.has_missing_shards() { " --allow-missing-shards" } else { "" };
        let values = if plan.lost_values.is_empty() { "" } else { " --drop-lost-values" };
        note!(
            "Nothing was changed. To create a cluster from this data, add --into \
             NEW-DIR{consent}{values}"
        );
        return Ok(());
    };
    if plan.has_missing_shards() && !args.allow_missing_shards {
        return Err(Failure::error(
            "nothing was changed: some shards would start empty, or from a stale copy\n  \
             try: add the data directories of other members, or accept the loss with \
             --allow-missing-shards",
        ));
    }
    in_place.map(|it| rescue::check_exchange(it)).transpose().map_err(failure)?;
    let member =
        MemberSpec { name: args.name.clone(), peer_urls: args.initial_advertise_peer_urls.clone() };
    let made = rescue::make(&survivors, into, member, bump, args.drop_lost_values, keys)
        .map_err(failure)?;
    let report = format!(
        "{}\n{outcome}\n\nCreated by `trimaran recover quorum` from cluster {}, as the first \
         member of cluster {}.\nRevisions were raised with --bump-revision {bump}.\n",
        String::from_utf8_lossy(&print::survivors(Format::parse(None)?, &plan.shards)),
        survivors.first().map(Survivor::cluster).unwrap_or_default(),
        made.cluster,
    );
    let mut steps = next_steps(args, into);
    if let Some(directory) = in_place {
        rescue::exchange(directory, into).map_err(failure)?;
        steps =
            format!("use the member's usual command line. The old data is in {}", into.display());
    }
    let into = in_place.unwrap_or(into);
    keep(into, &report)?;
    let dir = into.display();
    write(format!("\nCreated cluster {} in {dir}. To start it:\n  {steps}\n", made.cluster))
}

/// Returns an unused directory for the old data, so that repeated in-place recoveries never
/// overwrite it.
fn folder_for_old_data(directory: &Path) -> std::path::PathBuf {
    let mut folder = directory.join("before-recovery");
    let mut number = 1;
    while folder.exists() {
        number += 1;
        folder = directory.join(format!("before-recovery-{number}"));
    }
    folder
}

/// Returns the commands for starting the new member and adding more members.
fn next_steps(args: &RecoverQuorumArgs, into: &Path) -> String {
    let url = args.initial_advertise_peer_urls.first().map_or("", String::as_str);
    let dir = quote(&into.to_string_lossy());
    let start = format!("trimaran server --name {} --data-dir {dir}", quote(&args.name));
    let start = match args.keys.source() {
        Ok(Some(KeySource::File(file))) => {
            format!("{start} --encryption-key-file {}", quote(&file.to_string_lossy()))
        }
        Ok(Some(KeySource::Command(_))) => format!("{start} --encryption-key-command COMMAND"),
        Ok(None) | Err(_) => start,
    };
    if is_loopback(url) {
        let start = format!("{start} --listen-peer-urls {url}");
        let join = joining("127.0.0.1:2379");
        // Avoid a port conflict if the recovered member was the second one on this machine.
        let join = if url.ends_with(":12380") { join.replace(":123", ":223") } else { join };
        return format!(
            "{start}\nTo add a member on this machine:\n  \
             {join}\nTo add members on other machines, repeat the recovery with \
             --initial-advertise-peer-urls http://ADDRESS:2380, using this machine's address"
        );
    }
    // The old member's listeners and protections are not known, so do not guess at any.
    format!(
        "{start} --initial-advertise-peer-urls {url} FLAGS\n  \
         FLAGS are the member's usual flags for listeners, TLS and authentication.\n\
         To add a member on another machine, start it with its usual flags, an empty data \
         directory and --join HOST:PORT, using this member's client address"
    )
}

/// Saves the recovery report in the new data directory.
fn keep(into: &Path, report: &str) -> Result<(), Failure> {
    let file = into.join("unsafe-recover.txt");
    crate::os::private_file(&file)
        .and_then(|mut it| it.write_all(report.as_bytes()))
        .map_err(|why| Failure::file("write", &file, &why))
}

fn failure(fault: RescueFault) -> Failure {
    Failure::error(fault.to_string())
}
