//! Rejects the `Downgrade` RPC of the Maintenance service, since there is no older etcd version to
//! downgrade to.

use crate::etcd::VERSION;
use crate::etcd::error::Status;
use proto::etcdserverpb as wire;
use proto::etcdserverpb::downgrade_request::DowngradeAction;

/// Returns the error for a `Downgrade` request. The checks run in the same order as in etcd, so an
/// invalid version is reported as such.
#[must_use]
pub fn downgrade(request: &wire::DowngradeRequest) -> Status {
    match DowngradeAction::try_from(request.action) {
        Ok(DowngradeAction::Validate | DowngradeAction::Enable) => match minor(&request.version) {
            None => Status::DOWNGRADE_VERSION_FORMAT,
            Some(version) if Some(version) != below(VERSION) => Status::DOWNGRADE_TARGET,
            Some(_) => Status::NOT_CAPABLE,
        },
        Ok(DowngradeAction::Cancel) => Status::NO_DOWNGRADE,
        Err(_) => Status::UNKNOWN_METHOD,
    }
}

/// Parses the major and minor numbers from a version such as "3.4" or "3.4.1".
fn minor(version: &str) -> Option<(u32, u32)> {
    let mut numbers = version.split('.').map(number);
    let major = numbers.next()??;
    let minor = numbers.next()??;
    let patch = numbers.next();
    (patch != Some(None) && numbers.next().is_none()).then_some((major, minor))
}

/// Parses a number that consists only of digits. On its own, `parse` would also accept a sign.
fn number(text: &str) -> Option<u32> {
    text.bytes().all(|byte| byte.is_ascii_digit()).then(|| text.parse().ok())?
}

/// Returns the previous minor version.
fn below(version: &str) -> Option<(u32, u32)> {
    let (major, minor) = minor(version)?;
    Some((major, minor.checked_sub(1)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn requested(action: DowngradeAction, version: &str) -> Status {
        let version = version.into();
        downgrade(&wire::DowngradeRequest { action: action.into(), version })
    }

    #[test]
    fn malformed_version_is_rejected() {
        for version in ["", "3", "3.", "3.x", "3.4.", "3.4.1.2", "+3.4", "-3.4", "3.4.99999999999"]
        {
            let rejected = requested(DowngradeAction::Validate, version);
            assert_eq!(rejected, Status::DOWNGRADE_VERSION_FORMAT, "{version}");
        }
    }

    #[test]
    fn only_the_previous_minor_version_passes_target_validation() {
        let (major, minor) = below(VERSION).unwrap();
        for action in [DowngradeAction::Validate, DowngradeAction::Enable] {
            let query = |major, minor| requested(action, &format!("{major}.{minor}"));
            assert_eq!(query(major, minor), Status::NOT_CAPABLE);
            assert_eq!(requested(action, &format!("{major}.{minor}.7")), Status::NOT_CAPABLE);
            assert_eq!(query(major, minor + 1), Status::DOWNGRADE_TARGET);
            assert_eq!(query(major, minor - 1), Status::DOWNGRADE_TARGET);
            assert_eq!(query(major - 1, minor), Status::DOWNGRADE_TARGET);
        }
    }

    #[test]
    fn cancel_reports_no_inflight_downgrade() {
        assert_eq!(requested(DowngradeAction::Cancel, "3.4"), Status::NO_DOWNGRADE);
    }

    #[test]
    fn unknown_action_is_rejected() {
        let request = wire::DowngradeRequest { action: 9, ..Default::default() };
        assert_eq!(downgrade(&request), Status::UNKNOWN_METHOD);
    }
}
