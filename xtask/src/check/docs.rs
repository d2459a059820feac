//! Tests the documentation by running the commands in the README and the guides.
//!
//! Only code blocks tagged `console` are run. A line that starts with `$ ` is a command, and `> `
//! continues the command on the next line. All other lines are expected output, and must appear in
//! order. `…` or `...` matches any text, or any number of lines if it is on a line by itself. Every
//! command must exit with status 0. A block tagged `console n1 n2` runs on the machines n1 and n2.
//! In a block tagged `console varies`, numbers and hexadecimal IDs also match any text, so that a
//! page can show real durations and node names.
//!
//! All blocks on a page share one shell. `tests/machines.sh` gives the shell an isolated network
//! and kills any remaining processes afterwards. The shell starts in an empty home directory, with
//! `trimaran` on the PATH. If a command refers to a file in `docs/`, that directory is linked into
//! the home directory, as if it were a clone of the repository.

use std::ffi::OsString;
use std::fs::{self, File};
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Stdio};
use std::sync::Mutex;
use std::time::{Duration, Instant};
use std::{env, thread};
use xtask::{Result, shell};

/// The total time limit for the commands on one page.
const LIMIT: Duration = Duration::from_secs(5 * 60);

/// The number of pages to run concurrently per core. Pages spend most of their time waiting for
/// their cluster.
const PAGES_PER_CORE: usize = 2;

/// A separator that is printed before each command's output. It never occurs in real output.
const MARK: &str = "\u{1e}xtask";

/// `zkCli.sh` is too short-lived to benefit from the JVM's optimising compiler.
const JAVA_FLAGS: &str = "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC";

/// External tools that pages may use, but that are not installed on a minimal system.
const TOOLS: &[Tool] = &[
    Tool { name: "age-keygen", source: "the Debian package age" },
    Tool { name: "consul", source: "the conda-forge package consul=1.7.3" },
    Tool { name: "curl", source: "the Debian package curl" },
    Tool { name: "dig", source: "the Debian package bind9-dnsutils" },
    Tool { name: "etcd", source: "it with `source .ci/install`" },
    Tool { name: "etcdctl", source: "the Debian package etcd-client" },
    Tool { name: "jq", source: "the Debian package jq" },
    Tool { name: "openssl", source: "the Debian package openssl" },
    Tool { name: "rclone", source: "the Debian package rclone" },
    Tool {
        name: "zkCli.sh",
        source: "the Debian package zookeeper, and add /usr/share/zookeeper/bin to the PATH",
    },
];

struct Tool {
    name: &'static str,
    source: &'static str,
}

/// A command and its expected output.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Example {
    line: usize,
    /// The machine to run the command on, or `None` for the local machine.
    machine: Option<String>,
    command: String,
    output: Vec<String>,
}

struct Page {
    name: String,
    examples: Vec<Example>,
}

/// The output and exit status of a page's shell.
struct Transcript {
    printed: String,
    /// The exit status, or `None` if the shell timed out.
    status: Option<ExitStatus>,
}

/// State shared by all page runs.
struct Runner {
    /// The directory that holds each page's log. The home directories of failed pages are also kept
    /// here for debugging.
    folder: PathBuf,
    /// The PATH under which the commands run.
    path: OsString,
}

/// Tests the given files. Defaults to README.md, SECURITY.md, the examples and all pages in
/// `docs`.
pub(crate) fn run(files: &[&str]) -> Result {
    let pages = read_pages(files)?;
    require_tools(&pages, &env::var_os("PATH").unwrap_or_default())?;
    let runner = Runner::new(&program()?)?;
    runner.require_namespaces(&pages)?;
    let start = Instant::now();
    let failures = runner.run_all(&pages)?;
    let summary = format!("docs: {} pages in {:.1?}", pages.len(), start.elapsed());
    if failures.is_empty() {
        println!("{summary}");
        return Ok(());
    }
    let count = failures.len();
    let logs = runner.folder.display();
    Err(format!("\n{}\n\n{summary}, {count} failed; see {logs}", failures.join("\n\n")).into())
}

