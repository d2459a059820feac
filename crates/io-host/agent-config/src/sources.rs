//! Defines the flags and paths that a configuration is loaded from, and the order in which they are
//! merged.

use std::ffi::OsString;
use std::fmt;
use std::path::{Path, PathBuf};

use crate::config::Config;
use crate::error::{Error, Origin};
use crate::files::{Document, Files, Format};
use crate::flags::{self, Flag};
use crate::settings::Merger;
use syntax::Value;

/// The sources of an agent's configuration. Keep this value and call [`Self::load`] again to
/// reload. `Debug` output shows only the paths.
#[derive(Clone, Default)]
pub struct Sources {
    paths: Vec<PathBuf>,
    format: Option<Format>,
    is_dev: bool,
    is_embedded: bool,
    flags: Vec<Flag>,
    /// The values of the `-hcl` flags.
    fragments: Vec<Document>,
}

impl Sources {
    /// Creates sources from files and directories, without any flags. They are merged in the given
    /// order.
    pub fn from_paths(paths: impl IntoIterator<Item = impl Into<PathBuf>>) -> Self {
        Self { paths: paths.into_iter().map(Into::into).collect(), ..Self::default() }
    }

    /// Like [`Self::from_paths`], but for the embedded agent in `trimaran server`, where
    /// process-level settings can only be set with flags.
    pub fn embedded(paths: impl IntoIterator<Item = impl Into<PathBuf>>) -> Self {
        Self { is_embedded: true, ..Self::from_paths(paths) }
    }

    /// Parses the arguments that follow `consul agent`, without opening any files. The caller must
    /// handle `-h` and `-help`.
    ///
    /// # Errors
    /// Fails if an argument is not a known flag, or if a flag's value is missing or has the wrong
    /// type.
    pub fn from_args(
        arguments: impl IntoIterator<Item = impl Into<OsString>>,
    ) -> Result<Self, Error> {
        let mut sources = Self::default();
        for flag in flags::parse(arguments.into_iter().map(Into::into))? {
            match (flag.name, &flag.node.value) {
                ("config-file" | "config-dir", Value::Text(path)) => {
                    sources.paths.push(path.into())
                }
                ("config-format", Value::Text(name)) => {
                    sources.format = Format::named(name);
                    if sources.format.is_none() && !name.is_empty() {
                        let message = "the value must be json or hcl";
                        return Err(Origin::Flag(flag.name).problem(message).into());
                    }
                }
                ("dev", Value::Bool(is_dev)) => sources.is_dev = *is_dev,
                ("hcl", Value::Text(text)) => {
                    let name = format!("-hcl[{}]", sources.fragments.len() + 1);
                    let origin = Origin::Path(Path::new(&name).into());
                    let text = text.clone();
                    sources.fragments.push(Document { origin, format: Format::Hcl, text });
                }
                _ => sources.flags.push(flag),
            }
        }
        Ok(sources)
    }

    /// Like [`Self::from_args`], but skips invalid arguments. Intended for use with
    /// [`Self::salvage`].
    #[must_use]
    pub fn from_valid_args(mut arguments: &[OsString]) -> Self {
        let mut valid = Vec::new();
        while !arguments.is_empty() {
            let mut candidates = [1, 2].into_iter().filter_map(|words| arguments.get(..words));
            let flag = candidates.find(|it| Self::from_args(*it).is_ok()).unwrap_or_default();
            valid.extend(flag);
            arguments = arguments.get(flag.len().max(1)..).unwrap_or_default();
        }
        Self::from_args(valid).unwrap_or_default()
    }

    /// Loads the configuration by reading the files, then applying the flags, and finally any
    /// `-hcl` fragments. Later values replace earlier ones, lists are concatenated, and maps are
    /// merged. This call performs blocking I/O.
    ///
    /// # Errors
    /// Fails if a file cannot be read, or if a setting is malformed, unknown or rejected.
    pub fn load(&self) -> Result<Config, Error> {
        let mut files = Files::default();
        for path in &self.paths {
            files.add(path, self.format)?;
        }
        self.merge(&files).finish(Config {
            is_dev: self.is_dev,
            is_embedded: self.is_embedded,
            notices: files.skipped,
            ..Config::default()
        })
    }

    /// Loads as much of the configuration as possible, ignoring errors. The result should only be
    /// used to decide where to log a startup failure.
    #[must_use]
    pub fn salvage(&self) -> Config {
        let mut files = Files::default();
        for path in &self.paths {
            _ = files.add(path, self.format);
        }
        self.merge(&files).salvage()
    }

    fn merge(&self, files: &Files) -> Merger {
        let mut merger = Merger::default();
        for document in &files.documents {
            merger.add_document(document);
        }
        for flag in &self.flags {
            merger.add_flag(flag);
        }
        for document in &self.fragments {
            merger.add_document(document);
        }
        merger
    }
}

impl fmt::Debug for Sources {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Sources").field("paths", &self.paths).finish_non_exhaustive()
    }
}
