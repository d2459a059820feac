//! Checks that the command reference matches the help text, and that every example parses.

use super::{EXAMPLES, GROUPS, HelpLength, SHORT_SERVER_HELP, examples, parse, with_help};
use crate::args::Root;
use crate::dev::args::DevArgs;
use crate::offline::certs::args::CertsArgs;
use crate::sim::args::SimArgs;
use clap::{Command, Parser};
use flags::ProxyArgs;
use flags::ServerArgs;
use flags::agent::AgentArgs;
use std::collections::BTreeMap;
use std::path::Path;

const REFERENCE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/commands");
const INTRODUCTION: &str = "# Commands

Each command has a page with its help text, which `--help` also prints. Commands that connect to a
cluster accept the client options listed below.

You can also set the client options with environment variables. For example, `--endpoints` is read
from `TRIMARAN_ENDPOINTS` or `ETCDCTL_ENDPOINTS`. The DNS discovery options and
`--max-request-bytes` only support the `ETCDCTL_` prefix, and `--certs-dir` only supports
`TRIMARAN_CERTS_DIR`.

<!-- These pages are generated. After changing a help text, run `cargo xtask fix`. -->

| | commands |
|---|---|
";

/// Returns the parser for a top-level command.
fn parser(name: &str) -> Command {
    fn built<P: Parser>() -> Command {
        let mut command = with_help(P::command(), HelpLength::Full).term_width(100);
        command.build();
        command
    }
    match name {
        "server" => built::<ServerArgs>(),
        "agent" => built::<AgentArgs>(),
        "proxy" => built::<ProxyArgs>(),
        "dev" => built::<DevArgs>(),
        "sim" => built::<SimArgs>(),
        "certs" => built::<CertsArgs>(),
        _ => built::<Root>(),
    }
}

/// Returns the full name and `--help` output of every command.
fn help_texts() -> Vec<(String, String)> {
    fn add(texts: &mut Vec<(String, String)>, parser: &Command, path: &str) {
        let words: Vec<&str> = path.split(' ').collect();
        let below = words.iter().copied().skip(parser.get_name().split(' ').count());
        let line = [parser.get_name()].into_iter().chain(below.clone()).chain(["--help"]);
        let help = parser.clone().try_get_matches_from(line).unwrap_err().to_string();
        texts.push((path.to_owned(), help));
        let command = below.fold(parser, |command, name| command.find_subcommand(name).unwrap());
        for inner in command.get_subcommands().filter(|it| words.len() > 1 && !it.is_hide_set()) {
            add(texts, parser, &format!("{path} {}", inner.get_name()));
        }
    }
    let mut texts = Vec::new();
    add(&mut texts, &parser(""), "trimaran");
    for name in GROUPS.iter().flat_map(|(_, names)| *names) {
        add(&mut texts, &parser(name), &format!("trimaran {name}"));
    }
    texts
}

/// Removes the lines that nearly every help text repeats. The introduction covers them.
fn without_boilerplate(help: &str) -> String {
    let mut paragraphs = Vec::new();
    for paragraph in help.trim_end().split("\n\n") {
        let mut lines: Vec<&str> = paragraph.lines().map(str::trim_end).collect();
        if let Some(at) = lines.iter().position(|line| line.starts_with("  -h, --help")) {
            lines.remove(at);
            if lines.get(at).is_some_and(|line| line.trim_start().starts_with("Print help")) {
                lines.remove(at);
            }
        }
        let is_footer = paragraph.starts_with("`trimaran --help` lists the client options");
        if !is_footer && !lines.is_empty() && lines != ["Options:"] {
            paragraphs.push(lines.join("\n"));
        }
    }
    paragraphs.join("\n\n")
}

