//! The command line of `server`.

use super::{etcd, table};
use crate::keys::KeyArgs;
use clap::parser::ValueSource;
use clap::{Arg, ArgMatches, Args, Command, FromArgMatches, Parser};
use std::collections::BTreeMap;

/// Run a member of a cluster
///
/// `-h` shows only the flags of a typical cluster. Most flags are those of etcd, and a symlink named `etcd` runs this command. etcd's other flags are accepted and logged if
/// they only tune it, and otherwise refused: see docs/reference/etcd-flags.md.
///
/// Each flag can also be set in the environment: --data-dir is TRIMARAN_DATA_DIR or ETCD_DATA_DIR. A flag takes
/// precedence over TRIMARAN_*, and that over ETCD_*.
#[derive(Parser, Debug, Default)]
#[command(name = "trimaran server", args_override_self = true, version)]
pub struct ServerArgs {
    /// Exits when the process PID:START_TIME exits; for `dev`.
    #[arg(long, hide = true)]
    pub die_with: Option<String>,
    /// Detaches from the terminal's session; for `dev -d`.
    #[arg(long, hide = true)]
    pub own_session: bool,
    /// Runs the relay of this node of the dev cluster in DIR; for `dev`.
    #[arg(long, hide = true)]
    pub dev_relay: Option<std::path::PathBuf>,
    /// Where the master keys come from.
    #[command(flatten, next_help_heading = "Encryption options")]
    pub keys: KeyArgs,
    #[command(flatten)]
    pub(crate) given: FlagValues,
    #[command(flatten)]
    pub(crate) jvm: JvmArgs,
}

/// What ZooKeeper's start scripts pass to Java.
#[derive(Args, Debug, Default)]
pub(crate) struct JvmArgs {
    /// A system property of ZooKeeper, such as -Djute.maxbuffer=4194304; needs --zookeeper-config
    #[arg(short = 'D', value_name = "NAME=VALUE", help_heading = "ZooKeeper options")]
    pub(crate) properties: Vec<String>,
    /// Another word of Java's command line.
    #[arg(long, hide = true)]
    pub(crate) jvm_option: Vec<String>,
}

impl ServerArgs {
    /// A command line that a program puts together. It has `--insecure`, so the caller judges what its listeners expose.
    pub fn insecure(keys: KeyArgs) -> Self {
        let mut args = Self { keys, ..Self::default() };
        args.set("insecure", Some("true".into()));
        args
    }

    /// Acts as if the command line had the flag `name` with this value, if there is one.
    pub fn set(&mut self, name: &str, value: Option<String>) {
        assert!(table::is_declared(name), "--{name} is no flag");
        if let Some(value) = value {
            self.given.0.insert(name.into(), value);
        }
    }
}

/// The values on the command line, by the name under which each was given.
#[derive(Debug, Default)]
pub(crate) struct FlagValues(pub(super) BTreeMap<String, String>);

fn all_args() -> impl Iterator<Item = Arg> {
    etcd::hidden_args().into_iter().chain(table::args())
}

impl Args for FlagValues {
    fn augment_args(command: Command) -> Command {
        command.args(all_args())
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl FromArgMatches for FlagValues {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let mut values = Self::default();
        values.update_from_arg_matches(matches)?;
        Ok(values)
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        for arg in all_args() {
            let name = arg.get_id().as_str();
            // The default of a bare flag must not hide its variable.
            if matches.value_source(name) == Some(ValueSource::CommandLine) {
                let values = matches.get_raw(name).unwrap_or_default();
                let values: Vec<_> = values.map(|it| it.to_string_lossy()).collect();
                self.0.insert(name.into(), values.join(","));
            }
        }
        Ok(())
    }
}
