//! Defines configuration errors and their source locations.

use std::fmt;
use std::path::Path;
use std::sync::Arc;

/// The source location of a setting.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Origin {
    /// The command line as a whole.
    CommandLine,
    /// A flag, identified by its name without the dash.
    Flag(&'static str),
    /// A file or a directory as a whole.
    Path(Arc<Path>),
    /// A line in a file. `-hcl` flags are treated as files, so that the second one is named
    /// `-hcl[2]`.
    Line {
        /// The path of the file.
        file: Arc<Path>,
        /// The line number, starting at 1.
        line: usize,
    },
}

impl Origin {
    /// Returns the location of another line in the same source.
    pub(crate) fn at(&self, line: usize) -> Self {
        match self {
            Self::Path(file) | Self::Line { file, .. } => Self::Line { file: file.clone(), line },
            Self::CommandLine | Self::Flag(_) => self.clone(),
        }
    }

    pub(crate) fn problem(&self, message: impl Into<String>) -> Problem {
        Problem { origin: self.clone(), message: message.into() }
    }
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::CommandLine => f.write_str("command line"),
            Self::Flag(name) => write!(f, "-{name}"),
            Self::Path(path) => write!(f, "{}", path.display()),
            Self::Line { file, line } => write!(f, "{}:{line}", file.display()),
        }
    }
}

/// A single invalid or rejected setting.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    /// The location of the problem.
    pub origin: Origin,
    /// A description of the problem. It may name keys, but never includes a value.
    pub message: String,
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.origin, self.message)
    }
}

/// An error loading the configuration. It is displayed with one problem per line.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Error {
    /// At least one problem, and at most [`PROBLEMS_MAX`](crate::limits::PROBLEMS_MAX).
    pub problems: Vec<Problem>,
}

impl From<Problem> for Error {
    fn from(problem: Problem) -> Self {
        Self { problems: vec![problem] }
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let lines: Vec<_> = self.problems.iter().map(Problem::to_string).collect();
        f.write_str(&lines.join("\n"))
    }
}

impl std::error::Error for Error {}

/// Formats the error for an unknown key or flag, suggesting the most similar known name.
pub(crate) fn unknown<'a>(what: &str, name: &str, known: impl Iterator<Item = &'a str>) -> String {
    let name: String = name.chars().take(64).flat_map(char::escape_debug).collect();
    let scored = known.map(|it| (strsim::normalized_damerau_levenshtein(&name, it), it));
    match scored.filter(|(score, _)| *score >= 0.6).max_by(|a, b| a.0.total_cmp(&b.0)) {
        Some((_, nearest)) => format!("unknown {what} `{name}`; did you mean `{nearest}`?"),
        None => format!("unknown {what} `{name}`"),
    }
}