/// Generates the reference pages, keyed by file name: an overview and one page per top-level
/// command.
fn pages() -> BTreeMap<String, String> {
    let mut overview = INTRODUCTION.to_owned();
    for (heading, names) in GROUPS {
        let links: Vec<_> = names.iter().map(|name| format!("[{name}]({name}.md)")).collect();
        overview += &format!("| {heading} | {} |\n", links.join(", "));
    }
    let mut pages = BTreeMap::from([("README.md".to_owned(), overview)]);
    for (path, help) in help_texts() {
        let help = without_boilerplate(&help);
        let name = path.split(' ').nth(1).unwrap_or("README");
        let page = pages.entry(format!("{name}.md")).or_default();
        let level = if page.is_empty() { "#" } else { "\n##" };
        *page += &format!("{level} {path}\n\n```text\n{help}\n```\n");
    }
    pages
}

#[test]
fn cli_reference_matches_the_help_texts() {
    let folder = Path::new(REFERENCE);
    let pages = pages();
    for (name, page) in &pages {
        if std::env::var_os("UPDATE_REFERENCE").is_some() {
            std::fs::write(folder.join(name), page).unwrap();
        }
        let stored = std::fs::read_to_string(folder.join(name)).unwrap_or_default();
        let first = page.lines().zip(stored.lines()).find(|(new, old)| new != old);
        assert!(*page == stored, "{name}: run `cargo xtask fix`; first difference: {first:?}");
    }
    assert_eq!(
        folder.read_dir().unwrap().count(),
        pages.len(),
        "the reference contains a page for an unknown command"
    );
}

#[test]
fn only_the_main_help_lists_the_client_options() {
    for (path, help) in help_texts() {
        assert_eq!(help.contains("Client options:"), path == "trimaran", "{path}");
    }
    let root =
        parse::<Root>(&["ctl", "lease", "grant", "5", "--endpoints=a", "-w", "json"]).unwrap();
    assert_eq!(root.client.endpoints, ["a"]);
    assert_eq!(root.client.write_out.as_deref(), Some("json"));
}

#[test]
fn every_command_is_in_one_group_and_has_an_example() {
    let root = parser("");
    let mut defined: Vec<&str> =
        root.get_subcommands().filter(|it| !it.is_hide_set()).map(Command::get_name).collect();
    let mut grouped: Vec<&str> = GROUPS.iter().flat_map(|(_, names)| *names).copied().collect();
    defined.sort_unstable();
    grouped.sort_unstable();
    assert_eq!(defined, grouped);
    for (path, help) in help_texts() {
        // Most `ctl` commands have their examples under the equivalent top-level command.
        assert!(
            help.contains("Examples:\n  # ") || path.starts_with("trimaran ctl "),
            "{path} has no example"
        );
    }
}

#[test]
fn the_short_help_fits_on_a_screen() {
    let root = parse::<Root>(&["-h"]).unwrap_err().words();
    assert!(root.lines().count() <= 50 && !root.contains("--cacert"), "{root}");
    assert!(GROUPS.iter().map(|(_, names)| names.len()).sum::<usize>() <= 25);
    assert_eq!(parse::<ServerArgs>(&["-h"]).unwrap_err().words(), SHORT_SERVER_HELP.trim_end());
    assert!(SHORT_SERVER_HELP.lines().count() <= 40);
    let all = parse::<ServerArgs>(&["--help"]).unwrap_err().words();
    let (options, _examples) = SHORT_SERVER_HELP.split_once("Examples:").unwrap();
    for flag in options.split_whitespace().filter(|it| it.starts_with("--")) {
        assert!(all.contains(&format!(" {flag}")), "{flag} is not a server flag");
    }
}

#[test]
fn every_help_example_parses() {
    assert_eq!(examples().count(), EXAMPLES.lines().count(), "every example needs a description");
    for (arguments, _) in examples() {
        let line = arguments.split(" < ").next().unwrap().replace(" \\ ", " ");
        let words = shlex::split(&line).unwrap();
        let parser = parser(&words[0]);
        let outcome = match parser.get_name() {
            "trimaran" => parse::<Root>(&words).map(drop),
            _ => parser.try_get_matches_from(&words).map(drop).map_err(Into::into),
        };
        assert_eq!(outcome.map_err(|failure| failure.words()), Ok(()), "{arguments}");
    }
}
