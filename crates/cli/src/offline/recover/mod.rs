//! `trimaran unsafe-recover`: creates a new cluster from the data of one that has permanently lost its majority.

mod args;

use crate::failure::Failure;
use crate::output::note;
use crate::print::{self, Format};
use args::RecoverArgs;
use clap::Parser;
use diagnosis::address::{address_of, is_loopback, joining};
use server::rescue::{self, Chosen, RescueFault, Survivor};
use std::ffi::OsString;
use std::io::Write;
use std::path::Path;

pub(crate) fn run(words: &[OsString]) -> Result<(), Failure> {
    let words = std::iter::once(OsString::from("unsafe-recover")).chain(words.iter().cloned());
    let args = RecoverArgs::try_parse_from(words)?;
    let format = Format::parse(args.write_out.as_deref())?;
    let survivors = rescue::look(&args.directories).map_err(failure)?;
    let chosen = rescue::choose(&survivors).map_err(failure)?;
    let mut out = std::io::stdout();
    let mut write_out = |text: &[u8]| out.write_all(text).map_err(|why| Failure::io("print", &why));
    write_out(&print::survivors(format, &chosen))?;
    warn(&survivors, &chosen);
    let Some(into) = &args.into else {
        note!("Nothing was changed. To go on with this: --into NEW-DIR");
        return Ok(());
    };
    let member = (args.name.clone(), args.initial_advertise_peer_urls.clone());
    let made = rescue::make(&survivors, into, member, args.raise).map_err(failure)?;
    let report = format!(
        "{}\nMade by `trimaran unsafe-recover` of cluster {}: the first member of cluster {}.\n\
         Revisions went up by {}. What the lost members alone had is lost.\n",
        String::from_utf8_lossy(&print::survivors(Format::parse(None)?, &chosen)),
        survivors.first().map(Survivor::cluster).unwrap_or_default(),
        made.cluster,
        args.raise,
    );
    keep(into, &report)?;
    write_out(
        format!(
            "\n{} is a new cluster, {}. Start it:\n  {}\n",
            into.display(),
            made.cluster,
            next_steps(&args, into)
        )
        .as_bytes(),
    )
}

/// What starts the new member, and what lets others join it.
fn next_steps(args: &RecoverArgs, into: &Path) -> String {
    let url = args.initial_advertise_peer_urls.first().map_or("", String::as_str);
    let start = format!("trimaran server --name {} --data-dir {}", args.name, into.display());
    if is_loopback(url) {
        let start = format!("{start} --listen-peer-urls {url}");
        let join = joining("127.0.0.1:2379");
        return format!(
            "{start}\nOn this machine others join with\n  {join}\nFor other machines make it again, with \
             --initial-advertise-peer-urls http://ADDRESS:2380, this machine's address"
        );
    }
    let address = address_of(url);
    let (scheme, insecure) =
        if url.starts_with("https://") { ("https", "") } else { ("http", " --insecure") };
    let (host, port) = address.rsplit_once(':').unwrap_or((address, "2380"));
    format!(
        "{start}{insecure} --listen-client-urls {scheme}://0.0.0.0:2379 --advertise-client-urls \
         {scheme}://{host}:2379 --listen-peer-urls {scheme}://0.0.0.0:{port}\nOn another machine others join \
         with\n  {}",
        joining(&format!("{scheme}://{host}:2379"))
    )
}

/// Records in the new data directory how it was created.
fn keep(into: &Path, report: &str) -> Result<(), Failure> {
    let file = into.join("unsafe-recover.txt");
    std::fs::write(&file, report)
        .map_err(|why| Failure::io(&format!("write {}", file.display()), &why))
}

/// What people must know before they go on.
fn warn(survivors: &[Survivor], chosen: &[Chosen]) {
    for survivor in survivors {
        if let Some(damage) = survivor.damage() {
            note!("{}: its log is damaged, only its checkpoints count: {damage}", survivor.name());
        }
    }
    note!(
        "Writes that only the lost members had are lost, acknowledged ones among them: those above the \
         revisions shown here."
    );
    note!(
        "If a majority of the old members starts again, it takes writes as a second cluster. Keep them \
         stopped, or empty their data directories, and take their addresses away from clients."
    );
    let lost = chosen.iter().filter(|it| it.held.is_none() && it.keyspace != "default").count();
    if lost > 0 {
        note!("{lost} shards are in none of these directories: they would begin empty.");
    }
}

fn failure(fault: RescueFault) -> Failure {
    Failure::error(fault.to_string())
}
