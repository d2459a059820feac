//! Decides when to look up the keyspace used by ZooKeeper or Consul clients, and when to register
//! the cluster members in it.
//!
//! The keyspace is created by the first client, so it does not exist in clusters without such
//! clients.

use base::Time;
use core::fmt;
use core::time::Duration;
use model::Consistency;

/// How long the result of an attempt is cached, so that waiting clients do not each make their own
/// attempt.
const REUSED_FOR: Duration = Duration::from_secs(1);

/// The settings for a new keyspace, which first has to elect a leader. The timeout must be well
/// below the time limit for four-letter words.
const AFTER_CREATION: Listing =
    Listing { level: Consistency::LINEARIZABLE, timeout: Duration::from_secs(3) };

/// The settings for an existing keyspace. It can serve weakly consistent reads without a leader, so
/// clients must not have to wait for one.
const AFTER_START: Listing =
    Listing { level: Consistency::EVENTUAL, timeout: Duration::from_secs(1) };

/// The reason why an API's keyspace cannot be used. Each variant holds the keyspace name.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum NoKeyspace {
    /// A keyspace with this name exists, but uses a different data model.
    OtherModel(&'static str),
    /// The keyspace does not exist, and the caller is not allowed to create it.
    NotPermitted(&'static str),
    /// The node is currently unable to look up or create the keyspace.
    Unavailable(&'static str),
}

/// The settings for registering the members in the keyspace before a client is served.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Listing {
    /// The consistency level for reading the stored member list.
    pub level: Consistency,
    /// The time after which the client is served even if registration has not finished.
    pub timeout: Duration,
}

/// The next step after looking up the keyspace.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SetupStep {
    /// Create the keyspace using the client's permissions, and then register the members.
    Create(Listing),
    /// Register the members.
    List(Listing),
    /// Setup has finished with the given result.
    Done(Result<(), NoKeyspace>),
}

/// A node's setup state for one API's keyspace.
#[derive(Debug, Default)]
pub struct Setup {
    /// The completion time and result of the last attempt.
    last: Option<(Time, Result<(), NoKeyspace>)>,
}

impl Setup {
    /// Returns the cached result of the last attempt, if it is recent enough.
    #[must_use]
    pub fn known(&self, now: Time) -> Option<Result<(), NoKeyspace>> {
        self.last.filter(|(at, _)| now < *at + REUSED_FOR).map(|(_, result)| result)
    }

    /// Returns the next step of an attempt, given the result of the local keyspace lookup.
    #[must_use]
    pub fn on_searched(&self, exists: Result<bool, NoKeyspace>) -> SetupStep {
        let existed = matches!(self.last, Some((_, Ok(()))));
        match exists {
            Ok(true) | Err(NoKeyspace::Unavailable(_)) if existed => SetupStep::Done(Ok(())),
            Ok(true) => SetupStep::List(AFTER_START),
            // Try to create the keyspace. The metadata group settles whether it exists once it has
            // a leader.
            Ok(false) | Err(NoKeyspace::Unavailable(_)) => SetupStep::Create(AFTER_CREATION),
            Err(why) => SetupStep::Done(Err(why)),
        }
    }

    /// Records the result of an attempt. Permission errors are not cached, because the next client
    /// may have the permission.
    pub fn on_ended(&mut self, now: Time, result: Result<(), NoKeyspace>) {
        self.last = (!matches!(result, Err(NoKeyspace::NotPermitted(_)))).then_some((now, result));
    }

    /// Records that the keyspace was deleted.
    pub fn on_deleted(&mut self) {
        self.last = None;
    }
}

impl fmt::Display for NoKeyspace {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::OtherModel(name) => {
                write!(
                    f,
                    "keyspace `{name}` already exists with a different data model and must be \
                     removed first"
                )
            }
            Self::NotPermitted(name) => write!(
                f,
                "keyspace `{name}` does not exist; create it by running `trimaran keyspace \
                 create {name}` as root"
            ),
            Self::Unavailable(name) => {
                write!(
                    f,
                    "keyspace `{name}` is temporarily unavailable: failed to look it up or \
                     create it"
                )
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const UNAVAILABLE: NoKeyspace = NoKeyspace::Unavailable("k");

    #[test]
    fn results_are_cached_for_a_second_except_permission_errors() {
        let mut setup = Setup::default();
        for result in [Ok(()), Err(UNAVAILABLE)] {
            setup.on_ended(Time::ZERO, result);
            assert_eq!(setup.known(Time::ZERO + REUSED_FOR / 2), Some(result));
            assert_eq!(setup.known(Time::ZERO + REUSED_FOR), None);
        }
        setup.on_ended(Time::ZERO, Err(NoKeyspace::NotPermitted("k")));
        assert_eq!(setup.known(Time::ZERO), None);
    }

    #[test]
    fn known_keyspace_is_recreated_only_if_confirmed_missing() {
        let mut setup = Setup::default();
        assert_eq!(setup.on_searched(Ok(true)), SetupStep::List(AFTER_START));
        assert_eq!(setup.on_searched(Err(UNAVAILABLE)), SetupStep::Create(AFTER_CREATION));
        setup.on_ended(Time::ZERO, Ok(()));
        assert_eq!(setup.on_searched(Ok(true)), SetupStep::Done(Ok(())));
        assert_eq!(setup.on_searched(Err(UNAVAILABLE)), SetupStep::Done(Ok(())));
        assert_eq!(setup.on_searched(Ok(false)), SetupStep::Create(AFTER_CREATION));
        let other = NoKeyspace::OtherModel("k");
        assert_eq!(setup.on_searched(Err(other)), SetupStep::Done(Err(other)));
        setup.on_deleted();
        assert_eq!(setup.known(Time::ZERO), None);
    }
}