/// Returns the pages that contain commands, slowest first. Pages that run the simulator come first,
/// followed by those with the most commands.
fn read_pages(files: &[&str]) -> Result<Vec<Page>> {
    let mut names: Vec<String> = files.iter().map(ToString::to_string).collect();
    if names.is_empty() {
        names = super::book::files(shell::root(), "docs", "md")?;
        names.extend(["README.md".into(), "SECURITY.md".into()]);
        names.extend(["go", "java", "python", "rust"].map(|it| format!("examples/{it}/README.md")));
    }
    let mut pages = Vec::new();
    for name in names {
        let examples = extract(&shell::read(&name)?);
        if !examples.is_empty() {
            pages.push(Page { name, examples });
        }
    }
    if pages.is_empty() {
        return Err("no `console` blocks found in the given pages".into());
    }
    pages.sort_by_key(|page| std::cmp::Reverse((page.uses("sim"), page.examples.len())));
    Ok(pages)
}

/// Returns the binary specified by `TRIMARAN_PROGRAM`, or builds one if the variable is unset.
fn program() -> Result<PathBuf> {
    if let Some(program) = env::var_os("TRIMARAN_PROGRAM") {
        let found = fs::canonicalize(&program);
        return Ok(found.map_err(|error| format!("{}: {error}", program.display()))?);
    }
    shell::run(&[], "cargo build")?;
    Ok(shell::target()?.join("debug/trimaran"))
}

fn require_tools(pages: &[Page], path: &OsString) -> Result {
    let mut missing = Vec::new();
    for Tool { name, source } in TOOLS {
        let is_installed = env::split_paths(path).any(|folder| folder.join(name).is_file());
        if let Some(page) = pages.iter().find(|page| !is_installed && page.uses(name)) {
            missing.push(format!("{} needs `{name}` on the PATH: install {source}", page.name));
        }
    }
    if missing.is_empty() { Ok(()) } else { Err(missing.join("\n").into()) }
}

impl Runner {
    fn new(program: &Path) -> Result<Self> {
        let folder = shell::target()?.join("xtask-docs");
        let bin = folder.join("bin");
        recreate(&bin)?;
        symlink(program, bin.join("trimaran"))?;
        let mut path = bin.into_os_string();
        path.push(":");
        path.push(env::var_os("PATH").unwrap_or_default());
        Ok(Self { folder, path })
    }

    /// Checks up front that this machine can create the required namespaces, to avoid reporting the
    /// same error for every page.
    fn require_namespaces(&self, pages: &[Page]) -> Result {
        shell::execute(self.world(pages.iter().any(Page::needs_machines)).arg("true"))
    }

    /// Returns a wrapper command that runs its arguments in new namespaces, with a clean
    /// environment.
    fn world(&self, with_machines: bool) -> Command {
        let mut world = Command::new(shell::root().join("tests/machines.sh"));
        world.env_clear().env("PATH", &self.path).env("LANG", "C.UTF-8").stdin(Stdio::null());
        if !with_machines {
            world.env("MACHINE_COUNT", "0");
        }
        world
    }

    /// Runs the pages concurrently and returns the failure messages.
    fn run_all(&self, pages: &[Page]) -> Result<Vec<String>> {
        let queue = Mutex::new(pages.iter());
        let next = || queue.lock().ok()?.next();
        let work = || -> Vec<String> {
            std::iter::from_fn(next).filter_map(|page| self.run_and_report(page).err()).collect()
        };
        let count = PAGES_PER_CORE * thread::available_parallelism()?.get();
        thread::scope(|scope| {
            let workers: Vec<_> = (0..count).map(|_| scope.spawn(work)).collect();
            let mut failures = Vec::new();
            for worker in workers {
                failures.extend(worker.join().map_err(|_| "a worker thread panicked")?);
            }
            Ok(failures)
        })
    }

    fn run_and_report(&self, page: &Page) -> Result<(), String> {
        let start = Instant::now();
        let outcome = self.run_page(page).map_err(|error| format!("{}:{error}", page.name));
        let verdict = if outcome.is_ok() { "ok" } else { "FAILED" };
        let seconds = start.elapsed().as_secs_f64();
        let count = page.examples.len();
        println!("docs: {verdict:6} {seconds:5.1} s {count:3} commands  {}", page.name);
        outcome
    }

