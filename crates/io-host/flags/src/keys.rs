//! The flags that name master keys.

use crate::env::{Environment, blank_variable, resolve_option};
use clap::Args;
use config::{KeySource, MasterKeys};

/// Where the master keys of a data directory come from.
#[derive(Args, Clone, Default, Debug)]
pub struct KeyArgs {
    /// File with the master key that encrypts the data directory: 32 bytes, raw or in hex. Further lines are former keys
    #[arg(long, value_name = "FILE")]
    pub encryption_key_file: Option<String>,
    /// Shell command that prints the same, for a key service
    #[arg(long, value_name = "COMMAND")]
    pub encryption_key_command: Option<String>,
}

impl KeyArgs {
    /// The source that these flags name. An empty value is an error: it is usually a variable that was not set.
    pub fn source(&self) -> Result<Option<KeySource>, String> {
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

    /// Reads the keys of these flags or their variables.
    pub fn load(&self, environment: &dyn Environment) -> Result<Option<MasterKeys>, String> {
        let source = self.or_variables(environment).source()?;
        source.as_ref().map(KeySource::load).transpose().map_err(|why| why.to_string())
    }
}
