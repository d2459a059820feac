//! Runs the dev cluster's interactive prompt, which accepts client commands and fault injection
//! commands.

use super::args::DevCommand;
use super::cluster::state::ClusterDir;
use super::{actions, stop};
use crate::args::{CtlCommand, KeyCommand, Root, RootCommand};
use crate::command::context::ClientContext;
use crate::command::{self, Stdin};
use crate::failure::Failure;
use crate::help;
use crate::output::{note, write};
use flags::env;
use futures_util::FutureExt;
use ingress::task;
use rustix::termios::{OptionalActions, tcgetattr, tcsetattr};
use rustyline::error::ReadlineError;
use std::io::{BufRead, IsTerminal};
use std::sync::atomic::{AtomicBool, Ordering};
use tokio::runtime::Runtime;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::Notify;

const HELP: &str = "\
Members (MEMBER is a name such as n1, or `leader`):
  list             List the members
  kill MEMBER      Kill a member (SIGKILL) and measure how long writes are unavailable
  start MEMBER     Start a member that is down
  restart MEMBER   Stop a member gracefully and start it again
  pause MEMBER     Pause a member (SIGSTOP) and measure how long writes are unavailable
  resume MEMBER    Resume a paused member (SIGCONT)
  logs [MEMBER]    Show the most recent log lines
  join             Add a member
  leave MEMBER     Remove a member and delete its data
  demo             Create a keyspace with 12 shards and fill it with sample data
  stop             Stop all members and exit (same as Ctrl-D or Ctrl-C); data is kept

Network:
  slow MEMBER 50ms       Delay all traffic to a member; 0ms removes the delay
  partition n1 / n2 n3   Partition the network; clients can still reach every member
  heal                   Heal the partition and remove all delays

Client commands (see COMMAND --help; use `on MEMBER COMMAND` to target a single member):
  put, get, del, watch, service, status, doctor, events, member, keyspace, shard,
  upgrade, recover, bench, ctl
";

/// The client commands available at the prompt. Commands that need stdin report their own error.
const CLIENT_COMMANDS: &str = "put get del watch service status doctor events member keyspace shard upgrade recover bench ctl";

const ON_USAGE: &str =
    "expected a member name and a client command, for example: on n1 get greeting";

/// Whether a client command is running. If so, Ctrl-C interrupts the command instead of stopping
/// the cluster.
static WATCHING: AtomicBool = AtomicBool::new(false);
/// Forwards Ctrl-C to the running client command. The command cannot have its own signal listener:
/// it might finish before the main listener saw the signal, and the main listener would then stop
/// the cluster.
static INTERRUPT: Notify = Notify::const_new();

/// Installs signal handlers that stop all nodes and exit on Ctrl-C, SIGTERM or SIGHUP.
pub(super) fn stop_on_signals(home: ClusterDir, runtime: &Runtime) -> Result<(), Failure> {
    let _inside = runtime.enter();
    // Save the terminal settings before the prompt changes them.
    let terminal = tcgetattr(std::io::stdin()).ok();
    for kind in [SignalKind::interrupt(), SignalKind::terminate(), SignalKind::hangup()] {
        let mut signals =
            signal(kind).map_err(|error| Failure::io("install signal handlers", &error))?;
        let home = home.clone();
        let terminal = terminal.clone();
        task::spawn(async move {
            while signals.recv().await.is_some() {
                if kind == SignalKind::interrupt() && WATCHING.load(Ordering::Relaxed) {
                    INTERRUPT.notify_waiters();
                    continue;
                }
                if let Some(terminal) = &terminal {
                    let _ = tcsetattr(std::io::stdin(), OptionalActions::Now, terminal);
                }
                let stopped = tokio::task::spawn_blocking(move || stop::nodes(&home)).await;
                std::process::exit(i32::from(!matches!(stopped, Ok(Ok(_)))));
            }
        });
    }
    Ok(())
}

/// Executes commands until end of input or `stop`.
pub(super) fn run(home: &ClusterDir, runtime: &Runtime) -> Result<(), Failure> {
    match std::io::stdin().is_terminal() {
        true => from_terminal(home, runtime),
        false => from_pipe(home, runtime),
    }
}

fn from_terminal(home: &ClusterDir, runtime: &Runtime) -> Result<(), Failure> {
    let fault = |error| Failure::error(format!("cannot use the terminal: {error}"));
    let mut editor = rustyline::DefaultEditor::new().map_err(fault)?;
    loop {
        match editor.readline(&prompt(home)) {
            Ok(line) => {
                let _ = editor.add_history_entry(&line);
                if !execute_line(&line, home, runtime) {
                    return Ok(());
                }
            }
            Err(ReadlineError::Eof | ReadlineError::Interrupted) => return Ok(()),
            Err(error) => return Err(fault(error)),
        }
    }
}

/// Returns the prompt string, which includes any active network faults.
fn prompt(home: &ClusterDir) -> String {
    match home.load() {
        Ok(Some(state)) if !state.faults.is_empty() => format!("trimaran [{}]> ", state.faults),
        _ => "trimaran> ".to_owned(),
    }
}

