//! Decides when the keyspace of ZooKeeper's or Consul's clients is looked for, and when the members are listed in it.
//!
//! The first client creates the keyspace, so a cluster without such clients has none.

use base::Time;
use core::fmt;
use core::time::Duration;
use model::Consistency;

/// For how long the result of an attempt is used again, so that waiting clients do not each make their own.
const REUSED_FOR: Duration = Duration::from_secs(1);

/// A new keyspace has to elect its first leader. The wait must end well within the time limit of a four-letter word.
const AFTER_CREATION: Listing =
    Listing { level: Consistency::LINEARIZABLE, timeout: Duration::from_secs(3) };

/// An existing keyspace may serve weak reads without a leader, so its clients must not wait for one.
const AFTER_START: Listing =
    Listing { level: Consistency::EVENTUAL, timeout: Duration::from_secs(1) };

/// Why the clients of an API have no keyspace. Each variant holds the keyspace's name.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum NoKeyspace {
    /// A keyspace of this name has another data model.
    OtherModel(&'static str),
    /// It does not exist, and the caller may not create it.
    NoRight(&'static str),
    /// The node cannot tell whether it exists, or cannot create it now.
    Unavailable(&'static str),
}

/// How the members are listed before a client is served.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Listing {
    /// The level at which the stored list is read.
    pub level: Consistency,
    /// The client is served after this time in any case.
    pub timeout: Duration,
}

/// What follows the search for the keyspace.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SetupStep {
    /// Create the keyspace with the client's rights, and then list the members.
    Create(Listing),
    /// List the members.
    List(Listing),
    /// Nothing is left to do.
    Done(Result<(), NoKeyspace>),
}

/// What a node knows about the keyspace of one API.
#[derive(Debug, Default)]
pub struct Setup {
    /// The end and the result of the last attempt.
    last: Option<(Time, Result<(), NoKeyspace>)>,
}

impl Setup {
    /// The result that a client gets without a new attempt.
    #[must_use]
    pub fn known(&self, now: Time) -> Option<Result<(), NoKeyspace>> {
        self.last.filter(|(at, _)| now < *at + REUSED_FOR).map(|(_, result)| result)
    }

    /// Continues an attempt, which has found out locally whether the keyspace `exists`.
    #[must_use]
    pub fn on_searched(&self, exists: Result<bool, NoKeyspace>) -> SetupStep {
        let existed = matches!(self.last, Some((_, Ok(()))));
        match exists {
            Ok(true) | Err(NoKeyspace::Unavailable(_)) if existed => SetupStep::Done(Ok(())),
            Ok(true) => SetupStep::List(AFTER_START),
            // The log of the metadata decides, once it has a leader.
            Ok(false) | Err(NoKeyspace::Unavailable(_)) => SetupStep::Create(AFTER_CREATION),
            Err(why) => SetupStep::Done(Err(why)),
        }
    }

    /// Ends an attempt. A lack of rights is not remembered, because the next client may have them.
    pub fn on_ended(&mut self, now: Time, result: Result<(), NoKeyspace>) {
        self.last = (!matches!(result, Err(NoKeyspace::NoRight(_)))).then_some((now, result));
    }

    /// Notes that the keyspace was deleted.
    pub fn on_deleted(&mut self) {
        self.last = None;
    }
}

impl fmt::Display for NoKeyspace {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::OtherModel(name) => {
                write!(f, "the keyspace `{name}` exists and has another data model; remove it")
            }
            Self::NoRight(name) => write!(
                f,
                "the keyspace `{name}` does not exist; as root, run `trimaran keyspace create {name}`"
            ),
            Self::Unavailable(name) => {
                write!(f, "the keyspace `{name}` cannot be found or created now")
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const UNAVAILABLE: NoKeyspace = NoKeyspace::Unavailable("k");

    #[test]
    fn a_result_is_reused_for_a_second_unless_the_caller_lacked_the_right() {
        let mut setup = Setup::default();
        for result in [Ok(()), Err(UNAVAILABLE)] {
            setup.on_ended(Time::ZERO, result);
            assert_eq!(setup.known(Time::ZERO + REUSED_FOR / 2), Some(result));
            assert_eq!(setup.known(Time::ZERO + REUSED_FOR), None);
        }
        setup.on_ended(Time::ZERO, Err(NoKeyspace::NoRight("k")));
        assert_eq!(setup.known(Time::ZERO), None);
    }

    #[test]
    fn a_known_keyspace_is_created_again_only_if_it_is_certainly_gone() {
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
