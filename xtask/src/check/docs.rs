//! Tests the documentation by running the commands in README and the guides.
//!
//! Only blocks tagged `console` are run. A line that begins with `$ ` is a command, and `> ` continues it. Other lines
//! are the expected output, in order. `…` or `...` matches any text, and on a line of its own any lines. All blocks of
//! a file share one shell at the root of the repository. `console n1 n2` runs a block on the machines n1 and n2, which
//! `tests/machines.sh` simulates.

use std::fs::{self, File};
use std::path::Path;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};
use xtask::{Result, shell};

/// The time limit for all commands of one file, including builds.
const LIMIT: Duration = Duration::from_secs(15 * 60);

/// A separator printed before the output of each command. No program prints it.
const MARK: &str = "\u{1e}xtask";

/// Replaces the `dist` profile by `dev`, so that the pages need only one build.
const BUILD: &str = r#"cargo() { command cargo "${@/#--profile=dist/--profile=dev}"; }"#;

/// A command and what it must print.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Example {
    line: usize,
    /// The machine that runs it; `None` is the local one.
    machine: Option<String>,
    command: String,
    output: Vec<String>,
}

/// Runs the named files, or README.md and everything in `docs`.
pub(crate) fn run(files: &[&str]) -> Result {
    let all =
        shell::output("git ls-files --cached --others --exclude-standard README.md docs/*.md")?;
    let logs = shell::target()?.join("xtask-docs");
    fs::create_dir_all(&logs)?;
    for page in if files.is_empty() { all.lines().collect() } else { files.to_vec() } {
        let (examples, start) = (extract(&shell::read(page)?), Instant::now());
        if !examples.is_empty() {
            run_examples(shell::root(), page, &examples, &logs)?;
            println!("docs: {page}: {} commands ok ({:.1?})", examples.len(), start.elapsed());
        }
    }
    Ok(())
}

