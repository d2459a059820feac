//! Defines the arguments of `unsafe-recover`.

use clap::Parser;
use std::path::PathBuf;

/// What is left of a cluster, and how it goes on.
#[derive(Parser, Debug)]
#[command(
    name = "trimaran unsafe-recover",
    args_override_self = true,
    about = "After most members were lost for good: show what the others hold, and go on with it",
    disable_help_subcommand = true,
    before_help = "Examples:
  trimaran unsafe-recover n3.data                     what one directory holds; changes nothing
  trimaran unsafe-recover n3.data n5.data             the best of two
  trimaran unsafe-recover n3.data n5.data --into new  and a new cluster that goes on with it
  trimaran server --data-dir new                      its first member; others join it",
    after_help = "Unsafe, because the lost members may have acknowledged writes that nobody else has. Nothing here can \
know. Bring the data directories of all that are left to one machine, stopped; they stay as they are."
)]
pub(super) struct RecoverArgs {
    /// Data directories of members that are left and do not run
    #[arg(required = true, value_name = "DIR")]
    pub(super) directories: Vec<PathBuf>,
    /// Make this data directory, of the first member of a new cluster, from the best of them
    #[arg(long, value_name = "DIR")]
    pub(super) into: Option<PathBuf>,
    /// The name of that member
    #[arg(long, default_value = "default")]
    pub(super) name: String,
    /// Where other members will reach it
    #[arg(
        long,
        default_value = "http://localhost:2380",
        value_name = "URL,…",
        value_delimiter = ',',
        overrides_with = "initial_advertise_peer_urls"
    )]
    pub(super) initial_advertise_peer_urls: Vec<String>,
    /// How far revisions go on above the newest that is left: further than lost writes went
    #[arg(long, default_value_t = 1_000_000_000, value_name = "COUNT")]
    pub(super) raise: u64,
    /// simple, table, json or fields [default: simple]
    #[arg(short, long, value_name = "FORMAT")]
    pub(super) write_out: Option<String>,
}
