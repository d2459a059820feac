//! Parses command lines, and completes the help texts that clap derives from doc comments. Uses `args` and `failure`.
//!
//! Each line of `examples.txt` is `ARGUMENTS # what they do`, with ` \ ` for a line break. A command's help shows the
//! examples that begin with its name.

#[cfg(test)]
mod tests;

use crate::failure::Failure;
use clap::error::{ContextKind, ErrorKind};
use clap::{Arg, ArgMatches, Command, Parser};
use flags::value;
use std::ffi::{OsStr, OsString};
use std::fmt::Write;

const PROGRAM: &str = "trimaran";
const EXAMPLES: &str = include_str!("examples.txt");
/// The help of the link named `consul`.
pub(crate) const CONSUL: &str = include_str!("consul.txt");

/// Replaces the client options in the help of a command.
const CLIENT_OPTIONS: &str =
    "`trimaran --help` lists the client options, such as --endpoints and --write-out.\n\n";

/// The examples that `trimaran --help` shows.
const FIRST_STEPS: &[&str] = &["dev", "put greeting hello", "get greeting", "status", "server"];

/// The top-level commands, by heading.
const GROUPS: &[(&str, &[&str])] = &[
    ("Run", &["dev", "server", "agent", "proxy"]),
    ("Keys", &["put", "get", "del", "revert", "watch", "txn", "lease", "lock", "elect"]),
    ("Service discovery", &["service"]),
    ("Monitoring", &["status", "doctor", "events", "endpoint", "alarm"]),
    ("Cluster", &["member", "move-leader", "keyspace", "shard", "node"]),
    (
        "Maintenance",
        &["snapshot", "import", "export", "compaction", "defrag", "upgrade", "unsafe-recover"],
    ),
    ("Security", &["auth", "user", "role", "certs", "encryption"]),
    ("Tools", &["bench", "check", "sim", "ring", "completion", "version"]),
];

/// Parses the arguments that follow the name of a command.
pub(crate) fn parse<P: Parser>(words: &[impl AsRef<OsStr>]) -> Result<P, Failure> {
    let mut matches = lenient_matches(P::command, words.iter().map(OsString::from).collect())?;
    Ok(P::from_arg_matches_mut(&mut matches)
        .map_err(|it| it.format(&mut with_help(P::command())))?)
}

/// Like `matches`, and also takes the flags before the name of a command.
fn lenient_matches(
    derived: fn() -> Command,
    mut words: Vec<OsString>,
) -> Result<ArgMatches, clap::Error> {
    let mut command = with_help(derived());
    let outcome = matches(&mut command, words.clone());
    // Names move only after a failure: a flag may mean something else behind the name of a command.
    if outcome.is_ok() || ![PROGRAM, "etcdutl"].contains(&command.get_name()) {
        return outcome;
    }
    command = with_help(derived());
    let inner = move_names_first(&command, &mut words);
    expand_short_switches(inner, &mut words);
    matches(&mut command, words)
}

/// Parses the words after the name of a command, whose switches may have a value.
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

/// Parses a line of `txn` or `watch -i`.
pub(crate) fn parse_line<P: Parser>(words: &[OsString]) -> Result<P, clap::Error> {
    P::from_arg_matches(&matches(&mut P::command(), words.into())?)
}

/// etcd's tools take the flags of a command before its name too: `--consistency s get k`. Moves the names of the command
/// and its subcommands to the front, and returns the last one. Like those tools, it assumes that a flag which it does not know yet has a value.
fn move_names_first<'a>(root: &'a Command, words: &mut Vec<OsString>) -> &'a Command {
    let mut command = root;
    let mut switches: Vec<&str> = switches_of(root).chain(["help"]).collect();
    let mut names = 0;
    let mut at = 0;
    while let Some(word) = words.get(at).and_then(|word| word.to_str()).filter(|it| *it != "--") {
        if word.starts_with('-') {
            let has_value = match word.strip_prefix("--") {
                Some(name) => !name.contains('=') && !switches.contains(&name),
                None => word.len() == 2 && word != "-h",
            };
            at += 1 + usize::from(has_value);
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

/// Rewrites `-i=false` as `--interactive=false`, because clap takes it for several short flags.
fn expand_short_switches(command: &Command, words: &mut [OsString]) {
    let expanded = |word: &str| {
        let (short, value) = word.strip_prefix('-')?.split_once('=')?;
        let short = short.parse().ok()?;
        let flag = command.get_arguments().find(|flag| flag.get_short() == Some(short))?;
        // Any other word may be an argument of the command that `lock` runs.
        let long = flag.get_long().filter(|long| switches_of(command).any(|it| it == *long))?;
        Some(format!("--{long}={value}"))
    };
    for word in words.iter_mut().take_while(|word| **word != *"--") {
        if let Some(long) = word.to_str().and_then(expanded) {
            *word = long.into();
        }
    }
}

/// The names of the flags whose value is never the next argument.
fn switches_of(command: &Command) -> impl Iterator<Item = &str> {
    let is_switch = |flag: &&Arg| flag.is_require_equals_set() || !flag.get_action().takes_values();
    command.get_arguments().filter(is_switch).filter_map(Arg::get_long)
}

/// The subcommand with this name, or the only one that begins with it.
fn subcommand<'a>(command: &'a Command, word: &str) -> Option<&'a Command> {
    let mut begun = command.get_subcommands().filter(|it| it.get_name().starts_with(word));
    command.find_subcommand(word).or_else(|| begun.next().filter(|_| begun.next().is_none()))
}

