//! Parses command lines and extends the help text that clap derives from doc comments. Uses `args`,
//! `failure` and `output`.
//!
//! Each line of `examples.txt` has the form `ARGUMENTS # description`, where ` \ ` marks a line
//! break. The help for a command includes every example that starts with the command's name.

#[cfg(test)]
mod tests;

use crate::args::{ClientArgs, CtlCommand};
use crate::failure::Failure;
use clap::error::{ContextKind, ErrorKind};
use clap::{Arg, ArgMatches, Args, Command, Parser, Subcommand};
use flags::value;
use std::ffi::{OsStr, OsString};
use std::fmt::Write;
use std::sync::LazyLock;

const PROGRAM: &str = "trimaran";
const EXAMPLES: &str = include_str!("examples.txt");
/// The help text shown when the binary is invoked as `consul`.
pub(crate) const CONSUL: &str = include_str!("consul.txt");
const SHORT_SERVER_HELP: &str = include_str!("server.txt");

/// Shown in a subcommand's help instead of the full list of client options.
const CLIENT_OPTIONS: &str =
    "`trimaran --help` lists the client options, such as --endpoints and --write-out.\n\n";

/// The examples shown by `trimaran --help`.
const FIRST_STEPS: &[&str] = &["dev", "put greeting hello", "get greeting", "status", "server"];

/// The top-level commands, grouped by help heading.
const GROUPS: &[(&str, &[&str])] = &[
    ("Run", &["dev", "server", "agent", "proxy"]),
    ("Use", &["put", "get", "del", "watch", "lock", "service"]),
    ("Operate", &["status", "doctor", "events", "member", "keyspace", "shard", "upgrade"]),
    ("Protect", &["snapshot", "recover", "auth", "certs", "encryption"]),
    ("Tools", &["bench", "sim", "ctl"]),
];

/// Selects between the summary (`-h`) and the full help (`--help`). The two differ only for
/// `trimaran` and `trimaran server`.
#[derive(Clone, Copy, PartialEq, Eq)]
enum HelpLength {
    Short,
    Full,
}

/// Parses the arguments that follow the command name.
pub(crate) fn parse<P: Parser>(words: &[impl AsRef<OsStr>]) -> Result<P, Failure> {
    let mut matches = lenient_matches(P::command, words.iter().map(OsString::from).collect())?;
    Ok(P::from_arg_matches_mut(&mut matches)
        .map_err(|it| it.format(&mut with_help(P::command(), HelpLength::Full)))?)
}

/// Like `matches`, but also accepts a subcommand's flags before the subcommand name.
fn lenient_matches(
    derived: fn() -> Command,
    mut words: Vec<OsString>,
) -> Result<ArgMatches, clap::Error> {
    let wants_all = words.iter().any(|word| word == "--help");
    let length = if wants_all { HelpLength::Full } else { HelpLength::Short };
    let mut command = with_help(derived(), length);
    let outcome = matches(&mut command, words.clone());
    // Only reorder the arguments if parsing failed, because a flag can have a different meaning
    // after the subcommand name.
    if outcome.is_ok() || ![PROGRAM, "etcdutl"].contains(&command.get_name()) {
        return outcome;
    }
    command = with_help(derived(), length);
    let inner = move_names_first(&command, &mut words);
    expand_short_switches(inner, &mut words);
    matches(&mut command, words)
}

/// Parses the arguments that follow the command name. Boolean flags may have an explicit value.
fn matches(command: &mut Command, mut words: Vec<OsString>) -> Result<ArgMatches, clap::Error> {
    if !command.is_no_binary_name_set() {
        words.insert(0, command.get_name().into());
    }
    loop {
        match command.try_get_matches_from_mut(&words) {
            Err(error) if drop_switch_value(&error, &mut words).is_some() => {}
            outcome => return outcome,
        }
    }
}

/// Parses one line of input to `txn` or `watch -i`.
pub(crate) fn parse_line<P: Parser>(words: &[OsString]) -> Result<P, clap::Error> {
    P::from_arg_matches(&matches(&mut P::command(), words.into())?)
}

