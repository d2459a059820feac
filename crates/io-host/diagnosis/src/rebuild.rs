//! Describes the progress of a rebuild, for the command line and the dashboard.

use crate::text::size::counted;
use proto::trimaranpb::Rebuild;
use proto::trimaranpb::rebuild::Stage;

/// Returns a phrase that says what a rebuild is doing, or how it ended. It follows the name of the
/// keyspace and a colon.
#[must_use]
pub fn describe(rebuild: &Rebuild) -> String {
    let Rebuild { name, total, reason, .. } = rebuild;
    // Keys that are created during an online copy are not part of the total.
    let copied = rebuild.copied.min(*total);
    match (rebuild.stage(), &rebuild.online) {
        (Stage::Uploading, _) => format!(
            "waiting for the backup upload; if it was interrupted, rerun the original command, or \
             run: trimaran keyspace cancel {name}"
        ),
        (Stage::Copying, Some(online)) if online.is_paused => {
            "writes are paused while the last changes are copied".into()
        }
        (Stage::Copying, Some(online)) if online.round > 0 => format!(
            "catching up while writes continue; round {} began {} behind",
            online.round,
            counted(online.backlog, "change")
        ),
        (Stage::Copying, _) if *total == 0 => "preparing and verifying the new shards".into(),
        (Stage::Copying, Some(_)) => {
            format!("writes continue; copied {copied} of about {total} keys and leases")
        }
        (Stage::Copying, None) => {
            format!("writes are paused; copied {copied} of {total} keys and sessions")
        }
        (Stage::Switched, _) => "switched to the new shards, which are starting up".into(),
        (Stage::Done, _) => format!("switched to the new shards{}", pause(rebuild)),
        (Stage::Cancelled, _) => format!("the rebuild was cancelled: {reason}"),
    }
}

/// Returns a clause with the measured pause of an online rebuild, or nothing if it is unknown.
#[must_use]
pub fn pause(rebuild: &Rebuild) -> String {
    let pause_ms = rebuild.online.and_then(|it| it.pause_ms);
    pause_ms.map(|it| format!("; writes were paused for {it} ms")).unwrap_or_default()
}

/// Returns the part of the data that has been copied, from 0 to 1, while the copy is running.
#[must_use]
pub fn fraction_copied(rebuild: &Rebuild) -> Option<f64> {
    let is_catching_up = rebuild.online.is_some_and(|it| it.round > 0);
    let fraction = rebuild.copied as f64 / rebuild.total.max(1) as f64;
    (rebuild.stage() == Stage::Copying).then_some(if is_catching_up {
        1.0
    } else {
        fraction.min(1.0)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use proto::trimaranpb::OnlineCopy;

    #[test]
    fn writes_are_reported_as_paused_exactly_when_they_are() {
        let copying =
            Rebuild { stage: Stage::Copying.into(), copied: 12, total: 10, ..Rebuild::default() };
        let with = |online| describe(&Rebuild { online, ..copying.clone() });
        let online = OnlineCopy { backlog: 3, ..OnlineCopy::default() };
        assert_eq!(with(None), "writes are paused; copied 10 of 10 keys and sessions");
        assert_eq!(with(Some(online)), "writes continue; copied 10 of about 10 keys and leases");
        assert!(
            with(Some(OnlineCopy { round: 2, ..online }))
                .ends_with("continue; round 2 began 3 changes behind")
        );
        assert!(
            with(Some(OnlineCopy { round: 2, is_paused: true, ..online }))
                .starts_with("writes are paused")
        );
    }
}