/// The list of the client options.
pub(crate) fn options<P: Parser>() -> String {
    let mut command = P::command().help_template("{options}").disable_version_flag(true);
    command = command.mut_args(|option| option.help_heading(None));
    command.render_help().to_string()
}

/// A script that completes the commands of the program with this name.
pub(crate) fn completion<P: Parser>(shell: clap_complete::Shell, name: &str) -> Vec<u8> {
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut P::command(), name, &mut script);
    script
}

/// etcd's programs take `--prefix=true` and `--prefix=false`. If that is the error, rewrites the argument.
fn drop_switch_value(error: &clap::Error, words: &mut Vec<OsString>) -> Option<()> {
    let context = |kind| error.get(kind).filter(|_| error.kind() == ErrorKind::TooManyValues);
    let flag = context(ContextKind::InvalidArg)?.to_string();
    let value = context(ContextKind::InvalidValue)?.to_string();
    let at = words.iter().position(|word| *word == *format!("{flag}={value}"))?;
    let is_on = value::boolean(&value)?;
    let after = words.split_off(at);
    // The last value counts.
    words.retain(|word| *word != *flag);
    words.extend(is_on.then(|| flag.into()).into_iter().chain(after.into_iter().skip(1)));
    Some(())
}

fn with_help(derived: Command) -> Command {
    let command = derived.disable_help_subcommand(true);
    let name = command.get_name().to_owned();
    if name == PROGRAM {
        with_groups(hide_client_options(with_examples(command, &name, CLIENT_OPTIONS)))
    } else if name.starts_with(PROGRAM) {
        with_examples(command, &name, "")
    } else {
        command
    }
}

/// Leaves the client options out of the subcommands' help. Clap copies a global option only to subcommands that lack it.
fn hide_client_options(root: Command) -> Command {
    let global = root.get_arguments().filter(|option| option.is_global_set());
    let hidden: Vec<Arg> = global.map(|option| option.clone().hide(true)).collect();
    root.mut_subcommands(|command| command.args(&hidden))
}

/// Adds examples to a command and its subcommands. `path` is its full name, such as `trimaran lease grant`. `note`
/// precedes the examples of each subcommand.
fn with_examples(mut command: Command, path: &str, note: &str) -> Command {
    let mut text = format!("{}Examples:", if path == PROGRAM { "" } else { note });
    for (arguments, comment) in examples().filter(|(arguments, _)| is_example_of(path, arguments)) {
        let arguments = arguments.replace(" \\ ", " \\\n    ");
        let _ = write!(text, "\n  # {comment}\n  {PROGRAM} {arguments}\n");
    }
    let words = command.get_arguments().find(|argument| argument.get_id() == "words");
    if let Some(words) = words {
        // Clap would show these arguments as an optional list.
        let names = words.get_value_names().into_iter().flatten().filter(|name| *name != "WORDS");
        let names: String = names.map(|name| format!(" {name}")).collect();
        command = command.override_usage(format!("{path} [OPTIONS]{names}"));
    }
    // With a long description of its own, `--help` would differ from `-h` and give each option three lines.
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

/// The arguments and the comment of each example.
fn examples() -> impl Iterator<Item = (&'static str, &'static str)> {
    EXAMPLES.lines().filter_map(|line| line.split_once(" # "))
}

fn is_example_of(path: &str, arguments: &str) -> bool {
    let Some((_, name)) = path.split_once(' ') else { return FIRST_STEPS.contains(&arguments) };
    arguments.strip_prefix(name).is_some_and(|rest| rest.is_empty() || rest.starts_with(' '))
}

/// Lists the top-level commands under their headings, which clap cannot do.
fn with_groups(root: Command) -> Command {
    let mut text = String::from("{before-help}{usage-heading} {usage}\n");
    let style = root.get_styles().get_header();
    for (heading, names) in GROUPS {
        let _ = writeln!(text, "\n{style}{heading}:{style:#}");
        for command in names.iter().filter_map(|name| root.find_subcommand(name)) {
            let about = command.get_about().cloned().unwrap_or_default();
            let _ = writeln!(text, "  {:<16}{about}", command.get_name());
        }
    }
    let _ = write!(
        text,
        "\n{style}Client options:{style:#}\n{{options}}{{after-help}}\n\n\
         Run `{PROGRAM} COMMAND --help` for the options and examples of a command.\n\
         `{PROGRAM} ctl` can stand in for `etcdctl`."
    );
    root.help_template(text)
}
