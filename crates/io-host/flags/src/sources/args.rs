//! Defines the command line for `trimaran server`.

use super::{etcd, table};
use crate::keys::KeyArgs;
use clap::parser::ValueSource;
use clap::{Arg, ArgMatches, Args, Command, FromArgMatches, Parser};
use std::collections::BTreeMap;

/// Run a member of a cluster
///
/// Use `-h` for a summary of the most common flags. Most flags are the same as in etcd, and a
/// symlink named `etcd` runs this command. etcd flags that are not listed here are accepted and
/// logged if they only affect tuning, and rejected otherwise. See docs/reference/etcd-flags.md.
///
/// Every flag can also be set with an environment variable: for example, --data-dir is
/// TRIMARAN_DATA_DIR or ETCD_DATA_DIR. Flags take precedence over TRIMARAN_* variables, which take
/// precedence over ETCD_* variables.
#[derive(Parser, Debug, Default)]
#[command(name = "trimaran server", args_override_self = true, version)]
pub struct ServerArgs {
    /// Create a cluster with this node as its only member, and exit. Required once if other
    /// machines can reach its peer port; then start it with the same flags, without --init
    #[arg(long, help_heading = "Creating or joining a cluster")]
    pub init: bool,
    /// Exits when the process identified by PID:START_TIME exits. Used by `trimaran dev`.
    #[arg(long, hide = true)]
    pub die_with: Option<String>,
    /// Detaches from the terminal session. Used by `trimaran dev -d`.
    #[arg(long, hide = true)]
    pub own_session: bool,
    /// Runs this node's relay for the dev cluster in DIR. Used by `trimaran dev`.
    #[arg(long, hide = true)]
    pub dev_relay: Option<std::path::PathBuf>,
    /// The flags that supply the master keys.
    #[command(flatten, next_help_heading = "Encryption options")]
    pub keys: KeyArgs,
    #[command(flatten)]
    pub(crate) given: FlagValues,
    #[command(flatten)]
    pub(crate) jvm: JvmArgs,
}

/// The options that ZooKeeper startup scripts pass to the JVM.
#[derive(Args, Debug, Default)]
pub(crate) struct JvmArgs {
    /// Set a ZooKeeper system property, such as -Djute.maxbuffer=4194304; requires
    /// --zookeeper-config
    #[arg(short = 'D', value_name = "NAME=VALUE", help_heading = "ZooKeeper options")]
    pub(crate) properties: Vec<String>,
    /// Any other argument from the Java command line.
    #[arg(long, hide = true)]
    pub(crate) jvm_option: Vec<String>,
}

impl ServerArgs {
    /// Creates an argument list to be filled in programmatically. It includes `--insecure`, so the
    /// caller is responsible for checking which listeners are exposed.
    pub fn insecure(keys: KeyArgs) -> Self {
        let mut args = Self { keys, ..Self::default() };
        args.set("insecure", Some("true".into()));
        args
    }

    /// Sets the flag `name` as if it had been passed on the command line. Does nothing if `value`
    /// is `None`.
    pub fn set(&mut self, name: &str, value: Option<String>) {
        assert!(table::is_declared(name), "unknown flag --{name}");
        if let Some(value) = value {
            self.given.0.insert(name.into(), value);
        }
    }
}

/// The flag values from the command line, keyed by the flag name that was used.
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
            // A boolean flag's implicit default must not override its environment variable.
            if matches.value_source(name) == Some(ValueSource::CommandLine) {
                let values = matches.get_raw(name).unwrap_or_default();
                let values: Vec<_> = values.map(|it| it.to_string_lossy()).collect();
                self.0.insert(name.into(), values.join(","));
            }
        }
        Ok(())
    }
}
