//! Defines the error of a command: a message and etcdctl's exit code.

use client::Cause;
use std::io::{ErrorKind, Write, stderr};
use std::path::Path;
use std::process::ExitCode;

/// The error of a command, printed on stderr.
#[derive(Debug)]
pub(crate) struct Failure {
    pub(crate) code: u8,
    pub(crate) text: FailureText,
}

#[derive(Debug)]
pub(crate) enum FailureText {
    /// Written as `Error: …`, as etcdctl does.
    Plain(String),
    /// A usage error or a help text from clap.
    Clap(clap::Error),
    /// The error has already been printed.
    Reported,
}

impl Failure {
    fn new(code: u8, text: impl Into<String>) -> Self {
        Self { code, text: FailureText::Plain(text.into()) }
    }

    /// A general error.
    pub(crate) fn error(text: impl Into<String>) -> Self {
        Self::new(1, text)
    }

    /// A child process failed with this exit code.
    pub(crate) fn ended(code: u8, text: impl Into<String>) -> Self {
        Self::new(code, text)
    }

    /// An error that has already been printed.
    pub(crate) fn reported() -> Self {
        Self { code: 1, text: FailureText::Reported }
    }

    /// No endpoint could be reached.
    pub(crate) fn connection(text: impl Into<String>) -> Self {
        Self::new(2, text)
    }

    /// Invalid input.
    pub(crate) fn input(text: impl Into<String>) -> Self {
        Self::new(3, text)
    }

    /// An unsupported feature.
    pub(crate) fn feature(text: impl Into<String>) -> Self {
        Self::new(4, text)
    }

    /// A command of etcd's tools that does not exist here, and what to run in its place.
    pub(crate) fn unsupported(command: &str, remedy: &str) -> Self {
        Self::feature(format!("`{command}` is not supported by Trimaran\n  try: {remedy}"))
    }

    /// The cluster is unhealthy; the details have already been printed.
    pub(crate) fn unhealthy() -> Self {
        Self { code: 5, text: FailureText::Reported }
    }

    /// A long-running operation was interrupted.
    pub(crate) fn interrupted(text: impl Into<String>) -> Self {
        Self::new(5, text)
    }

    /// The output cannot be written. A reader that has left, such as `head`, is not worth a message.
    pub(crate) fn output(error: &std::io::Error) -> Self {
        let failure = Self::io("print", error);
        match error.kind() {
            ErrorKind::BrokenPipe => Self { text: FailureText::Reported, ..failure },
            _ => failure,
        }
    }

    /// An I/O error of a file, process or pipe.
    pub(crate) fn io(what: &str, error: &std::io::Error) -> Self {
        Self::new(6, format!("cannot {what}: {error}"))
    }

    /// An I/O error at a path. `verb` is what was tried there, such as `read`.
    pub(crate) fn file(verb: &str, path: &Path, error: &std::io::Error) -> Self {
        Self::io(&format!("{verb} {}", path.display()), error)
    }

    /// Invalid arguments.
    pub(crate) fn arguments(text: impl Into<String>) -> Self {
        Self::new(128, text)
    }

    /// Adds the failed operation to the message.
    pub(crate) fn while_doing(self, what: &str) -> Self {
        match self.text {
            FailureText::Plain(text) => Self::new(self.code, format!("failed to {what} ({text})")),
            text => Self { code: self.code, text },
        }
    }

    /// The message without its label, to become part of another one.
    pub(crate) fn text(&self) -> String {
        match &self.text {
            FailureText::Plain(text) => text.clone(),
            FailureText::Clap(_) | FailureText::Reported => self.words(),
        }
    }

    /// The message, for callers that continue after the error.
    pub(crate) fn words(&self) -> String {
        match &self.text {
            FailureText::Plain(text) => format!("Error: {text}"),
            FailureText::Clap(error) => error.render().to_string().trim_end().to_owned(),
            FailureText::Reported => String::new(),
        }
    }

    /// Prints the message and returns the exit code.
    pub(crate) fn report(self) -> ExitCode {
        match &self.text {
            FailureText::Plain(text) => drop(writeln!(stderr(), "Error: {text}")),
            // A help page goes to stdout, where a closed pipe is not an error.
            FailureText::Clap(error) => drop(error.print()),
            FailureText::Reported => (),
        }
        ExitCode::from(self.code)
    }
}

impl From<clap::Error> for Failure {
    fn from(error: clap::Error) -> Self {
        Self { code: u8::from(error.use_stderr()), text: FailureText::Clap(error) }
    }
}

impl From<client::Error> for Failure {
    fn from(error: client::Error) -> Self {
        let text = error.to_string();
        match error {
            client::Error::BadEndpoint { .. } | client::Error::BadSetting { .. } => {
                Self::arguments(text)
            }
            client::Error::Login { .. } => Self::connection(text),
            client::Error::Unreachable { has_tls_failure: true, .. } => Self::connection(format!(
                "{text}\n  try: --cacert FILE to verify the server; --cert FILE and --key FILE for a client certificate"
            )),
            client::Error::Unreachable { .. } => Self::connection(format!(
                "{text}\n  try: --endpoints HOST:PORT with a member that runs. `trimaran dev` starts a local cluster, and `trimaran dev list` lists its endpoints"
            )),
            client::Error::UnknownOutcome { .. } => Self::error(format!(
                "{text}\n  try: read the key to check the outcome before you retry"
            )),
            client::Error::ConsistencyNotMet { .. } => Self::error(format!(
                "{text}\n  try: a longer limit, or a weaker level at the end of --consistency"
            )),
            client::Error::BadWatchToken { .. } => Self::input(format!(
                "{text}\n  try: a --resume-file that does not exist yet, to watch from now on"
            )),
            _ if error.has_cause(Cause::KeyspaceNotFound) => Self::error(format!(
                "{text}\n  try: `trimaran keyspace list`; only their own APIs serve the keyspaces of ZooKeeper and Consul"
            )),
            client::Error::Scattered => Self::error(format!(
                "{text}\n  try: a keyspace of one shard, or one created with --partition /"
            )),
            _ => Self::error(text),
        }
    }
}
