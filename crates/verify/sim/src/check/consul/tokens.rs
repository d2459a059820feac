//! Checks that a token can be used for writes during its lifetime, and not afterwards.

use super::history::History;
use super::log::Log;

/// Checks that writes are rejected after their token is deleted, or after it has expired on the
/// serving node's clock. A token must not be rejected before it is deleted, has expired or its
/// timer has ended.
pub(super) fn check_uses(history: &History, _: &Log) -> Result<(), String> {
    for write in &history.token_uses {
        let Some(life) = history.tokens.get(&write.token) else { continue };
        let is_expired = life.expires_ms <= write.wall_ms;
        let what = match write.is_rejected {
            true if !is_expired && write.responded < life.stored_until => {
                "a valid token was rejected"
            }
            false if is_expired && !write.is_unchecked => "a write with an expired token succeeded",
            false if life.deleted.is_some_and(|it| it < write.sent) => {
                "a write with a deleted token succeeded"
            }
            _ => continue,
        };
        return Err(format!(
            "{what}: token {} was used at {} (wall clock {} ms) and expires at {} ms",
            write.token, write.sent, write.wall_ms, life.expires_ms
        ));
    }
    Ok(())
}
