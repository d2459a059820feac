//! Enforces the cluster's *protection level*, which restricts anonymous requests and watches while
//! authentication is disabled.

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

/// Derives the protection level from this node's configuration and the cluster metadata.
#[derive(Debug, Default)]
pub(crate) struct Enforcer {
    config: AccessConfig,
    /// The level that was last passed to the driver, or `None` while the level is unknown.
    published: Option<Protection>,
}

impl Enforcer {
    pub(crate) const fn new(config: AccessConfig) -> Self {
        Self { config, published: None }
    }

    /// Returns the level set by the configuration and the metadata, ignoring any level that has yet
    /// to be inherited.
    fn declared(&self, groups: &Groups) -> Protection {
        self.config.enforced(groups.users().map_or(Protection::Closed, Users::protection))
    }

    /// Returns the level that this node enforces, or `None` until [`inherit`] has recorded the
    /// level for data from version 1.
    fn level(&self, groups: &Groups) -> Option<Protection> {
        let level = self.declared(groups);
        let may_rise = groups.metadata().is_some_and(|it| it.inherits_protection());
        (level == Protection::Closed || !may_rise).then_some(level)
    }

    /// Returns the level that applies to requests with the given purpose. Version 1 only protected
    /// administrative requests, so only those are rejected while the inherited level is unknown.
    pub(crate) fn level_for(&self, groups: &Groups, purpose: RequestPurpose) -> Protection {
        if purpose == RequestPurpose::Administration {
            self.level(groups).unwrap_or(Protection::Closed)
        } else {
            self.declared(groups)
        }
    }

    /// Checks a request against the protection level. If an API has already authorized the request,
    /// its caller is replaced with one that the metadata group accepts.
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

    /// Returns true if a request cannot be checked until the inherited level is known.
    pub(super) fn awaits_level(&self, groups: &Groups, request: &Request) -> bool {
        self.level(groups).is_none()
            && groups.users().is_some_and(|it| !it.enabled())
            && closed::purpose_of(&request.body) == RequestPurpose::Administration
            && !closed::is_administrator(&request.caller)
            && !closed::is_permitted_by_api(request)
    }

    /// Notifies the driver if the level has changed.
    pub(crate) fn publish(
        &mut self,
        groups: &Groups,
        are_users_trusted: bool,
        out: &mut Vec<Action>,
    ) {
        // The front end rejects requests based on this level. Withhold it until the auth state is
        // trusted, or a restarted node could reject users that it has not learned of yet.
        let level = if are_users_trusted { self.level(groups) } else { None };
        if self.published != level {
            self.published = level;
            out.push(Action::Protection(level));
        }
    }
}