/// Moves the command and subcommand names to the front of `words`, and returns the innermost
/// subcommand.
///
/// The etcd tools accept a command's flags before its name, as in `--consistency s get k`. Like
/// those tools, this function assumes that an unknown flag takes a value.
fn move_names_first<'a>(root: &'a Command, words: &mut Vec<OsString>) -> &'a Command {
    let mut command = root;
    let mut switches: Vec<&str> = switches_of(root).chain(["help"]).collect();
    let mut names = 0;
    let mut at = 0;
    while let Some(word) = words.get(at).and_then(|word| word.to_str()).filter(|it| *it != "--") {
        if word.starts_with('-') {
            at += 1 + usize::from(takes_next_word(word, &switches));
            continue;
        }
        let Some(inner) = subcommand(command, word) else { break };
        command = inner;
        switches.extend(switches_of(command));
        let name = words.remove(at);
        words.insert(names, name);
        names += 1;
        at += 1;
    }
    command
}

fn takes_next_word(flag: &str, switches: &[&str]) -> bool {
    match flag.strip_prefix("--") {
        Some(name) => !name.contains('=') && !switches.contains(&name),
        None => flag.len() == 2 && flag != "-h",
    }
}

/// Rewrites `-i=false` as `--interactive=false`, because clap would parse it as several short
/// flags.
fn expand_short_switches(command: &Command, words: &mut [OsString]) {
    let expanded = |word: &str| {
        let (short, value) = word.strip_prefix('-')?.split_once('=')?;
        let short = short.parse().ok()?;
        let flag = command.get_arguments().find(|flag| flag.get_short() == Some(short))?;
        // Only expand boolean flags. Anything else may be an argument to the command that `lock`
        // runs.
        let long = flag.get_long().filter(|long| switches_of(command).any(|it| it == *long))?;
        Some(format!("--{long}={value}"))
    };
    for word in words.iter_mut().take_while(|word| **word != *"--") {
        if let Some(long) = word.to_str().and_then(expanded) {
            *word = long.into();
        }
    }
}

/// Returns the names of the flags that never consume the next argument as their value.
fn switches_of(command: &Command) -> impl Iterator<Item = &str> {
    let is_switch = |flag: &&Arg| flag.is_require_equals_set() || !flag.get_action().takes_values();
    command.get_arguments().filter(is_switch).filter_map(Arg::get_long)
}

/// Finds a subcommand by its exact name or by an unambiguous prefix.
fn subcommand<'a>(command: &'a Command, word: &str) -> Option<&'a Command> {
    let mut begun = command.get_subcommands().filter(|it| it.get_name().starts_with(word));
    command.find_subcommand(word).or_else(|| begun.next().filter(|_| begun.next().is_none()))
}

/// Renders the list of client options.
pub(crate) fn options<P: Parser>() -> String {
    let mut command = P::command().help_template("{options}").disable_version_flag(true);
    command = command.mut_args(|option| option.help_heading(None));
    command.render_help().to_string()
}

/// Generates a shell completion script for the binary called `name`.
pub(crate) fn completion<P: Parser>(shell: clap_complete::Shell, name: &str) -> Vec<u8> {
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut P::command(), name, &mut script);
    script
}

/// Generates a shell completion script for the `etcdctl` symlink, which has the `ctl` subcommands.
pub(crate) fn etcdctl_completion(shell: clap_complete::Shell) -> Vec<u8> {
    let mut command =
        CtlCommand::augment_subcommands(ClientArgs::augment_args(Command::new("etcdctl")));
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut command, "etcdctl", &mut script);
    script
}

/// Handles `--prefix=true` and `--prefix=false`, which the etcd tools accept but clap rejects. If
/// such an argument caused `error`, rewrites it and returns `Some`.
fn drop_switch_value(error: &clap::Error, words: &mut Vec<OsString>) -> Option<()> {
    let context = |kind| error.get(kind).filter(|_| error.kind() == ErrorKind::TooManyValues);
    let flag = context(ContextKind::InvalidArg)?.to_string();
    let value = context(ContextKind::InvalidValue)?.to_string();
    let at = words.iter().position(|word| *word == *format!("{flag}={value}"))?;
    let is_on = value::boolean(&value)?;
    let after = words.split_off(at);
    // The last value wins.
    words.retain(|word| *word != *flag);
    words.extend(is_on.then(|| flag.into()).into_iter().chain(after.into_iter().skip(1)));
    Some(())
}

fn with_help(derived: Command, length: HelpLength) -> Command {
    let command = derived.disable_help_subcommand(true);
    let name = command.get_name().to_owned();
    if name == PROGRAM {
        with_groups(hide_client_options(with_examples(command, &name, CLIENT_OPTIONS)), length)
    } else if name == "trimaran server" && length == HelpLength::Short {
        command.override_help(SHORT_SERVER_HELP)
    } else if name.starts_with(PROGRAM) {
        with_examples(command, &name, "")
    } else {
        command
    }
}