/// The commands of a page, in order.
fn extract(text: &str) -> Vec<Example> {
    let mut examples: Vec<Example> = Vec::new();
    // The tags and the examples of the open block.
    let mut inside: Option<(Vec<&str>, Vec<Example>)> = None;
    for (number, line) in text.lines().enumerate() {
        let fence = line.trim_start().strip_prefix("```");
        match (&mut inside, fence) {
            (None, Some(tag)) => inside = Some((tag.split_whitespace().collect(), Vec::new())),
            (None, None) => {}
            (Some((_, block)), None) => add(block, number + 1, line),
            (Some((tag, block)), Some(_)) => {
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

/// Runs a page's commands and compares what they print.
fn run_examples(root: &Path, name: &str, examples: &[Example], logs: &Path) -> Result {
    let log = logs.join(format!("{}.log", name.replace('/', "-")));
    let mut bash = Command::new("bash");
    if examples.iter().any(|one| one.machine.is_some()) {
        bash.args(["tests/machines.sh", "bash"]);
        // The guides expect the program on the PATH of each machine.
        let built = logs.with_file_name("debug").display().to_string();
        bash.env("PATH", format!("{built}:{}", std::env::var("PATH").unwrap_or_default()));
    }
    bash.args(["-c", &script(examples)]);
    let ended = run_with_timeout(root, bash, &log, LIMIT)?;
    let printed = fs::read_to_string(&log)?;
    let parts: Vec<&str> = printed.split(MARK).skip(1).collect();
    // A command that timed out is reported as such, not for the output that it lacks.
    let finished = parts.len().saturating_sub(usize::from(ended.is_none()));
    for (one, part) in examples.iter().zip(&parts).take(finished) {
        compare(&one.output, part).map_err(|error| failure_message(name, one, &error, part))?;
    }
    let Some(last) = parts.len().checked_sub(1).and_then(|at| examples.get(at)) else {
        return Err(format!("{name}: no command was run:\n{}", printed.trim()).into());
    };
    let part = parts.last().copied().unwrap_or_default();
    let error = match ended {
        Some(status) if status.success() => return Ok(()),
        Some(status) => format!("it ended with {status}"),
        None => format!("it timed out after {LIMIT:?}"),
    };
    Err(failure_message(name, last, &error, part).into())
}

fn failure_message(name: &str, example: &Example, error: &str, printed: &str) -> String {
    let Example { line, command, .. } = example;
    format!("{name}:{line}: `{command}`: {error}\nit printed:\n{}", printed.trim())
}

fn script(examples: &[Example]) -> String {
    let one = |example: &Example| {
        let command = match &example.machine {
            None => example.command.clone(),
            Some(machine) => {
                format!("terminal {machine} '{}'", example.command.replace('\'', r"'\''"))
            }
        };
        format!("printf '{MARK}\\n'\n{command}\n")
    };
    format!("set -e\n{BUILD}\n{}", examples.iter().map(one).collect::<String>())
}

/// Runs a command in its own process group, then kills the group. Returns `None` on timeout.
fn run_with_timeout(
    root: &Path,
    mut bash: Command,
    log: &Path,
    limit: Duration,
) -> Result<Option<ExitStatus>> {
    use std::os::unix::process::CommandExt;
    let file = File::create(log)?;
    let errors = file.try_clone()?;
    let mut child = bash
        .current_dir(root)
        .stdin(Stdio::null())
        .stdout(file)
        .stderr(errors)
        .process_group(0)
        .spawn()?;
    let ended = wait(&mut child, limit);
    kill_group(child.id());
    Ok(ended?)
}

fn wait(child: &mut Child, limit: Duration) -> std::io::Result<Option<ExitStatus>> {
    let begun = Instant::now();
    while begun.elapsed() < limit {
        if let Some(status) = child.try_wait()? {
            return Ok(Some(status));
        }
        std::thread::sleep(Duration::from_millis(20));
    }
    Ok(None)
}

/// Kills the processes that the script left running. Usually there are none, so errors are ignored.
fn kill_group(leader: u32) {
    let kill = format!("kill -KILL -- -{leader}");
    let _ = Command::new("bash").args(["-c", &kill]).stderr(Stdio::null()).status();
}

/// Every expected line must be found in the output, in order.
fn compare(expected: &[String], printed: &str) -> Result<(), String> {
    let mut lines = printed.lines();
    for wanted in expected.iter().map(|line| line.trim()).filter(|line| !line.is_empty()) {
        let pieces = pieces(wanted);
        if !pieces.is_empty() && !lines.any(|line| fits(line, &pieces)) {
            return Err(format!("`{wanted}` is not printed, or not after the lines before it"));
        }
    }
    Ok(())
}

fn pieces(wanted: &str) -> Vec<String> {
    let text = wanted.replace("...", "…");
    text.split('…').map(str::trim).filter(|piece| !piece.is_empty()).map(String::from).collect()
}

/// Whether the line contains the pieces in this order.
fn fits(line: &str, pieces: &[String]) -> bool {
    let mut rest = Some(line);
    for piece in pieces {
        rest = rest.and_then(|text| text.split_once(piece.as_str())).map(|(_, after)| after);
    }
    rest.is_some()
}

#[cfg(test)]
mod tests {
    use super::{Example, compare, extract, run_examples, run_with_timeout, script};
    use std::path::Path;
    use std::process::Command;
    use std::time::Duration;

    const PAGE: &str = "Try it:\n\n```console\n$ echo one; echo two\none\ntwo\n$ echo \\\n> three\n\
        thr…\n```\n\n```text\n$ false\n```\n\n```\n$ false\n```\n";

    #[test]
    fn only_console_blocks_are_taken() {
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
        let (first, second) = (Some("n1"), Some("n2"));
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

    fn folder(name: &str) -> std::path::PathBuf {
        let folder = std::env::temp_dir().join(format!("xtask-{name}-{}", std::process::id()));
        std::fs::create_dir_all(&folder).unwrap();
        folder
    }

    fn run_page(name: &str, page: &str) -> Result<(), String> {
        let folder = folder(name);
        let outcome = run_examples(Path::new("/"), "docs/page.md", &extract(page), &folder);
        std::fs::remove_dir_all(&folder).unwrap();
        outcome.map_err(|error| error.to_string())
    }

    #[test]
    fn a_correct_page_passes() {
        assert_eq!(run_page("true", PAGE), Ok(()));
        assert_eq!(run_page("shell", "```console\n$ A=7\n$ echo $A\n7\n```\n"), Ok(()));
    }

    #[test]
    fn a_wrong_page_is_reported_with_the_line() {
        let error = run_page("lie", "```console\n$ echo yes\nno\n```\n").unwrap_err();
        assert!(error.starts_with("docs/page.md:2: `echo yes`: `no` is not printed"), "{error}");
        let error = run_page("fail", "```console\n$ true\n$ false\n$ true\n```\n").unwrap_err();
        assert!(error.starts_with("docs/page.md:3: `false`: it ended with"), "{error}");
    }

    fn bash(script: &str) -> Command {
        let mut bash = Command::new("bash");
        bash.args(["-c", script]);
        bash
    }

    #[test]
    fn an_endless_script_is_stopped() {
        let folder = folder("endless");
        let limit = Duration::from_millis(50);
        let ended =
            run_with_timeout(Path::new("/"), bash("sleep 1000"), &folder.join("log"), limit)
                .unwrap();
        assert!(ended.is_none());
        std::fs::remove_dir_all(&folder).unwrap();
    }

    #[test]
    fn background_processes_are_killed() {
        let folder = folder("kill");
        let log = folder.join("log");
        let script = "sleep 1000 & echo $!";
        let ended = run_with_timeout(Path::new("/"), bash(script), &log, super::LIMIT).unwrap();
        assert!(ended.unwrap().success());
        let child: u32 = std::fs::read_to_string(&log).unwrap().trim().parse().unwrap();
        let gone = |pid: u32| {
            let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
            stat.is_empty() || stat.contains(") Z ")
        };
        while !gone(child) {
            std::thread::sleep(Duration::from_millis(10));
        }
        std::fs::remove_dir_all(&folder).unwrap();
    }
}
