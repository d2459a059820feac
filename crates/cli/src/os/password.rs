//! Reads passwords without echoing them.

use crate::failure::Failure;
use rustix::termios::{LocalModes, OptionalActions, Termios, tcgetattr, tcsetattr};
use std::io::{self, Stdin, Write};

/// Prompts for a password. Without a terminal, reads a line from stdin.
pub(crate) fn ask(question: &str) -> Result<String, Failure> {
    let stdin = io::stdin();
    let shown = tcgetattr(&stdin).ok();
    if let Some(shown) = &shown {
        let _ = write!(io::stderr(), "{question}");
        let _ = io::stderr().flush();
        let mut hidden = shown.clone();
        hidden.local_modes.remove(LocalModes::ECHO);
        let _ = tcsetattr(&stdin, OptionalActions::Flush, &hidden);
    }
    let hidden = Hidden(&stdin, shown);
    let line = read(&stdin);
    drop(hidden);
    line
}

/// The next line of stdin.
pub(crate) fn read(stdin: &Stdin) -> Result<String, Failure> {
    let mut line = String::new();
    stdin.read_line(&mut line).map_err(|why| Failure::io("read a password", &why))?;
    Ok(line.trim_end_matches(['\r', '\n']).to_owned())
}

/// Restores the terminal's echo when dropped.
struct Hidden<'a>(&'a Stdin, Option<Termios>);

impl Drop for Hidden<'_> {
    fn drop(&mut self) {
        if let Some(shown) = &self.1 {
            let _ = tcsetattr(self.0, OptionalActions::Flush, shown);
            let _ = writeln!(io::stderr());
        }
    }
}
