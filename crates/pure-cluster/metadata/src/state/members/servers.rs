//! Presents the members as a ZooKeeper-style list of numbered servers, and applies changes to that
//! list. See docs/design/apis.md.
//!
//! A ZooKeeper `reconfig` can add, remove and demote several servers in a single call. Doing all of
//! that at once could leave a group without a quorum that has its data. A reconfiguration therefore
//! only records the desired state, and the planner then moves votes and shards one at a time.
//!
//! ```text
//!   zoo.cfg or reconfig --> Listed --reconfig--> Demoted or Leaving
//! ```

use super::{CurrentEntry, Membership};
use crate::member::ListingState::{Demoted, Leaving, Listed, Unconfirmed};
use crate::member::{Listing, ListingState, Member, MemberError, Presence, Role, new_member};
use crate::state::keyspaces::Keyspaces;
use crate::state::risks::v1;
use crate::version::Version;
use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;
use base::NodeId;
use base::limits::LEARNERS_MAX;
use model::servers::{self, Reconfiguration, Server, ServerList, address_of};

impl Membership {
    /// Builds the server list. `awaits_replicas` returns true for a member that is still due to
    /// receive a replica.
    pub(in crate::state) fn server_list(
        &self,
        version: Version,
        awaits_replicas: impl Fn(NodeId) -> bool,
    ) -> ServerList {
        let is_arriving = |it: &Member| {
            // An observer may be running before the metadata records that, and the list does not
            // show its promotion yet.
            let is_expected = it.has_started() || it.role == Role::Learner;
            is_expected && it.presence != Presence::Dead && self.is_arriving(it.id)
                || it.is_up() && (self.awaits_vote(it.id) || awaits_replicas(it.id))
        };
        let members = self.shown();
        let arriving = numbered(&members).into_iter().filter(|(_, it)| is_arriving(it));
        ServerList {
            version: self.list_changed.0,
            servers: self.servers(version),
            is_shrinking: self.is_shrinking(),
            arriving: arriving.map(|(number, _)| number).collect(),
        }
    }

    /// Updates the version of the server list if this entry has changed the list from `before`.
    pub(in crate::state) fn update_list_version(&mut self, entry: CurrentEntry, before: &[Server]) {
        if self.servers(entry.version) != before {
            self.list_changed = entry.index;
        }
    }

    /// Returns true if `node` has been removed, and no other member is being removed or demoted.
    pub fn is_last_to_leave(&self, node: NodeId) -> bool {
        self.gone(node).is_some()
            && !self.all().any(Member::is_vacating)
            && self.departing().all(|it| it.id == node)
    }

    fn is_shrinking(&self) -> bool {
        self.all().any(Member::is_vacating) || self.departing().next().is_some()
    }

    pub(in crate::state) fn servers(&self, version: Version) -> Vec<Server> {
        // Cluster version 1 shows the result of a reconfiguration immediately, and the list's
        // version reflects what is shown.
        let shows_intent = version < Version::V2;
        let mut servers = Vec::new();
        for (number, member) in numbered(&self.shown()) {
            if member.is_in(Unconfirmed) || shows_intent && member.is_in(Leaving) {
                continue;
            }
            servers.push(Server {
                number,
                peer_url: member.peer_urls.first().cloned().unwrap_or_default(),
                is_observer: member.role == Role::Learner || shows_intent && member.is_in(Demoted),
                details: member.listing.as_ref().map(|it| it.details.clone()).unwrap_or_default(),
            });
        }
        servers
    }

    fn member_at(&self, server: &Server) -> Option<&Member> {
        self.all().find(|it| has_address(&it.peer_urls, server.address()))
    }

    fn has_number(&self, number: u64) -> bool {
        self.all().any(|it| it.listing.as_ref().is_some_and(|it| it.number == number))
    }

