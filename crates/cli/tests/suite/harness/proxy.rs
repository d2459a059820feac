//! Starts `trimaran proxy`.

use super::{Running, command};

/// Starts a proxy on a free port. Returns it with its URL.
pub(crate) fn proxy(flags: &[String]) -> (Running, String) {
    let mut program = command();
    program.args(["proxy", "--listen=127.0.0.1:0"]).args(flags);
    let mut running = Running::start(program);
    let url =
        running.line().strip_prefix("proxy is listening on ").expect("proxy address").to_owned();
    (running, url)
}
