//! The arguments of `encryption`, and the flags that name master keys.

use crate::args::env::{Environment, blank_variable, resolve_option};
use clap::{Args, Subcommand};
use encryption::{KeySource, MasterKeys};
use std::path::PathBuf;

/// `encryption`.
#[derive(Subcommand, Debug)]
pub(crate) enum EncryptionCommand {
    /// Write a new master key to a file
    Keygen {
        /// The file; only its owner can read it
        file: PathBuf,
        /// Put the key before those that the file has, for `encryption rotate`
        #[arg(long)]
        prepend: bool,
    },
    /// Show whether each member's files are encrypted, and under which keys
    Status,
    /// Let each member read its master keys again, and write its files under a new data key
    ///
    /// The members serve meanwhile, and take turns. Each uses the first key of its file or command from then on.
    Rotate {
        /// Keep the data keys, so that only a few small files are written
        #[arg(long)]
        master_only: bool,
        /// Do not wait until the files are written; all members then work at once
        #[arg(long, conflicts_with = "master_only")]
        no_wait: bool,
    },
}

/// Where the master keys of a data directory come from.
#[derive(Args, Clone, Default, Debug)]
pub(crate) struct KeyArgs {
    /// File with the master key that encrypts the data directory: 32 bytes, raw or in hex. Further lines are former keys
    #[arg(long, value_name = "FILE")]
    pub(crate) encryption_key_file: Option<String>,
    /// Shell command that prints the same, for a key service
    #[arg(long, value_name = "COMMAND")]
    pub(crate) encryption_key_command: Option<String>,
}

impl KeyArgs {
    /// The source that these flags name. An empty value is an error: it is usually a variable that was not set.
    pub(crate) fn source(&self) -> Result<Option<KeySource>, String> {
        match (self.encryption_key_file.as_deref(), self.encryption_key_command.as_deref()) {
            (None, None) => Ok(None),
            (Some(""), _) | (_, Some("")) => {
                Err("--encryption-key-file and --encryption-key-command cannot be empty, nor can their variables".into())
            }
            (Some(file), None) => Ok(Some(KeySource::File(file.into()))),
            (None, Some(command)) => Ok(Some(KeySource::Command(command.into()))),
            (Some(_), Some(_)) => {
                Err("--encryption-key-file and --encryption-key-command exclude each other".into())
            }
        }
    }

    /// These flags, or if there are none their variables.
    pub(crate) fn or_variables(&self, environment: &dyn Environment) -> Self {
        let given = |option| resolve_option(None, option, "ETCD_", environment);
        let has_key =
            given("encryption-key-file").is_some() || given("encryption-key-command").is_some();
        let value = |option| {
            given(option).or_else(|| {
                blank_variable(option, environment).filter(|_| !has_key).map(|_| String::new())
            })
        };
        match (&self.encryption_key_file, &self.encryption_key_command) {
            (None, None) => Self {
                encryption_key_file: value("encryption-key-file"),
                encryption_key_command: value("encryption-key-command"),
            },
            _ => self.clone(),
        }
    }

    /// Reads the keys of these flags or their variables.
    pub(crate) fn load(&self, environment: &dyn Environment) -> Result<Option<MasterKeys>, String> {
        let source = self.or_variables(environment).source()?;
        source.as_ref().map(KeySource::load).transpose().map_err(|why| why.to_string())
    }
}
