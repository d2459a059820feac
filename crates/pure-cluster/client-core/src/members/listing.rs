//! Replaces the discovered members by those of a list, and verifies their addresses.

use super::member::{Link, MemberEntry, MemberKey, MemberState};
use super::table::Members;
use super::v1::Overlap;
use alloc::collections::BTreeMap;
use alloc::{string::String, sync::Arc, vec::Vec};
use base::mutant;
use proto::etcdserverpb::MemberListResponse;

/// The most members that a client takes from a list.
const LISTED_MAX: usize = 1_024;

/// The members as one of them lists them.
#[derive(Debug, Default)]
pub struct MemberListing {
    /// The client URLs of each voter, by its id.
    pub voters: BTreeMap<u64, Vec<String>>,
    /// The id of the member that has responded.
    pub responder: Option<u64>,
    /// The address at which it has responded.
    pub source: Option<MemberKey>,
}

/// Asks who is at an address. The driver must give each probe back to [`Members::on_probed`].
#[derive(Debug)]
pub struct MemberProbe<L> {
    /// The way to the address.
    pub link: Arc<L>,
    key: MemberKey,
    expected: u64,
    is_recall: bool,
}

/// Who has responded to a probe.
#[derive(Debug)]
pub enum ProbeAnswer {
    /// The member with this id.
    Member(u64),
    /// The member with this id, which has refused the auth token. A new member knows no token that is older than itself.
    Refusal(u64),
    /// A server with the identity that the agent follows.
    SameIdentity,
    /// A server without an identity, which lists the members with these ids.
    Lists(Vec<u64>),
}

impl MemberListing {
    /// Reads the response of etcd's API.
    #[must_use]
    pub fn new(list: MemberListResponse, source: Option<MemberKey>) -> Self {
        let voters = list.members.into_iter().filter(|it| !it.is_learner);
        let voters = voters.map(|it| (it.id, it.client_urls)).collect();
        Self { voters, responder: list.header.map(|it| it.member_id), source }
    }
}

impl<L: Link> Members<L> {
    /// Adds the servers of an agent's last run.
    pub fn remember(&mut self, voters: BTreeMap<u64, Vec<String>>) {
        self.replace(
            &MemberListing { voters, ..MemberListing::default() },
            MemberState::Remembered,
        );
    }

    /// Adds a server that an operator has named while the agent runs, and that has responded. The first address of an agent
    /// counts as configured. Any other stays until a listing lacks it.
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

    /// Records the end of a probe, and returns the addresses that get calls from now on.
    pub fn on_probed(&mut self, probe: MemberProbe<L>, answer: Option<ProbeAnswer>) -> Vec<Arc<L>> {
        let overlap = match answer {
            None => Overlap::None,
            Some(ProbeAnswer::Refusal(_)) if mutant!(RefusedProbeIgnored, false, true) => {
                Overlap::None
            }
            Some(ProbeAnswer::Member(id) | ProbeAnswer::Refusal(id)) if id != probe.expected => {
                // Another machine has inherited the address of a member that has failed.
                if !self.is_configured(probe.key) {
                    self.set_state(probe.key, MemberState::Unverified);
                }
                Overlap::None
            }
            Some(ProbeAnswer::Lists(ids)) => Overlap::between(&ids, &self.listed),
            Some(_) => Overlap::Majority,
        };
        let mut verified = Vec::from_iter((overlap == Overlap::Majority).then_some(probe.key));
        if probe.is_recall {
            verified.extend(self.recall.on_probed(probe.key, overlap));
        }
        verified.into_iter().filter_map(|key| self.verify(key)).collect()
    }

    /// Lets an address get calls, and returns it if it got none before.
    pub(crate) fn verify(&mut self, key: MemberKey) -> Option<Arc<L>> {
        let entry = self.entries.get_mut(&key)?;
        let is_new = !entry.is_trusted();
        entry.state = MemberState::Serving;
        is_new.then(|| Arc::clone(&entry.link))
    }

    /// Takes the members of a list. A new address begins in `state`.
    pub(crate) fn replace(&mut self, listing: &MemberListing, state: MemberState) {
        let voters = listing.voters.iter().take(LISTED_MAX);
        let listed = voters.map(|(id, urls)| (*id, self.find_or_add(urls, state))).collect();
        for key in core::mem::replace(&mut self.listed, listed).into_values().flatten() {
            // The configured address of a removed member stays, but a wait there must not precede the present members.
            if !self.listed.values().any(|it| *it == Some(key)) {
                self.set_state(key, MemberState::Silent);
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

    /// Probes for the listed members that do not serve. A recall asks all, unless the last one is still under way.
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

    /// A client that was configured for TLS adds no URL without it, or its token would travel in plain text.
    fn find_or_add(&mut self, urls: &[String], state: MemberState) -> Option<MemberKey> {
        let model = self.links().next()?;
        let is_secure = self.links().any(|it| it.has_tls(it.url()));
        // Only one URL counts: the further ones may be the same for all members, such as one on loopback.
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
