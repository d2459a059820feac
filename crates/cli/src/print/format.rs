//! Defines the output formats.

use crate::args::{
    AuthCommand, BackupFileCommand, MemberCommand, RootCommand, SnapshotCommand, UserCommand,
};
use crate::failure::Failure;

/// An output format.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Format {
    /// A format that prints each response by itself.
    Lines(Lines),
    /// A table, which only tabular responses support.
    Table,
}

/// The formats other than the table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Lines {
    /// Keys and values, a line each.
    Simple,
    /// One line of JSON per response.
    Json,
    /// Every field, a line each.
    Fields,
    /// The message of etcd's API. [`Format::check`] refuses it for commands that print none.
    Protobuf,
}

const FIELDS: Format = Format::Lines(Lines::Fields);
const PROTOBUF: Format = Format::Lines(Lines::Protobuf);
const ALL: [Format; 5] =
    [Format::Lines(Lines::Simple), Format::Lines(Lines::Json), FIELDS, PROTOBUF, Format::Table];

impl Format {
    /// `None` is the default.
    pub(crate) fn parse(name: Option<&str>) -> Result<Self, Failure> {
        let name = name.unwrap_or("simple");
        ALL.into_iter().find(|format| format.name() == name).ok_or_else(|| {
            Failure::feature(format!(
                "{name:?} is not an output format; expected simple, table, json, fields or protobuf"
            ))
        })
    }

    const fn name(self) -> &'static str {
        match self {
            Self::Lines(Lines::Simple) => "simple",
            Self::Lines(Lines::Json) => "json",
            Self::Lines(Lines::Fields) => "fields",
            Self::Lines(Lines::Protobuf) => "protobuf",
            Self::Table => "table",
        }
    }

    /// Refuses a format that the command lacks, as etcdctl does, but before the command changes anything.
    pub(crate) fn check(self, command: &RootCommand) -> Result<(), Failure> {
        use RootCommand as Root;
        let lacking: &[Self] = match command {
            // These have all formats, or print the same in each.
            Root::Member(MemberCommand::List(_))
            | Root::Auth(AuthCommand::Enable | AuthCommand::Disable | AuthCommand::Open)
            | Root::Snapshot(
                SnapshotCommand::Save(_) | SnapshotCommand::File(BackupFileCommand::Restore(_)),
            )
            | Root::Compaction(_)
            | Root::Defrag(_)
            | Root::Check(_)
            | Root::Version(_)
            | Root::Completion(_)
            | Root::Options(_) => &[],
            Root::Lock(args) if !args.command.is_empty() => &[],
            Root::User(UserCommand::Get(args)) if args.detail => &[Self::Table],
            Root::Revert(_) => &[Self::Table, FIELDS, PROTOBUF],
            Root::Del(args) if args.each_shard => &[PROTOBUF],
            Root::Member(_)
            | Root::MoveLeader(_)
            | Root::Auth(AuthCommand::Status)
            | Root::User(UserCommand::Get(_) | UserCommand::List) => &[Self::Table, FIELDS],
            Root::Put(_)
            | Root::Get(_)
            | Root::Del(_)
            | Root::Watch(_)
            | Root::Txn(_)
            | Root::Lease(_)
            | Root::Lock(_)
            | Root::Elect(_)
            | Root::Alarm(_)
            | Root::User(_)
            | Root::Role(_) => &[Self::Table],
            _ => &[PROTOBUF],
        };
        if lacking.contains(&self) { Err(self.unsupported()) } else { Ok(()) }
    }

    /// Refuses `protobuf`.
    pub(crate) fn text(self) -> Result<Self, Failure> {
        if self == PROTOBUF { Err(self.unsupported()) } else { Ok(self) }
    }

    fn unsupported(self) -> Failure {
        Failure::feature(format!("{} not supported as output format", self.name()))
    }

    /// Refuses `table`.
    pub(crate) fn lines(self) -> Result<Lines, Failure> {
        match self {
            Self::Lines(lines) => Ok(lines),
            Self::Table => Err(self.unsupported()),
        }
    }
}

/// Formats the responses that are not tabular.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Printer {
    pub(crate) format: Lines,
    pub(crate) hex: bool,
}