    fn run_page(&self, page: &Page) -> Result {
        let home = self.folder.join(page.name.replace('/', "-")).with_extension("");
        recreate(&home)?;
        if page.examples.iter().any(|example| example.command.contains("docs/")) {
            symlink(shell::root().join("docs"), home.join("docs"))?;
        }
        let mut world = self.world(page.needs_machines());
        world.current_dir(&home).env("HOME", &home).env("CLIENT_JVMFLAGS", JAVA_FLAGS);
        let transcript = record(world, &page.examples, &home.with_extension("log"), LIMIT)?;
        check_transcript(&page.examples, &transcript)?;
        Ok(fs::remove_dir_all(&home)?)
    }
}

fn recreate(folder: &Path) -> Result {
    if folder.exists() {
        fs::remove_dir_all(folder)?;
    }
    Ok(fs::create_dir_all(folder)?)
}

impl Page {
    fn needs_machines(&self) -> bool {
        self.examples.iter().any(|example| example.machine.is_some())
    }

    fn uses(&self, tool: &str) -> bool {
        let commands = self.examples.iter().map(|example| &example.command);
        commands.flat_map(|it| it.split([' ', '\n', '(', ')', ';'])).any(|word| word == tool)
    }
}

/// Extracts the commands from a page, in order.
fn extract(text: &str) -> Vec<Example> {
    let mut examples: Vec<Example> = Vec::new();
    // The tags of the current code block and the examples collected from it so far.
    let mut inside: Option<(Vec<&str>, Vec<Example>)> = None;
    for (number, line) in text.lines().enumerate() {
        let fence = line.trim_start().strip_prefix("```");
        match (&mut inside, fence) {
            (None, Some(tag)) => inside = Some((tag.split_whitespace().collect(), Vec::new())),
            (None, None) => {}
            (Some((_, block)), None) => add(block, number + 1, line),
            (Some((tag, block)), Some(_)) => {
                if tag.pop_if(|last| *last == "varies").is_some() {
                    for line in block.iter_mut().flat_map(|example| &mut example.output) {
                        *line = without_numbers(line);
                    }
                }
                match tag.as_slice() {
                    ["console"] => examples.append(block),
                    ["console", machines @ ..] => {
                        let at = |machine: &&str| {
                            let machine = Some((*machine).to_string());
                            let typed =
                                |one: &Example| Example { machine: machine.clone(), ..one.clone() };
                            block.iter().map(typed).collect::<Vec<_>>()
                        };
                        examples.extend(machines.iter().flat_map(at));
                    }
                    _ => {}
                }
                inside = None;
            }
        }
    }
    examples
}

/// Replaces every number and hexadecimal ID in a line with a wildcard, and also the padding between
/// columns, which depends on their width.
fn without_numbers(line: &str) -> String {
    /// A shorter run of hexadecimal digits could be part of a word.
    const ID_LENGTH_MIN: usize = 8;
    let mut pattern = String::new();
    let mut rest = line;
    while let Some(first) = rest.chars().next() {
        let is_id = |c: char| c.is_ascii_hexdigit();
        let is_number = |c: char| c.is_ascii_digit() || matches!(c, '.' | ',');
        let after_id = rest.trim_start_matches(is_id);
        if rest.len() - after_id.len() >= ID_LENGTH_MIN {
            pattern.push('…');
            rest = after_id;
        } else if first.is_ascii_digit() {
            pattern.push('…');
            rest = rest.trim_start_matches(is_number);
        } else if rest.starts_with("  ") {
            pattern.push('…');
            rest = rest.trim_start_matches(' ');
        } else {
            pattern.push(first);
            rest = rest.strip_prefix(first).unwrap_or_default();
        }
    }
    pattern
}

fn add(examples: &mut Vec<Example>, line: usize, text: &str) {
    if let Some(command) = text.strip_prefix("$ ") {
        let command = command.to_string();
        examples.push(Example { line, machine: None, command, output: Vec::new() });
    } else if let Some(last) = examples.last_mut() {
        let more = text.strip_prefix("> ").or((text == ">").then_some(""));
        match more.filter(|_| last.output.is_empty()) {
            Some(more) => last.command = format!("{}\n{more}", last.command),
            None => last.output.push(text.trim_end().to_string()),
        }
    }
}

