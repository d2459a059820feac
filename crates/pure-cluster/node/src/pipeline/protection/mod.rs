//! Finds the level of protection that this node enforces without users, and applies it to requests and watches.

pub(crate) mod inherit;
pub(crate) mod start;

use crate::event::Action;
use crate::host::groups::Groups;
use crate::request::Request;
use crate::request::rights::closed;
use alloc::vec::Vec;
use any_model::purpose::RequestPurpose;
use metadata::protection::{AccessConfig, Protection};
use metadata::users::{Caller, Users};
use model::Forbidden;

/// Combines this node's configuration with what it knows of its cluster.
#[derive(Debug, Default)]
pub(crate) struct Enforcer {
    config: AccessConfig,
    /// The level that the driver has; `None` while this node cannot know it.
    published: Option<Protection>,
}

impl Enforcer {
    pub(crate) const fn new(config: AccessConfig) -> Self {
        Self { config, published: None }
    }

    /// The level by the configuration and the metadata alone.
    fn declared(&self, groups: &Groups) -> Protection {
        self.config.enforced(groups.users().map_or(Protection::Closed, Users::protection))
    }

    /// The level that this node enforces; `None` until [`inherit`] has recorded the level of data from version 1.
    fn level(&self, groups: &Groups) -> Option<Protection> {
        let level = self.declared(groups);
        let may_rise = groups.metadata().is_some_and(|it| it.inherits_protection());
        (level == Protection::Closed || !may_rise).then_some(level)
    }

    /// The level that decides on this purpose. Version 1 protected only administration, so only that is refused while the
    /// inherited level is unknown.
    pub(crate) fn level_for(&self, groups: &Groups, purpose: RequestPurpose) -> Protection {
        if purpose == RequestPurpose::Administration {
            self.level(groups).unwrap_or(Protection::Closed)
        } else {
            self.declared(groups)
        }
    }

    /// Checks a request. One that an API has permitted gets the caller that the metadata accepts for it.
    pub(super) fn check(&self, groups: &Groups, request: &mut Request) -> Result<(), Forbidden> {
        if closed::is_administrator(&request.caller) {
            return Ok(());
        }
        if closed::is_permitted_by_api(request) {
            request.caller = Caller::PERMITTED_BY_API;
            return Ok(());
        }
        let purpose = closed::purpose_of(&request.body);
        closed::check(self.level_for(groups, purpose), purpose)
    }

    /// Whether a request must wait for the inherited level, which decides whether it is allowed.
    pub(super) fn awaits_level(&self, groups: &Groups, request: &Request) -> bool {
        self.level(groups).is_none()
            && groups.users().is_some_and(|it| !it.enabled())
            && closed::purpose_of(&request.body) == RequestPurpose::Administration
            && !closed::is_administrator(&request.caller)
            && !closed::is_permitted_by_api(request)
    }

    /// Passes a changed level to the driver.
    pub(crate) fn publish(
        &mut self,
        groups: &Groups,
        are_users_trusted: bool,
        out: &mut Vec<Action>,
    ) {
        // The front end refuses by a known level. It must not refuse the users of which a restarted node has yet to learn.
        let level = if are_users_trusted { self.level(groups) } else { None };
        if self.published != level {
            self.published = level;
            out.push(Action::Protection(level));
        }
    }
}
