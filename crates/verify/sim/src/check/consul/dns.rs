//! Checks DNS answers against the catalog.

use super::history::History;
use super::log::Log;
use crate::record::describe;

const NOERROR: u8 = 0;
const SERVFAIL: u8 = 2;
const NXDOMAIN: u8 = 3;

/// Checks that each answer lists the healthy instances at the revision that its node read, and is
/// NXDOMAIN only if there are none. If the read failed, the answer must be SERVFAIL.
pub(super) fn check_responses(history: &History, log: &Log) -> Result<(), String> {
    for answer in &history.answers {
        let at = |revision| log.healthy.range(..=revision).next_back().map(|(_, it)| it.clone());
        let healthy = answer.revision.and_then(at).unwrap_or_default();
        let code = match answer.revision {
            None => SERVFAIL,
            Some(_) if healthy.is_empty() => NXDOMAIN,
            Some(_) => NOERROR,
        };
        if answer.code != code || answer.addresses != healthy {
            return Err(format!(
                "a DNS answer had code {} and addresses [{}], but expected code {code} and \
                 addresses [{}]",
                answer.code,
                describe::list(&answer.addresses),
                describe::list(&healthy)
            ));
        }
    }
    Ok(())
}