/// Runs the commands in a single shell and records the output. The shell's command line is appended
/// to `wrapper`.
fn record(
    mut wrapper: Command,
    examples: &[Example],
    log: &Path,
    limit: Duration,
) -> Result<Transcript> {
    let file = File::create(log)?;
    // `--foreground` allows Ctrl-C to reach the shell.
    wrapper.args(["timeout", "--foreground", "--signal=KILL", &limit.as_secs_f64().to_string()]);
    wrapper.args(["bash", "-c", &script(examples)]).stdout(file.try_clone()?).stderr(file);
    let start = Instant::now();
    let status = wrapper.status()?;
    Ok(Transcript {
        printed: String::from_utf8_lossy(&fs::read(log)?).into_owned(),
        status: (start.elapsed() < limit).then_some(status),
    })
}

/// Returns an error for the first command that failed or printed unexpected output. The error
/// starts with the command's line number.
fn check_transcript(examples: &[Example], transcript: &Transcript) -> Result<(), String> {
    let parts: Vec<&str> = transcript.printed.split(MARK).skip(1).collect();
    for (index, example) in examples.iter().enumerate() {
        let printed = parts.get(index).copied().unwrap_or(&transcript.printed);
        let is_last = index + 1 == parts.len();
        let outcome = match transcript.status {
            _ if index >= parts.len() => Err("command was not run".into()),
            None if is_last => Err("command timed out".into()),
            Some(status) if is_last && !status.success() => {
                Err(format!("command failed with {status}"))
            }
            _ => compare(&example.output, printed),
        };
        let Example { line, command, .. } = example;
        let printed = printed.trim();
        outcome.map_err(|error| format!("{line}: `{command}`: {error}\noutput:\n{printed}"))?;
    }
    Ok(())
}

fn script(examples: &[Example]) -> String {
    let one = |example: &Example| {
        let command = match &example.machine {
            None => example.command.clone(),
            Some(machine) => {
                format!("terminal {machine} '{}'", example.command.replace('\'', r"'\''"))
            }
        };
        // The final `(exit $?)` is needed because `set -e` ignores a failure of `a` in `a && b`.
        format!("printf '{MARK}\\n'\n{command}\n(exit $?)\n")
    };
    format!("set -e\n{}", examples.iter().map(one).collect::<String>())
}

/// Checks that every expected line appears in the output, in order.
fn compare(expected: &[String], printed: &str) -> Result<(), String> {
    let mut lines = printed.lines();
    for wanted in expected.iter().map(|line| line.trim()).filter(|line| !line.is_empty()) {
        let pieces = pieces(wanted);
        if !pieces.is_empty() && !lines.any(|line| fits(line, &pieces)) {
            return Err(format!("expected output `{wanted}` is missing or out of order"));
        }
    }
    Ok(())
}

fn pieces(wanted: &str) -> Vec<String> {
    let text = wanted.replace("...", "…");
    text.split('…').map(str::trim).filter(|piece| !piece.is_empty()).map(String::from).collect()
}

/// Returns true if the line contains all pieces in order.
fn fits(line: &str, pieces: &[String]) -> bool {
    let mut rest = Some(line);
    for piece in pieces {
        rest = rest.and_then(|text| text.split_once(piece.as_str())).map(|(_, after)| after);
    }
    rest.is_some()
}

#[cfg(test)]
mod tests {
    use super::{
        Example, LIMIT, Page, check_transcript, compare, extract, record, require_tools, script,
    };
    use std::process::Command;
    use std::time::Duration;

    const PAGE: &str = "Try it:\n\n```console\n$ echo one; echo two\none\ntwo\n$ echo \\\n> three\n\
        thr…\n```\n\n```text\n$ false\n```\n\n```\n$ false\n```\n";

    #[test]
    fn only_console_blocks_are_extracted() {
        let example = |line, command: &str, output: &[&str]| Example {
            line,
            machine: None,
            command: command.to_string(),
            output: output.iter().map(ToString::to_string).collect(),
        };
        let expected = [
            example(4, "echo one; echo two", &["one", "two"]),
            example(7, "echo \\\nthree", &["thr…"]),
        ];
        assert_eq!(extract(PAGE), expected);
    }

