//! Reads passwords without echoing them.

use crate::failure::Failure;
use base::codec::text::TextError;
use rustix::termios::{LocalModes, OptionalActions, tcgetattr, tcsetattr};
use std::io::{self, BufRead, Stdin, Write};

/// Prompts for a password. If stdin is not a terminal, reads a line from it instead.
pub(crate) fn prompt(question: &str) -> Result<String, Failure> {
    let stdin = io::stdin();
    let Ok(shown) = tcgetattr(&stdin) else { return read(&stdin) };
    let _ = write!(io::stderr(), "{question}");
    let mut hidden = shown.clone();
    hidden.local_modes.remove(LocalModes::ECHO);
    let _ = tcsetattr(&stdin, OptionalActions::Flush, &hidden);
    let line = read_line(&stdin);
    let _ = tcsetattr(&stdin, OptionalActions::Flush, &shown);
    let _ = writeln!(io::stderr());
    decoded(base::codec::text::decode(&line?).map(|it| it.trim_end_matches(['\r', '\n'])))
}

/// Reads a password from a file or a pipe on stdin.
pub(crate) fn read(stdin: &Stdin) -> Result<String, Failure> {
    decoded(base::codec::text::password(&read_line(stdin)?))
}

fn read_line(stdin: &Stdin) -> Result<Vec<u8>, Failure> {
    let mut line = Vec::new();
    stdin
        .lock()
        .read_until(b'\n', &mut line)
        .map_err(|why| Failure::io("read a password", &why))?;
    Ok(line)
}

fn decoded(password: Result<&str, TextError>) -> Result<String, Failure> {
    password
        .map(str::to_owned)
        .map_err(|why| Failure::input(format!("cannot read a password: {why}")))
}
