//! Runs the model checker in the crate `explore`.

use crate::Outcome;
use crate::shell::Program;

/// Every world, or those that are named.
pub(crate) fn run(worlds: &[&str]) -> Outcome {
    let mut words = vec!["cargo", "run", "--release", "--quiet", "-p", "explore", "--"];
    words.extend(worlds);
    Program { env: &[], words: &words }.run()
}
