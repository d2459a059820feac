//! Runs a script with one client against one server.

use super::known::Pair;
use super::mask::Mask;
use super::peer::{Programs, Server};
use super::script::Example;
use prost::encoding::{WireType, decode_key, decode_varint};
use std::io::{BufRead, BufReader, Read, Write};
use std::process::{Child, ChildStdout, Command, Stdio};
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::time::{Duration, Instant};

/// The placeholder for a line that did not arrive in time.
const UNRESPONSIVE: &str = "(silence)";
/// How long to wait for a line.
const SILENCE: Duration = Duration::from_secs(60);

/// The masked result of an example.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct ExampleOutput {
    code: Option<i32>,
    out: String,
    /// The last line of stderr. Earlier lines contain usage text and logs.
    fault: String,
}

pub(crate) fn play(
    programs: &Programs,
    pair: Pair,
    server: &Server,
    examples: &[Example],
) -> Vec<ExampleOutput> {
    let mut mask = Mask::new(server);
    let mut requester = Requester { programs, pair, server };
    examples.iter().map(|example| requester.one(example, &mut mask)).collect()
}

struct Requester<'a> {
    programs: &'a Programs,
    pair: Pair,
    server: &'a Server,
}

impl Requester<'_> {
    fn one(&mut self, example: &Example, mask: &mut Mask) -> ExampleOutput {
        let mut child = self.start(&example.words, mask);
        let mut stdin = child.stdin.take().expect("piped stdin");
        let out = match example.line.contains("-w protobuf") {
            true => message(child.stdout.take(), self.server.cluster_id),
            false => lines(child.stdout.take()),
        };
        let err = lines(child.stderr.take());
        let mut output = Vec::new();
        for line in &example.input {
            // A command that does not read stdin may close the pipe. Ignore that error.
            let _ = writeln!(stdin, "{line}");
        }
        for words in &example.meanwhile {
            let mut other = self.start(words, mask);
            drop(other.stdin.take());
            let out = lines(other.stdout.take());
            let err = lines(other.stderr.take());
            let _ = other.wait();
            let out = rest(&out);
            let err = rest(&err);
            assert!(err.is_empty(), "{words:?}: {out:?} {err:?}");
        }
        let code = match example.lines() {
            Some(count) => {
                while output.len() < count && output.last().is_none_or(|line| line != UNRESPONSIVE)
                {
                    let Some(line) = next(&out) else { break };
                    output.push(line);
                }
                drop(stdin);
                let _ = child.kill();
                let _ = child.wait();
                None
            }
            None => {
                drop(stdin);
                let code = end(&mut child);
                output.extend(rest(&out));
                code
            }
        };
        let is_talk = |line: &&String| !line.starts_with("{\"level\":") && !line.is_empty();
        let err = rest(&err);
        let fault = if code.is_none() { None } else { err.iter().rfind(is_talk) };
        mask.learn(&output);
        if example.marked("learn") {
            mask.learn_from(self.server);
        }
        ExampleOutput {
            code,
            out: mask.apply(example, &output.join("\n")),
            fault: mask.apply(example, fault.map_or("", String::as_str)),
        }
    }

    fn start(&self, words: &[String], mask: &Mask) -> Child {
        let mut command: Command = self.programs.requester(self.pair, &self.server.client_dir);
        if !words.iter().any(|word| word.to_lowercase().contains("endpoints=")) {
            command.args(["--endpoints", &self.server.endpoints()]);
        }
        let words: Vec<String> = words.iter().map(|word| mask.undo(word)).collect();
        let count = words.iter().take_while(|word| word.starts_with("ETCDCTL_")).count();
        let (variables, arguments) = words.split_at(count);
        command.envs(variables.iter().filter_map(|word| word.split_once('='))).args(arguments);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        command.spawn().expect("spawn process")
    }
}

fn lines(stream: Option<impl Read + Send + 'static>) -> Receiver<String> {
    let stream = BufReader::new(stream.expect("a pipe"));
    let (sender, receiver) = channel();
    std::thread::spawn(move || {
        for line in stream.split(b'\n').map_while(Result::ok) {
            if sender.send(String::from_utf8_lossy(&line).into_owned()).is_err() {
                return;
            }
        }
    });
    receiver
}

/// Converts `-w protobuf` output to text, with one line per field. Other output is passed through
/// unchanged.
fn message(stream: Option<ChildStdout>, cluster_id: u64) -> Receiver<String> {
    let (sender, receiver) = channel();
    std::thread::spawn(move || {
        let mut bytes = Vec::new();
        stream.expect("a pipe").read_to_end(&mut bytes).expect("read output");
        let text = || String::from_utf8_lossy(&bytes).lines().map(str::to_owned).collect();
        let lines: Vec<String> = fields(&bytes, cluster_id).unwrap_or_else(text);
        lines.into_iter().try_for_each(|line| sender.send(line))
    });
    receiver
}

/// Decodes a message without its schema. Bytes that parse as a message are assumed to be one. The
/// term in a response header is omitted.
fn fields(mut bytes: &[u8], cluster_id: u64) -> Option<Vec<String>> {
    let mut all = Vec::new();
    while !bytes.is_empty() {
        let (tag, kind) = decode_key(&mut bytes).ok()?;
        let number = decode_varint(&mut bytes).ok()?;
        all.push(match kind {
            WireType::Varint if tag == 4 && all.first() == Some(&format!("1={cluster_id}")) => {
                "term".to_owned()
            }
            WireType::Varint => format!("{tag}={number}"),
            WireType::LengthDelimited => {
                let inner = bytes.split_off(..usize::try_from(number).ok()?)?;
                match fields(inner, cluster_id) {
                    Some(fields) => format!("{tag}=({})", fields.join(" ")),
                    None => format!("{tag}=\"{}\"", inner.escape_ascii()),
                }
            }
            _ => return None,
        });
    }
    Some(all)
}

/// Returns the child's exit code, or `None` if it had to be killed.
fn end(child: &mut Child) -> Option<i32> {
    let until = Instant::now() + SILENCE;
    while Instant::now() < until {
        if let Some(status) = child.try_wait().expect("poll child") {
            return status.code();
        }
        std::thread::sleep(Duration::from_millis(2));
    }
    let _ = child.kill();
    let _ = child.wait();
    None
}

impl ExampleOutput {
    /// Returns true if waiting for a line timed out.
    pub(crate) fn was_unresponsive(&self) -> bool {
        self.out.contains(UNRESPONSIVE)
    }
}

/// Returns the next line, or `None` at EOF. A timeout is returned as a placeholder line, so that
/// the failure identifies the example.
fn next(lines: &Receiver<String>) -> Option<String> {
    match lines.recv_timeout(SILENCE) {
        Ok(line) => Some(line),
        Err(RecvTimeoutError::Disconnected) => None,
        Err(RecvTimeoutError::Timeout) => Some(UNRESPONSIVE.to_owned()),
    }
}

fn rest(lines: &Receiver<String>) -> Vec<String> {
    std::iter::from_fn(|| next(lines)).collect()
}