/// Executes commands from a pipe, without showing a prompt.
fn from_pipe(home: &ClusterDir, runtime: &Runtime) -> Result<(), Failure> {
    for line in std::io::stdin().lock().lines() {
        let line = line.map_err(|error| Failure::io("read commands", &error))?;
        if !execute_line(&line, home, runtime) {
            break;
        }
    }
    Ok(())
}

/// Executes one line. Returns false if the prompt should exit.
fn execute_line(line: &str, home: &ClusterDir, runtime: &Runtime) -> bool {
    let Some(words) = shlex::split(line) else {
        note!("Error: unterminated quote or trailing backslash");
        return true;
    };
    let words: Vec<&str> = words.iter().map(String::as_str).collect();
    // Strip the binary name, in case the line was pasted from a shell.
    let words = match words.as_slice() {
        ["trimaran", "dev", "--dir", dir, rest @ ..] if home.dir.as_os_str() == *dir => rest,
        ["trimaran", "dev", rest @ ..] | ["trimaran", rest @ ..] => rest,
        ["etcdctl", rest @ ..] => &[&["ctl"], rest].concat(),
        all => all,
    };
    if matches!(words, ["stop" | "exit" | "quit"]) {
        return false;
    }
    if let Err(failure) = runtime.block_on(act_on(words, home).boxed_local()) {
        note!("{}", failure.words());
    }
    true
}

async fn act_on(words: &[&str], home: &ClusterDir) -> Result<(), Failure> {
    let command = match *words {
        [] => return Ok(()),
        ["help" | "?"] => return write(HELP),
        ["list" | "ps"] => DevCommand::List,
        ["kill", node] => DevCommand::Kill { node: node.into() },
        ["start", node] => DevCommand::Start { node: node.into() },
        ["restart", node] => DevCommand::Restart { node: node.into() },
        ["pause", node] => DevCommand::Pause { node: node.into() },
        ["resume", node] => DevCommand::Resume { node: node.into() },
        ["logs"] => DevCommand::Logs { node: None, follow: false },
        ["logs", node] => DevCommand::Logs { node: Some(node.into()), follow: false },
        ["demo"] => DevCommand::Demo,
        ["join"] => DevCommand::Join,
        ["leave", node] => DevCommand::Leave { node: node.into() },
        ["kill" | "start" | "restart" | "pause" | "resume" | "logs" | "leave", ..] => {
            return Err(Failure::arguments("expected one member name, for example: kill n1"));
        }
        ["slow", node, delay] => DevCommand::Slow { node: node.into(), delay: delay.into() },
        ["slow", ..] => {
            return Err(Failure::arguments(
                "expected a member name and a delay, for example: slow n1 50ms",
            ));
        }
        ["partition", ref sides @ ..] => DevCommand::Partition { sides: owned(sides) },
        ["heal"] => DevCommand::Heal,
        ["heal", ..] => {
            return Err(Failure::arguments(
                "heal takes no arguments; it removes all network faults",
            ));
        }
        ["on", node, ref command @ ..] => {
            DevCommand::On { node: node.into(), command: owned(command) }
        }
        ["on"] => return Err(Failure::arguments(ON_USAGE)),
        _ => return client_command(words, None, home).await,
    };
    super::run_command(&command, home).await
}

fn owned(words: &[&str]) -> Vec<String> {
    words.iter().map(ToString::to_string).collect()
}

/// Runs a client command against the cluster, or against a single node if `only` is set.
pub(super) async fn client_command(
    words: &[&str],
    only: Option<&str>,
    home: &ClusterDir,
) -> Result<(), Failure> {
    let name = words.first().copied().unwrap_or_default();
    if !CLIENT_COMMANDS.split(' ').any(|it| it == name) {
        let unknown = format!("unknown command {name:?}; type `help` for a list of commands");
        return Err(Failure::arguments(if only.is_some() { ON_USAGE } else { &unknown }));
    }
    let mut args = help::parse::<Root>(words)?;
    // The prompt cannot start a guard process, and without one a command could keep running after
    // its lock is lost.
    if matches!(args.command, RootCommand::Ctl(CtlCommand::Key(KeyCommand::Lock(_)))) {
        return Err(Failure::arguments(
            "`lock` is not available at the dev prompt\n  \
             try: run `trimaran lock` in another terminal",
        ));
    }
    let state = home.load_existing()?;
    let running = actions::running(&state);
    // Avoid paused nodes, which accept connections but never respond.
    let nodes = match only {
        Some(_) if !args.client.endpoints.is_empty() => {
            return Err(Failure::arguments("`on MEMBER` cannot be combined with --endpoints"));
        }
        Some(name) => vec![state.member(name)?.node.clone()],
        None if running.is_empty() => state.plan(),
        None => running,
    };
    if args.client.endpoints.is_empty() {
        let known = actions::client_args(&nodes);
        args.client.endpoints = known.endpoints;
        args.client.tls = known.tls;
    }
    let mut context = ClientContext::resolve(&args.client, &env::ProcessEnv)?;
    if only.is_some() {
        // Disable member discovery, so that the client only contacts this node.
        context.client = context.client.plain();
    }
    WATCHING.store(true, Ordering::Relaxed);
    let ended = tokio::select! {
        ended = command::run(&args.command, &context, Stdin::Taken) => ended,
        () = INTERRUPT.notified() => Ok(()),
    };
    WATCHING.store(false, Ordering::Relaxed);
    ended
}
