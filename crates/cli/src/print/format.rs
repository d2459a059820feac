//! Defines the output formats.

use crate::args::{
    AuthCommand, AuthSwitchCommand, BackupFileCommand, CtlCommand, CtlMemberCommand,
    CtlSnapshotCommand, KeyCommand, MemberCommand, RecoverCommand, RootCommand, SnapshotCommand,
    UserCommand,
};
use crate::failure::Failure;

/// An output format.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Format {
    /// A format that prints each response independently.
    Lines(Lines),
    /// A table. Only supported for tabular responses.
    Table,
}

/// The non-table output formats.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Lines {
    /// Keys and values, each on its own line.
    Simple,
    /// One line of JSON per response.
    Json,
    /// Every field on its own line.
    Fields,
    /// The etcd API's protobuf message. [`Format::check`] rejects this format for commands that
    /// have no such message.
    Protobuf,
}

const FIELDS: Format = Format::Lines(Lines::Fields);
const PROTOBUF: Format = Format::Lines(Lines::Protobuf);
const ALL: [Format; 5] =
    [Format::Lines(Lines::Simple), Format::Lines(Lines::Json), FIELDS, PROTOBUF, Format::Table];

impl Format {
    /// Parses a format name. `None` selects the default format.
    pub(crate) fn parse(name: Option<&str>) -> Result<Self, Failure> {
        let name = name.unwrap_or("simple");
        ALL.into_iter().find(|format| format.name() == name).ok_or_else(|| {
            Failure::feature(format!(
                "unknown output format {name:?}; expected simple, table, json, fields or protobuf"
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

    /// Rejects a format that the command does not support. etcdctl does the same, but this check
    /// runs before the command makes any changes.
    pub(crate) fn check(self, command: &RootCommand) -> Result<(), Failure> {
        if unsupported_by(command).contains(&self) { Err(self.unsupported()) } else { Ok(()) }
    }

    fn unsupported(self) -> Failure {
        Failure::feature(format!("{} not supported as output format", self.name()))
    }

    /// Returns the non-table format, or fails for `table`.
    pub(crate) fn lines(self) -> Result<Lines, Failure> {
        match self {
            Self::Lines(lines) => Ok(lines),
            Self::Table => Err(self.unsupported()),
        }
    }
}

fn unsupported_by(command: &RootCommand) -> &'static [Format] {
    use {CtlCommand as Ctl, RootCommand as Root};
    match command {
        Root::Key(key) | Root::Ctl(Ctl::Key(key)) => match key {
            KeyCommand::Lock(args) if !args.command.is_empty() => &[],
            KeyCommand::Del(args) if args.each_shard => &[PROTOBUF],
            _ => &[Format::Table],
        },
        Root::Auth(AuthCommand::User(user)) | Root::Ctl(Ctl::User(user)) => match user {
            UserCommand::Get(args) if args.detail => &[Format::Table],
            UserCommand::Get(_) | UserCommand::List => &[Format::Table, FIELDS],
            _ => &[Format::Table],
        },
        Root::Member(MemberCommand::Change(_) | MemberCommand::Remove(_))
        | Root::Auth(AuthCommand::Switch(AuthSwitchCommand::Status))
        | Root::Ctl(
            Ctl::Member(CtlMemberCommand::Change(_) | CtlMemberCommand::Remove(_))
            | Ctl::MoveLeader(_)
            | Ctl::Auth(AuthSwitchCommand::Status),
        ) => &[Format::Table, FIELDS],
        Root::Auth(AuthCommand::Role(_))
        | Root::Ctl(Ctl::Txn(_) | Ctl::Lease(_) | Ctl::Elect(_) | Ctl::Alarm(_) | Ctl::Role(_)) => {
            &[Format::Table]
        }
        Root::Recover(RecoverCommand::Keys(_)) => &[Format::Table, FIELDS, PROTOBUF],
        Root::Ctl(
            Ctl::Endpoint(_)
            | Ctl::Snapshot(CtlSnapshotCommand::File(BackupFileCommand::Status(_))),
        ) => &[PROTOBUF],
        // These commands either support every format or print the same output in all of them.
        Root::Member(MemberCommand::List)
        | Root::Auth(_)
        | Root::Snapshot(SnapshotCommand::Save(_))
        | Root::Recover(RecoverCommand::Cluster(_))
        | Root::Ctl(_) => &[],
        _ => &[PROTOBUF],
    }
}

/// Formats non-tabular responses.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Printer {
    pub(crate) format: Lines,
    pub(crate) hex: bool,
}