    #[test]
    fn a_block_runs_on_the_machines_in_its_tag() {
        let page = "```console n1 n2\n$ echo 'a'\na\n$ b\n```\n```console\n$ c\n```\n";
        let examples = extract(page);
        let typed: Vec<_> =
            examples.iter().map(|it| (it.machine.as_deref(), it.command.as_str())).collect();
        let first = Some("n1");
        let second = Some("n2");
        let expected =
            [(first, "echo 'a'"), (first, "b"), (second, "echo 'a'"), (second, "b"), (None, "c")];
        assert_eq!(typed, expected);
        assert!(script(&examples).contains(r"terminal n1 'echo '\''a'\'''"));
    }

    #[test]
    fn output_is_compared_loosely_but_in_order() {
        let ok = |expected: &[&str], printed: &str| {
            let expected: Vec<String> = expected.iter().map(ToString::to_string).collect();
            compare(&expected, printed).is_ok()
        };
        assert!(ok(&["a", "c"], "a\nb\nc\n"));
        assert!(ok(&["ready in … ms", "…", "end"], "x\nready in 12 ms\ny\nend"));
        assert!(ok(&["revision: ..."], "revision: 7"));
        assert!(!ok(&["c", "a"], "a\nb\nc\n"));
        assert!(!ok(&["ready in … ms"], "ready in 12 s"));
    }

    #[test]
    fn only_numbers_may_differ_in_a_block_that_varies() {
        let check = |tag: &str, printed: &str| {
            let page =
                format!("```{tag}\n$ run\nn1 (8e9e05c52164694d)   led after 1,093.5 ms\n```\n");
            compare(&extract(&page)[0].output, printed).is_ok()
        };
        assert!(check("console varies", "n3 (ab12cd34ef) led after 7 ms"));
        assert!(check("console n1 varies", "n3 (ab12cd34ef) led after 7 ms"));
        assert!(!check("console varies", "n3 (ab12cd34ef) stopped after 7 ms"));
        assert!(!check("console", "n3 (ab12cd34ef) led after 7 ms"));
    }

    /// Runs a page without namespaces.
    fn run_page(name: &str, page: &str, limit: Duration) -> Result<(), String> {
        let log = std::env::temp_dir().join(format!("xtask-{name}-{}", std::process::id()));
        let examples = extract(page);
        let transcript = record(Command::new("env"), &examples, &log, limit).unwrap();
        std::fs::remove_file(&log).unwrap();
        check_transcript(&examples, &transcript)
    }

    #[test]
    fn a_correct_page_passes() {
        assert_eq!(run_page("true", PAGE, LIMIT), Ok(()));
        assert_eq!(run_page("shell", "```console\n$ A=7\n$ echo $A\n7\n```\n", LIMIT), Ok(()));
    }

    #[test]
    fn a_failure_is_reported_with_its_line_number() {
        for (commands, expected) in [
            ("$ echo yes\nno", "2: `echo yes`: expected output `no` is missing"),
            ("$ true\n$ false\n$ true", "3: `false`: command failed with"),
            ("$ false && true\n$ true", "2: `false && true`: command failed with"),
            ("$ exit 0\n$ true", "3: `true`: command was not run"),
        ] {
            let page = format!("```console\n{commands}\n```\n");
            let error = run_page("wrong", &page, LIMIT).unwrap_err();
            assert!(error.starts_with(expected), "{error}");
        }
    }

    #[test]
    fn a_hanging_script_times_out() {
        let page = "```console\n$ exec sleep 1000\n```\n";
        let error = run_page("endless", page, Duration::from_millis(50)).unwrap_err();
        // On a busy machine, the shell may be killed before it runs its first command.
        assert!(error.contains("timed out") || error.contains("was not run"), "{error}");
    }

    #[test]
    fn a_missing_tool_is_an_error_only_for_a_page_that_uses_it() {
        let check = |command: &str| {
            let examples = extract(&format!("```console\n$ {command}\n```\n"));
            let page = Page { name: "a.md".into(), examples };
            require_tools(&[page], &"/nonexistent".into()).map_err(|error| error.to_string())
        };
        assert_eq!(check("echo digest"), Ok(()));
        assert!(check("a=$(dig x)").unwrap_err().starts_with("a.md needs `dig`"));
    }
}
