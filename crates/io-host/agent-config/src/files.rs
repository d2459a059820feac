//! Finds and reads configuration files, enforcing limits on their size and number.

use std::fs::{self, File};
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use base::codec::text::TextError;
use treatment::{Notices, Treatment};

use crate::error::{Origin, Problem};
use crate::limits::{FILE_BYTES_MAX, FILES_MAX, TOTAL_BYTES_MAX};
use syntax::{Node, is_json, parse_hcl};

const SKIPPED: &str = "as in Consul, a file is read only if its name ends in .json or .hcl";

#[derive(Clone, Copy)]
pub(crate) enum Format {
    Json,
    Hcl,
}

impl Format {
    pub(crate) fn named(name: &str) -> Option<Self> {
        match name {
            "json" => Some(Self::Json),
            "hcl" => Some(Self::Hcl),
            _ => None,
        }
    }

    fn of(path: &Path) -> Option<Self> {
        Self::named(path.file_name()?.to_string_lossy().rsplit_once('.')?.1)
    }
}

/// The contents of a configuration file or an `-hcl` flag.
#[derive(Clone)]
pub(crate) struct Document {
    pub(crate) origin: Origin,
    pub(crate) format: Format,
    pub(crate) text: String,
}

impl Document {
    /// Parses the document. As in Consul, an empty file is a valid, empty configuration in both
    /// formats.
    pub(crate) fn parse(&self) -> Result<Node, Problem> {
        let text = &self.text;
        let parsed = match self.format {
            Format::Json if !text.trim().is_empty() => crate::json::parse(text),
            // JSON is valid HCL 1.
            Format::Hcl if is_json(text) => crate::json::parse(text),
            Format::Json | Format::Hcl => parse_hcl(text),
        };
        parsed.map_err(|error| self.origin.at(error.line).problem(error.message))
    }
}

/// The files read while loading a configuration.
#[derive(Default)]
pub(crate) struct Files {
    pub(crate) documents: Vec<Document>,
    pub(crate) skipped: Notices,
    bytes: usize,
}

impl Files {
    /// Reads a file, or all files in a directory in lexical order. As in Consul, an explicit
    /// `format` applies to every file regardless of its extension.
    pub(crate) fn add(&mut self, path: &Path, format: Option<Format>) -> Result<(), Problem> {
        if !fs::metadata(path).map_err(|error| unreadable(path, &error))?.is_dir() {
            match format.or(Format::of(path)) {
                Some(format) => self.add_file(path, format)?,
                None => self.skipped.warn(
                    path.to_string_lossy(),
                    SKIPPED,
                    "rename the file, or set -config-format",
                ),
            }
            return Ok(());
        }
        for entry in list(path)?.iter().filter(|entry| !entry.is_dir()) {
            match format.or(Format::of(entry)) {
                Some(format) => self.add_file(entry, format)?,
                None => self.skipped.add(entry.to_string_lossy(), Treatment::Ignored(SKIPPED)),
            }
        }
        Ok(())
    }

    fn add_file(&mut self, path: &Path, format: Format) -> Result<(), Problem> {
        if self.documents.len() == FILES_MAX {
            return Err(problem(
                path,
                format!("too many configuration files (the limit is {FILES_MAX})"),
            ));
        }
        let text = read(path)?;
        self.bytes += text.len();
        if self.bytes > TOTAL_BYTES_MAX {
            let message = format!(
                "the combined size of the configuration files exceeds {TOTAL_BYTES_MAX} bytes"
            );
            return Err(problem(path, message));
        }
        self.documents.push(Document { origin: Origin::Path(path.into()), format, text });
        Ok(())
    }
}

fn list(directory: &Path) -> Result<Vec<PathBuf>, Problem> {
    let listed = fs::read_dir(directory).and_then(|entries| {
        entries.take(FILES_MAX + 1).map(|entry| Ok(entry?.path())).collect::<io::Result<Vec<_>>>()
    });
    let mut paths = listed.map_err(|error| unreadable(directory, &error))?;
    if paths.len() > FILES_MAX {
        return Err(problem(directory, format!("the directory has more than {FILES_MAX} entries")));
    }
    paths.sort();
    Ok(paths)
}

fn read(path: &Path) -> Result<String, Problem> {
    // Opening a FIFO would block until it has a writer.
    if !fs::metadata(path).map_err(|error| unreadable(path, &error))?.is_file() {
        return Err(problem(path, "not a regular file"));
    }
    let limit = u64::try_from(FILE_BYTES_MAX + 1).unwrap_or(u64::MAX);
    let mut bytes = Vec::new();
    let outcome = File::open(path).and_then(|file| file.take(limit).read_to_end(&mut bytes));
    if outcome.map_err(|error| unreadable(path, &error))? > FILE_BYTES_MAX {
        return Err(problem(path, format!("the file is larger than {FILE_BYTES_MAX} bytes")));
    }
    base::codec::text::decode(&bytes).map(str::to_owned).map_err(|why| match why {
        TextError::NotUtf8 { line } => Origin::Path(path.into()).at(line).problem("invalid UTF-8"),
        TextError::TrailingBlank => problem(path, why.to_string()),
    })
}

fn unreadable(path: &Path, error: &io::Error) -> Problem {
    if error.kind() == io::ErrorKind::NotFound && path.is_symlink() {
        return problem(path, "broken symlink");
    }
    problem(path, format!("failed to read: {error}"))
}

fn problem(path: &Path, message: impl Into<String>) -> Problem {
    Origin::Path(path.into()).problem(message)
}
