//! Checks DNS answers against the catalog.

use super::history::History;
use super::log::Log;

const NOERROR: u8 = 0;
const SERVFAIL: u8 = 2;
const NXDOMAIN: u8 = 3;

/// An answer has the healthy instances of the state that its node has read, and is NXDOMAIN only if that has none. A
/// node that could not read answers SERVFAIL.
pub(super) fn check_answers(history: &History, log: &Log) -> Result<(), String> {
    for answer in &history.answers {
        let at = |revision| log.healthy.range(..=revision).next_back().map(|(_, it)| it.clone());
        let healthy = answer.revision.and_then(at).unwrap_or_default();
        let code = match answer.revision {
            None => SERVFAIL,
            Some(_) if healthy.is_empty() => NXDOMAIN,
            Some(_) => NOERROR,
        };
        if answer.code != code || answer.addresses != healthy {
            return Err(format!("{answer:?} should have the code {code} and {healthy:?}"));
        }
    }
    Ok(())
}
