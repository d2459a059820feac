//! Defines the flags that supply the master keys for encryption at rest.

use crate::env::{Environment, blank_variable, resolve_option};
use clap::Args;
use config::{KeySource, MasterKeys};

/// The flags that supply the master keys for a data directory.
#[derive(Args, Clone, Default, Debug)]
pub struct KeyArgs {
    /// File containing the master key that encrypts the data directory (32 bytes, raw or
    /// hex-encoded). To rotate the key, list the previous keys on the following lines
    #[arg(long, value_name = "FILE")]
    pub encryption_key_file: Option<String>,
    /// Shell command that prints the master key in the same format, for use with a key management
    /// service
    #[arg(long, value_name = "COMMAND")]
    pub encryption_key_command: Option<String>,
}

impl KeyArgs {
    /// Returns the key source that these flags specify. An empty value is an error, because it
    /// usually comes from an unset shell variable.
    pub fn source(&self) -> Result<Option<KeySource>, String> {
        match (self.encryption_key_file.as_deref(), self.encryption_key_command.as_deref()) {
            (None, None) => Ok(None),
            (Some(""), _) | (_, Some("")) => {
                Err("--encryption-key-file and --encryption-key-command cannot be empty, \
                     whether they are set as flags or as environment variables"
                    .into())
            }
            (Some(file), None) => Ok(Some(KeySource::File(file.into()))),
            (None, Some(command)) => Ok(Some(KeySource::Command(command.into()))),
            (Some(_), Some(_)) => {
                Err("--encryption-key-file and --encryption-key-command are mutually exclusive"
                    .into())
            }
        }
    }

    /// Returns these flags if either is set, and otherwise falls back to their environment
    /// variables.
    pub fn or_variables(&self, environment: &dyn Environment) -> Self {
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

    /// Loads the master keys from the source given by these flags or their environment variables.
    pub fn load(&self, environment: &dyn Environment) -> Result<Option<MasterKeys>, String> {
        let source = self.or_variables(environment).source()?;
        source.as_ref().map(KeySource::load).transpose().map_err(|why| why.to_string())
    }
}
