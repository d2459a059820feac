//! Updates the discovered members from a member list, and verifies their addresses.

use super::member::{Link, MemberEntry, MemberKey, MemberState};
use super::table::Members;
use super::v1::Overlap;
use alloc::collections::BTreeMap;
use alloc::{string::String, sync::Arc, vec::Vec};
use base::mutant;
use proto::etcdserverpb::MemberListResponse;

/// The maximum number of members that a client accepts from a member list.
const LISTED_MAX: usize = 1_024;

/// The member list as reported by one member.
#[derive(Debug, Default)]
pub struct MemberListing {
    /// The client URLs of each voter, keyed by member ID.
    pub voters: BTreeMap<u64, Vec<String>>,
    /// The ID of the member that returned the list.
    pub responder: Option<u64>,
    /// The address from which the list was fetched.
    pub source: Option<MemberKey>,
}

/// A request to identify the member at an address. The driver must pass every probe back to
/// [`Members::on_probed`].
#[derive(Debug)]
pub struct MemberProbe<L> {
    /// The link to the address being probed.
    pub link: Arc<L>,
    key: MemberKey,
    expected: u64,
    is_recall: bool,
}

/// The result of a probe that received a response.
#[derive(Debug)]
pub enum ProbeResponse {
    /// The member with this ID responded.
    Member(u64),
    /// The member with this ID responded, but rejected the auth token. A new member does not
    /// recognize tokens issued before it joined.
    Rejection(u64),
    /// The server has the cluster identity that the agent follows.
    SameIdentity,
    /// The server has no cluster identity, and lists the members with these IDs.
    Lists(Vec<u64>),
}

impl MemberListing {
    /// Converts an etcd `MemberList` response.
    #[must_use]
    pub fn new(list: MemberListResponse, source: Option<MemberKey>) -> Self {
        let voters = list.members.into_iter().filter(|it| !it.is_learner);
        let voters = voters.map(|it| (it.id, it.client_urls)).collect();
        Self { voters, responder: list.header.map(|it| it.member_id), source }
    }
}

impl<L: Link> Members<L> {
    /// Adds the servers known from the agent's previous run.
    pub fn remember(&mut self, voters: BTreeMap<u64, Vec<String>>) {
        self.replace(
            &MemberListing { voters, ..MemberListing::default() },
            MemberState::Remembered,
        );
    }

    /// Adds a server that an operator has joined a running agent to. The server must have responded
    /// already.
    ///
    /// The agent's first address is treated as configured. Any other address is kept until it is
    /// absent from a member list.
    pub fn join(&mut self, link: L) {
        if self.entries.is_empty() {
            self.configured = 1;
        }
        if let Some(known) = self.entries.values_mut().find(|it| it.link.url() == link.url()) {
            known.state = MemberState::Serving;
        } else if self.entries.len() < self.configured + LISTED_MAX {
            self.entries.insert(self.next_key, MemberEntry::new(link, MemberState::Serving));
            self.next_key.0 += 1;
        }
    }

    /// Records the result of a probe, and returns the addresses that have become eligible for
    /// calls.
    pub fn on_probed(
        &mut self,
        probe: MemberProbe<L>,
        response: Option<ProbeResponse>,
    ) -> Vec<Arc<L>> {
        let overlap = match response {
            None => Overlap::None,
            Some(ProbeResponse::Rejection(_)) if mutant!(RefusedProbeIgnored, false, true) => {
                Overlap::None
            }
            Some(ProbeResponse::Member(id) | ProbeResponse::Rejection(id))
                if id != probe.expected =>
            {
                // The address of a failed member now belongs to another machine.
                if !self.is_configured(probe.key) {
                    self.set_state(probe.key, MemberState::Unverified);
                }
                Overlap::None
            }
            Some(ProbeResponse::Lists(ids)) => Overlap::between(&ids, &self.listed),
            Some(_) => Overlap::Majority,
        };
        let mut verified = Vec::from_iter((overlap == Overlap::Majority).then_some(probe.key));
        if probe.is_recall {
            verified.extend(self.recall.on_probed(probe.key, overlap));
        }
        verified.into_iter().filter_map(|key| self.verify(key)).collect()
    }

    /// Marks an address as eligible for calls. Returns its link if it was not eligible before.
    pub(crate) fn verify(&mut self, key: MemberKey) -> Option<Arc<L>> {
        let entry = self.entries.get_mut(&key)?;
        let is_new = !entry.is_trusted();
        entry.state = MemberState::Serving;
        is_new.then(|| Arc::clone(&entry.link))
    }

    /// Replaces the discovered members with those in `listing`. New addresses start in `state`.
    pub(crate) fn replace(&mut self, listing: &MemberListing, state: MemberState) {
        let voters = listing.voters.iter().take(LISTED_MAX);
        let listed = voters.map(|(id, urls)| (*id, self.find_or_add(urls, state))).collect();
        for key in core::mem::replace(&mut self.listed, listed).into_values().flatten() {
            // The configured address of a removed member is kept, but calls must try the current
            // members before waiting on it.
            if !self.listed.values().any(|it| *it == Some(key)) {
                self.set_state(key, MemberState::Unresponsive);
            }
        }
        self.entries.retain(|key, _| {
            key.0 < self.configured || self.listed.values().any(|it| *it == Some(*key))
        });
        self.alias = None;
        if listing.source.is_some_and(|key| self.is_configured(key)) {
            let advertised = listing.responder.and_then(|id| *self.listed.get(&id)?);
            self.alias = advertised.filter(|key| !self.is_configured(*key));
        }
    }

    /// Returns probes for the listed members that are not serving. A recall probes all listed
    /// members, unless the previous recall is still in progress.
    pub(crate) fn probes(&mut self, is_recall: bool) -> Vec<MemberProbe<L>> {
        let mut probes = Vec::new();
        if is_recall && self.recall.pending > 0 {
            return probes;
        }
        for (&expected, key) in &self.listed {
            if let Some(key) = *key
                && let Some(entry) = self.entries.get(&key)
                && (is_recall || entry.state != MemberState::Serving)
            {
                probes.push(MemberProbe {
                    link: Arc::clone(&entry.link),
                    key,
                    expected,
                    is_recall,
                });
                self.recall.pending += usize::from(is_recall);
            }
        }
        probes
    }

    /// Returns the key of a member's address, adding the address if it is new. A client configured
    /// for TLS never adds a URL without TLS, since that would send its token in plain text.
    fn find_or_add(&mut self, urls: &[String], state: MemberState) -> Option<MemberKey> {
        let model = self.links().next()?;
        let is_secure = self.links().any(|it| it.has_tls(it.url()));
        // Use only the first suitable URL. The others may be identical for all members, such as a
        // loopback address.
        let url = urls.iter().find(|url| model.has_tls(url) == is_secure)?;
        for (key, entry) in &self.entries {
            if address(url) == address(entry.link.url()) {
                return Some(*key);
            }
        }
        let link = model.sibling(url)?;
        let key = self.next_key;
        self.next_key.0 += 1;
        self.entries.insert(key, MemberEntry::new(link, state));
        Some(key)
    }
}

fn address(url: &str) -> &str {
    url.split_once("://").map_or(url, |(_, address)| address).trim_end_matches('/')
}
