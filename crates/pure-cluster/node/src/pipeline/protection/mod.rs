//! Finds the level of protection that this node enforces without users, and applies it to requests and watches.

pub(crate) mod start;
pub(crate) mod v1;

use crate::event::Action;
use crate::host::ReplicaHost;
use crate::host::groups::Groups;
use crate::request::Request;
use crate::request::rights::closed;
use alloc::vec::Vec;
use any_model::purpose::RequestPurpose;
use base::Time;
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

    /// The level that this node enforces; `None` if that depends on data which it does not know.
    fn level(&self, host: &ReplicaHost, now: Time) -> Option<Protection> {
        match self.declared(&host.groups) {
            Protection::Open => v1::level(host, now).map(|it| self.config.enforced(it)),
            closed => Some(closed),
        }
    }

    /// The level that decides on this purpose. Data that [`v1`] does not know yet blocks only administration.
    pub(crate) fn level_for(
        &self,
        host: &ReplicaHost,
        now: Time,
        purpose: RequestPurpose,
    ) -> Protection {
        if purpose == RequestPurpose::Administration {
            return self.level(host, now).unwrap_or(Protection::Closed);
        }
        self.level(host, now).unwrap_or_else(|| self.declared(&host.groups))
    }

    /// Checks a request. One that an API has permitted gets the caller that the metadata accepts for it.
    pub(super) fn check(
        &self,
        host: &ReplicaHost,
        now: Time,
        request: &mut Request,
    ) -> Result<(), Forbidden> {
        if closed::is_administrator(&request.caller) {
            return Ok(());
        }
        if closed::is_permitted_by_api(request) {
            request.caller = Caller::PERMITTED_BY_API;
            return Ok(());
        }
        if self.depends_on_data(&host.groups, request)
            && (v1::is_orphan(&host.groups, request.group())
                || v1::names_staging(&host.groups, request))
        {
            return Err(Forbidden::Closed);
        }
        let purpose = closed::purpose_of(&request.body);
        closed::check(self.level_for(host, now, purpose), purpose)
    }

    /// Whether only the rule of [`v1`] can refuse a request.
    pub(super) fn depends_on_data(&self, groups: &Groups, request: &Request) -> bool {
        groups.metadata().is_some_and(|it| it.has_v1_protection() && !it.users().enabled())
            && self.declared(groups) == Protection::Open
            && closed::purpose_of(&request.body) == RequestPurpose::Administration
            && !closed::is_administrator(&request.caller)
            && !closed::is_permitted_by_api(request)
    }

    /// Passes a changed level to the driver.
    pub(crate) fn publish(
        &mut self,
        host: &ReplicaHost,
        now: Time,
        are_users_trusted: bool,
        out: &mut Vec<Action>,
    ) {
        // The front end refuses by a known level. It must not refuse the users of which a restarted node has yet to learn.
        let level = if are_users_trusted { self.level(host, now) } else { None };
        if self.published != level {
            self.published = level;
            out.push(Action::Protection(level));
        }
    }
}
