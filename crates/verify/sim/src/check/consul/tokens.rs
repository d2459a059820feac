//! Checks that a token can write for as long as it lives, and no longer.

use super::history::History;
use super::log::Log;

/// A token writes nothing after its deletion, nor after its expiry by the clock of the node that serves the write. It is
/// not refused before one of these, or the end of its timer.
pub(super) fn check_uses(history: &History, _: &Log) -> Result<(), String> {
    for write in &history.token_uses {
        let Some(life) = history.tokens.get(&write.token) else { continue };
        let is_expired = life.expires_ms <= write.wall_ms;
        let what = match write.is_refused {
            true if !is_expired && write.answered < life.stored_until => {
                "a valid token was refused"
            }
            false if is_expired && !write.is_unchecked => "an expired token has written",
            false if life.deleted.is_some_and(|it| it < write.sent) => {
                "a deleted token has written"
            }
            _ => continue,
        };
        return Err(format!("{what}: {write:?} with {life:?}"));
    }
    Ok(())
}