    /// Rejects a new member if its address is taken, or if its listing comes from a `zoo.cfg` that
    /// predates a membership change.
    pub fn check_new_member(&self, member: &Member) -> Result<(), MemberError> {
        self.check_urls_unused(member.id, &member.peer_urls)?;
        let Some(listing) = &member.listing else { return Ok(()) };
        let was_removed =
            |url: &String| self.gone.values().any(|urls| has_address(urls, address_of(url)));
        let is_stale = self.has_number(listing.number) || member.peer_urls.iter().any(was_removed);
        if is_stale { Err(MemberError::IdTaken) } else { Ok(()) }
    }

    /// Returns the member whose listing would be set or confirmed by this line of a voter's
    /// `zoo.cfg`.
    pub(in crate::state) fn confirmed_by(&self, server: &Server) -> Option<NodeId> {
        let member = self.member_at(server).filter(|_| server.fits())?;
        let is_due = match &member.listing {
            None => !self.has_number(server.number),
            Some(it) => it.state == Unconfirmed && it.number == server.number && member.is_up(),
        };
        is_due.then_some(member.id)
    }

    /// Applies the server lines from a voter's `zoo.cfg`. This never adds a member, and never
    /// changes one that is already listed.
    pub(in crate::state) fn confirm(&mut self, entry: CurrentEntry, servers: &[Server]) {
        for server in servers {
            let Some(node) = self.confirmed_by(server) else { continue };
            if !server.is_observer && self.get(node).is_some_and(|it| it.is_in(Unconfirmed)) {
                self.set_role(entry, node, Role::Standby);
                self.mark_newcomer(node);
            }
            self.set_listing(node, server, Listed);
        }
    }

    /// Applies a change to the server list atomically. The IDs of new members are derived from
    /// `seed`.
    pub(in crate::state) fn reconfigure(
        &mut self,
        entry: CurrentEntry,
        change: &Reconfiguration,
        seed: u64,
        keyspaces: &Keyspaces,
    ) -> Result<(), MemberError> {
        if self.is_shrinking() {
            return Err(MemberError::ListChanging);
        }
        if change.version.is_some_and(|it| it != self.list_changed.0) {
            return Err(MemberError::ListChanged);
        }
        if !change.joining.iter().all(Server::fits) {
            return Err(MemberError::TooManyMembers);
        }
        let mut new = self.clone();
        // Give every member an explicit number, so that numbers no longer depend on who else is a
        // member.
        for (number, member) in numbered(self.all()) {
            let is_leaving = match &change.leaving {
                servers::Leaving::These(numbers) => numbers.contains(&number),
                servers::Leaving::All => !member.is_in(Unconfirmed),
            };
            let first = Listing { number, state: Listed, details: String::new() };
            let mut listing = member.listing.clone().unwrap_or(first);
            listing.state = if is_leaving { Leaving } else { listing.state };
            new.current.entry(member.id).and_modify(|it| it.listing = Some(listing));
        }
        for server in &change.joining {
            new.put_server(entry, server, seed)?;
        }
        if entry.version < Version::V2 {
            v1::check_participants(self, &new, keyspaces)?;
        }
        let observers = new.all().filter(|it| it.role == Role::Learner || it.is_in(Demoted));
        if observers.count() > LEARNERS_MAX {
            return Err(MemberError::TooManyLearners);
        }
        // Drain the vacating members in this same entry, so that no other drain relies on them.
        let vacating = new.all().filter(|it| it.is_vacating() && it.role != Role::Learner);
        for node in vacating.map(|it| it.id).collect::<Vec<_>>() {
            new.drain(node, true);
        }
        base::invariant!(I238, new.voters() == self.voters());
        *self = Self { list_changed: entry.index, ..new };
        Ok(())
    }

