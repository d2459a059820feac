//! Defines the arguments of `unsafe-recover`.

use clap::Parser;
use flags::KeyArgs;
use std::path::PathBuf;

/// Create a new cluster from the survivors of a lost quorum
///
/// This is unsafe: acknowledged writes that only the lost members had are lost, and this command cannot detect them.
///
/// Stop the surviving members and copy their data directories to one machine, including damaged ones. Their data is
/// not modified. Without --into or --in-place, the command only shows what it would keep and lose.
#[derive(Parser, Debug)]
#[command(name = "trimaran unsafe-recover", args_override_self = true)]
pub(crate) struct RecoverArgs {
    /// Data directories of the stopped survivors
    #[arg(required = true, value_name = "DIR")]
    pub(super) directories: Vec<PathBuf>,
    /// Create this data directory for the first member of the new cluster
    #[arg(long, value_name = "DIR")]
    pub(super) into: Option<PathBuf>,
    /// Put the new member into the first directory, and keep the old one in its folder before-recovery
    #[arg(long, conflicts_with = "into")]
    pub(super) in_place: bool,
    /// Name of the new member
    #[arg(long, default_value = "default")]
    pub(super) name: String,
    /// Peer URLs of the new member
    #[arg(
        long,
        default_value = "http://localhost:2380",
        value_name = "URL,…",
        value_delimiter = ',',
        overrides_with = "initial_advertise_peer_urls"
    )]
    pub(super) initial_advertise_peer_urls: Vec<String>,
    /// Increase the revision by this much; must exceed the number of lost writes
    #[arg(long, default_value_t = 1_000_000_000, value_name = "COUNT")]
    pub(super) raise: u64,
    /// Delete and list the keys whose large values are damaged in every directory, and leave out the writes that need them
    #[arg(long)]
    pub(super) drop_lost_values: bool,
    /// Output format: simple, table, json or fields [default: simple]
    #[arg(short, long, value_name = "FORMAT")]
    pub(super) write_out: Option<String>,
    #[command(flatten)]
    pub(super) keys: KeyArgs,
}
