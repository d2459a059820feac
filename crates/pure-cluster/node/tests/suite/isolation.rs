//! Isolates tests that read the `sometimes!` counters, which are shared by all threads of a
//! process.

use std::process::Command;
use std::{env, thread};

const CHILD: &str = "TRIMARAN_TEST_CHILD";

/// Runs the calling test alone in a child process and returns true. In the child process, returns
/// false.
pub(crate) fn ran_in_own_process() -> bool {
    if env::var_os(CHILD).is_some() {
        return false;
    }
    let mut child = Command::new(env::current_exe().unwrap());
    child.args([thread::current().name().unwrap(), "--exact", "--include-ignored"]).env(CHILD, "1");
    let output = child.output().unwrap();
    let [stdout, stderr] = [&output.stdout, &output.stderr].map(|it| String::from_utf8_lossy(it));
    assert!(stdout.contains("test result: ok. 1 passed"), "{stdout}{stderr}");
    true
}