/// Hides the client options in the help of all subcommands. This works because clap does not
/// propagate a global option to a subcommand that already defines it.
fn hide_client_options(root: Command) -> Command {
    let global = root.get_arguments().filter(|option| option.is_global_set());
    let hidden: Vec<Arg> = global.map(|option| option.clone().hide(true)).collect();
    root.mut_subcommands(|command| command.args(&hidden))
}

/// Adds examples to the help of a command and its subcommands. `path` is the full command name,
/// such as `trimaran member add`. `note` is printed before the examples of each subcommand.
fn with_examples(mut command: Command, path: &str, note: &str) -> Command {
    let mut text = String::from(if path == PROGRAM { "" } else { note });
    let name = path.split_once(' ').map(|(_, name)| name);
    let own = examples().filter(|(arguments, _)| is_example_of(name, arguments));
    for (number, (arguments, comment)) in own.enumerate() {
        let heading = if number == 0 { "Examples:" } else { "" };
        let arguments = arguments.replace(" \\ ", " \\\n    ");
        let _ = write!(text, "{heading}\n  # {comment}\n  {PROGRAM} {arguments}\n");
    }
    let words = command.get_arguments().find(|argument| argument.get_id() == "words");
    if let Some(words) = words {
        // By default, clap would show these arguments as an optional list.
        let names = words.get_value_names().into_iter().flatten().filter(|name| *name != "WORDS");
        let names: String = names.map(|name| format!(" {name}")).collect();
        command = command.override_usage(format!("{path} [OPTIONS]{names}"));
    }
    // If a command has a long description, clap switches `--help` to a verbose layout with three
    // lines per option. Avoid that by passing the description as `before_help`.
    let description = command.get_long_about().or(command.get_about()).cloned().unwrap_or_default();
    command
        .long_about(None)
        .before_help(description)
        .after_help(text)
        .help_template("{before-help}{usage-heading} {usage}\n\n{all-args}{after-help}")
        .mut_subcommands(|inner| {
            let path = format!("{path} {}", inner.get_name());
            with_examples(inner, &path, note)
        })
}

/// Returns the arguments and description of each example.
fn examples() -> impl Iterator<Item = (&'static str, &'static str)> {
    // Every invocation looks up the examples of every command, so only split them once.
    static ALL: LazyLock<Vec<(&str, &str)>> =
        LazyLock::new(|| EXAMPLES.lines().filter_map(|line| line.split_once(" # ")).collect());
    ALL.iter().copied()
}

/// Returns true if an example belongs to the subcommand `name`, or to the program itself for `None`.
fn is_example_of(name: Option<&str>, arguments: &str) -> bool {
    let Some(name) = name else { return FIRST_STEPS.contains(&arguments) };
    arguments.strip_prefix(name).is_some_and(|rest| rest.is_empty() || rest.starts_with(' '))
}

/// Groups the top-level commands under headings, which clap does not support.
fn with_groups(root: Command, length: HelpLength) -> Command {
    let mut text = String::from("{before-help}{usage-heading} {usage}\n");
    let style = root.get_styles().get_header();
    for (heading, names) in GROUPS {
        let _ = writeln!(text, "\n{style}{heading}:{style:#}");
        for command in names.iter().filter_map(|name| root.find_subcommand(name)) {
            let about = command.get_about().cloned().unwrap_or_default();
            let _ = writeln!(text, "  {:<12}{about}", command.get_name());
        }
    }
    let _ = match length {
        HelpLength::Short => write!(
            text,
            "\nRun `{PROGRAM} dev` to start a local cluster, or connect to another with \
             --endpoints HOST:PORT.\nRun `{PROGRAM} --help` for all options, or `{PROGRAM} \
             COMMAND --help` for help on a command."
        ),
        HelpLength::Full => write!(
            text,
            "\n{style}Client options:{style:#}\n{{options}}{{after-help}}\n\nRun `{PROGRAM} \
             COMMAND --help` to see a command's options and examples.\nClient options can also \
             be set with environment variables, such as TRIMARAN_ENDPOINTS and \
             TRIMARAN_CACERT.\nFor shell completion, run `{PROGRAM} ctl completion bash`."
        ),
    };
    root.help_template(text)
}