    /// Marks a member as leaving, provided that at least `kept` running voters remain.
    ///
    /// Members leave one at a time. This ensures that simultaneous requests do not each count on
    /// the other member staying, and that no earlier departure depends on a member whose request is
    /// rejected.
    pub(in crate::state) fn retire(
        &mut self,
        entry: CurrentEntry,
        node: NodeId,
        kept: u64,
        keyspaces: &Keyspaces,
    ) -> Result<(), MemberError> {
        let found = numbered(self.all()).into_iter().find(|(_, it)| it.id == node);
        let (number, member) = found.ok_or(MemberError::Unknown)?;
        if member.is_in(Leaving) {
            return Ok(());
        }
        if self.is_shrinking() {
            return Err(MemberError::ListChanging);
        }
        // If there is a vacancy among the voters, any remaining standby is evidently not able to
        // fill it yet.
        let can_vote = |it: &Member| {
            it.role == Role::Voter || it.role == Role::Standby && !self.has_free_vote()
        };
        let stays = |it: &&Member| {
            it.id != node
                && it.is_up()
                && can_vote(it)
                && !self.is_arriving(it.id)
                && !self.is_drained(it.id)
        };
        if (self.all().filter(stays).count() as u64) < kept {
            return Err(MemberError::TooFewStarted);
        }
        let leaving = servers::Leaving::These(Vec::from([number]));
        let change = Reconfiguration { version: None, joining: Vec::new(), leaving };
        self.reconfigure(entry, &change, 0, keyspaces)?;
        self.retired.insert(node);
        Ok(())
    }

    fn put_server(
        &mut self,
        entry: CurrentEntry,
        server: &Server,
        seed: u64,
    ) -> Result<(), MemberError> {
        let Some(member) = numbered(self.all()).get(&server.number).map(|it| (*it).clone()) else {
            let member = new_member(server, seed);
            let node = member.id;
            self.join(entry, member)?;
            self.set_listing(node, server, Listed);
            return Ok(());
        };
        if !has_address(&member.peer_urls, server.address()) {
            self.relocate(member.id, Vec::from([server.peer_url.clone()]))?;
        }
        if member.role == Role::Learner && !server.is_observer {
            self.set_role(entry, member.id, Role::Standby);
        }
        let is_demoted = member.role != Role::Learner && server.is_observer;
        self.set_listing(member.id, server, if is_demoted { Demoted } else { Listed });
        Ok(())
    }

    fn set_listing(&mut self, node: NodeId, server: &Server, state: ListingState) {
        let listing = Listing { number: server.number, state, details: server.details.clone() };
        self.current.entry(node).and_modify(|it| it.listing = Some(listing));
    }

    /// Turns a demoted member into a learner, once it has given up its vote and its shards.
    pub(in crate::state) fn demote(
        &mut self,
        entry: CurrentEntry,
        node: NodeId,
        keyspaces: &Keyspaces,
    ) {
        let is_due = |it: &Member| it.is_in(Demoted) && it.role == Role::Standby;
        if self.get(node).is_some_and(is_due) && !keyspaces.has_holder(node) {
            self.drain(node, false);
            self.set_role(entry, node, Role::Learner);
            self.mark_listed(node);
        }
    }

    /// Marks a member as listed with its current role, unless it is leaving.
    pub(super) fn mark_listed(&mut self, node: NodeId) {
        let listing = self.current.get_mut(&node).and_then(|it| it.listing.as_mut());
        listing.into_iter().filter(|it| it.state != Leaving).for_each(|it| it.state = Listed);
    }
}

fn has_address(urls: &[String], address: &str) -> bool {
    urls.iter().any(|url| address_of(url) == address)
}

/// Returns all members by server number. A member without a listing gets the number at the end of
/// its name, or else the lowest unused number.
fn numbered<'a>(members: impl IntoIterator<Item = &'a Member>) -> BTreeMap<u64, &'a Member> {
    let members = Vec::from_iter(members);
    let mut numbered: BTreeMap<u64, &Member> =
        members.iter().filter_map(|it| Some((it.listing.as_ref()?.number, *it))).collect();
    let mut others = Vec::new();
    for member in members.into_iter().filter(|it| it.listing.is_none()) {
        let digits = member.name.rsplit(|it: char| !it.is_ascii_digit()).next();
        let own = digits.and_then(|it| it.parse::<u32>().ok()).map(u64::from);
        match own.filter(|number| !numbered.contains_key(number)) {
            Some(number) => _ = numbered.insert(number, member),
            None => others.push(member),
        }
    }
    let free = (1..).filter(|number| !numbered.contains_key(number));
    let others: Vec<_> = free.zip(others).collect();
    numbered.extend(others);
    numbered
}
