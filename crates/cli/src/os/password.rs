//! Reads passwords without echoing them.

use crate::failure::Failure;
use rustix::termios::{LocalModes, OptionalActions, tcgetattr, tcsetattr};
use std::io::{self, Stdin, Write};

/// Prompts for a password. If stdin is not a terminal, reads a line from it instead.
pub(crate) fn prompt(question: &str) -> Result<String, Failure> {
    let stdin = io::stdin();
    let Ok(shown) = tcgetattr(&stdin) else { return read(&stdin) };
    let _ = write!(io::stderr(), "{question}");
    let mut hidden = shown.clone();
    hidden.local_modes.remove(LocalModes::ECHO);
    let _ = tcsetattr(&stdin, OptionalActions::Flush, &hidden);
    let line = read(&stdin);
    let _ = tcsetattr(&stdin, OptionalActions::Flush, &shown);
    let _ = writeln!(io::stderr());
    line
}

/// Reads one line from stdin.
pub(crate) fn read(stdin: &Stdin) -> Result<String, Failure> {
    let mut line = String::new();
    stdin.read_line(&mut line).map_err(|why| Failure::io("read a password", &why))?;
    Ok(line.trim_end_matches(['\r', '\n']).to_owned())
}
