//! Passes each input to the state that handles it, and orders the output: nothing is acted on before it is stored.

use crate::action::{BootPlan, End, LogLevel, StartAction, StartProblem};
use crate::config::{Lookup, Return, StartConfig, overlap};
use crate::context::{ProcessIdentity, StartContext};
use crate::member::{LinkRefusal, RunningMember};
use crate::message::{
    AclProof, Answer, AskOutcome, ClusterListing, Credential, Introduction, Question, SeedOutcome,
};
use crate::record::{FoundDirectory, KnownMember, StartRecord, StartState};
use crate::search::{Past, Search};
use crate::view::LaneView;
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use base::{GroupId, Index, NodeId, Time};
use core::time::Duration;
use model::servers::{Server, is_wildcard};
use node::event::{Event, Joining, MemberChange, Peer, StartStatus};
use node::lane::Lane;
use node::lane::boot::Origin;
use node::peer::hello::Hello;

/// How often a node asks.
const ROUND: Duration = Duration::from_millis(500);
/// How often a member stores the progress of its peers, if that has changed.
const STORE_INTERVAL: Duration = Duration::from_secs(10);
/// After a run of this length a cluster is in use, and a stray node of an abandoned one must not stop it.
const DISPUTE_TIME: Duration = Duration::from_secs(600);

/// The start of one node. After each input the driver calls [`Self::poll`], and again at [`Self::deadline`].
#[derive(Debug)]
pub struct Startup {
    cx: StartContext,
    /// While the node is no member.
    search: Option<Search>,
    /// While its lane runs.
    node: Option<RunningMember>,
    /// The node that the directory had before this process.
    found: Option<Origin>,
    began: Time,
    next_round: Time,
    is_resolving: bool,
    /// The client addresses at which a call is under way.
    listing: BTreeSet<String>,
    /// The record that was last given to the driver, and when.
    stored: StartRecord,
    stored_at: Time,
    is_storing: bool,
    has_store_failed: bool,
    /// What the lane was last told.
    start_status: StartStatus,
    /// Whether the driver has been told to boot or to end.
    has_decided: bool,
    /// The address of a member of an earlier cluster that has called.
    disputed_by: Option<String>,
    /// Whether a removal that the node learns of may be older than this process.
    may_be_removed: bool,
    /// Whether the `zoo.cfg` has been read again.
    has_new_servers: bool,
}

impl Startup {
    /// The machine of a process that has found this directory.
    #[must_use]
    pub fn new(
        config: StartConfig,
        directory: FoundDirectory,
        process: ProcessIdentity,
        now: Time,
    ) -> Self {
        let FoundDirectory { mut origin, record, is_former } = directory;
        let disk = origin.as_ref().map(|it| it.incarnation);
        let record = record.filter(|it| it.incarnation == disk).unwrap_or_default();
        let mut cx = StartContext::new(config, process, record, now);
        cx.lookup = (!cx.config.policy.has_seeds).then(Lookup::default);
        let mut search = None;
        if let Some(mut former) = origin.take_if(|_| is_former) {
            former
                .members
                .extend(core::mem::take(&mut cx.record).peers(former.node).unwrap_or_default());
            search = Some(Search::new(Past::Removed(former), now));
        } else if origin.is_none() {
            search = Some(Search::new(Past::Nothing, now));
        } else {
            cx.decision = Some(StartAction::Boot(BootPlan::AsConfigured));
            // A refusal holds for every later start.
            cx.enter(cx.record.state.clone());
        }
        Self {
            search,
            node: None,
            may_be_removed: origin.is_some(),
            found: origin,
            began: now,
            next_round: now,
            is_resolving: false,
            listing: BTreeSet::new(),
            stored: cx.record.clone(),
            stored_at: now,
            is_storing: false,
            has_store_failed: false,
            start_status: StartStatus::default(),
            has_decided: false,
            disputed_by: None,
            has_new_servers: false,
            cx,
        }
    }

    /// The record as it is now. A driver stores it when a lane stops.
    #[must_use]
    pub const fn record(&self) -> &StartRecord {
        &self.cx.record
    }

    /// For [`node::lane::boot::BootOptions::known_peers`].
    #[must_use]
    pub fn known_peers(&self) -> Option<Vec<Peer>> {
        let is_same_member = self.search.is_none() && self.node.is_none();
        self.cx.record.peers(self.found.as_ref().filter(|_| is_same_member)?.node)
    }

    /// Takes a lane that was just booted, and has handled no event. The driver performs what is appended to `out`.
    pub fn on_booted(
        &mut self,
        now: Time,
        origin: Origin,
        lane: &mut Lane,
        out: &mut Vec<node::event::Action>,
    ) {
        let cx = &mut self.cx;
        cx.now = now;
        cx.decision = None;
        self.has_decided = false;
        self.is_resolving = false;
        self.listing.clear();
        // The lane replays its log at its first event.
        self.start_status = StartStatus { is_fenced: true, ..StartStatus::default() };
        lane.step(now, Event::StartStatus(self.start_status.clone().into()), out);
        let view = LaneView::of(lane, now);
        if cx.record.incarnation != Some(origin.incarnation) {
            let has_data =
                view.applied > Index::ZERO || lane.applied(GroupId::DEFAULT) > Some(Index::ZERO);
            let state = match cx.record.state {
                _ if origin.has_joined => StartState::Member,
                // The call has come while the lane was booted.
                StartState::Joining if self.found.is_none() => StartState::Joining,
                // It was restored, has run without a record, or has lost that.
                _ if view.may_vote && self.found.is_some() && has_data => StartState::Member,
                _ => StartState::Founding,
            };
            cx.record = StartRecord {
                incarnation: Some(origin.incarnation),
                state,
                identity: cx.joined_identity.take(),
                ..StartRecord::default()
            };
        }
        if cx.record.members.is_empty() {
            for Peer { id, name, urls, .. } in origin.members.clone() {
                if id == origin.node {
                    let is_new = self.found.as_ref() != Some(&origin);
                    cx.record.configured.clone_from(if is_new {
                        &cx.config.peer_urls
                    } else {
                        &urls
                    });
                }
                cx.record.members.insert(
                    id,
                    KnownMember { name, recorded: urls, is_voter: true, ..KnownMember::default() },
                );
            }
        }
        self.search = Some(Search::new(Past::Founder(origin.clone()), now));
        self.follow_founding(&origin, &view);
        let node = self.node.insert(RunningMember::new(&mut self.cx, origin, view));
        // Links are faster, unless the node has moved.
        self.next_round = if node.waits_at().is_some() { now } else { now + ROUND };
    }

    /// Takes a new view of the lane.
    pub fn on_view(&mut self, now: Time, view: LaneView) {
        self.cx.now = now;
        if let Some(mut node) = self.node.take() {
            self.follow_founding(&node.origin, &view);
            node.on_view(&mut self.cx, view);
            self.node = Some(node);
        }
    }

    fn follow_founding(&mut self, origin: &Origin, view: &LaneView) {
        let cx = &mut self.cx;
        let has_grown = view.incarnations.keys().any(|id| !origin.lists(*id));
        match cx.record.state {
            StartState::Founding | StartState::Joining if !view.may_vote => return,
            StartState::Founding | StartState::Joining => {
                self.began = cx.now;
                cx.enter(self.disputed_by.take().map_or(StartState::Founded, StartState::Disputed));
            }
            StartState::Founded if has_grown || cx.now.since(self.began) >= DISPUTE_TIME => {
                cx.enter(StartState::Member)
            }
            _ => {}
        }
        self.search = None;
    }

    /// The lane has halted, because its node is to be this member.
    pub fn on_replaced(&mut self, joining: Joining) {
        self.cx.joined_identity = self.cx.record.identity;
        self.cx.decision.get_or_insert(StartAction::Boot(BootPlan::Join { joining, token: None }));
    }

    /// The lane has halted, because its member was removed.
    pub fn on_removed(&mut self) {
        let returns = match self.cx.config.policy.after_removal {
            Return::Never => false,
            Return::WhenAdded => true,
            Return::AtStart => self.may_be_removed,
        };
        self.cx.end(End::Removed { returns });
    }

    /// A removal from now on is meant for this process: a quorum has confirmed its member, or it was asked to leave.
    pub const fn on_confirmed(&mut self) {
        self.may_be_removed = false;
    }

    /// The write of [`StartAction::Store`] has ended. A node with a full disk goes on with the record that it had, unless it has moved.
    pub fn on_stored(&mut self, is_durable: bool) {
        self.is_storing = false;
        self.has_store_failed = !is_durable;
        if !is_durable {
            self.stored = StartRecord::default();
        } else if let Some(node) = &mut self.node {
            node.start = self.stored.start;
        }
    }

    /// Takes the lines that the `zoo.cfg` has now.
    pub fn on_servers(&mut self, servers: Vec<Server>) {
        self.cx.config.servers = servers;
        self.has_new_servers = true;
    }

    /// Takes the result of [`StartAction::Resolve`].
    pub fn on_lookup(&mut self, now: Time, lookup: Lookup) {
        self.is_resolving = false;
        if self.cx.lookup.replace(lookup).is_none() {
            self.next_round = now;
        }
    }

    /// Takes the result of [`StartAction::List`].
    pub fn on_seed(&mut self, now: Time, endpoint: String, outcome: SeedOutcome) {
        self.cx.now = now;
        self.listing.remove(&endpoint);
        if let SeedOutcome::Listed(ClusterListing { members, .. })
        | SeedOutcome::Unavailable { members: Some(members), .. } = &outcome
        {
            members.iter().for_each(|it| self.cx.learn(&it.peer_urls));
        }
        if let Some(search) = &mut self.search {
            search.on_seed(&mut self.cx, endpoint, outcome);
        }
    }

    /// Takes the result of [`StartAction::Add`]: the members with this node, if it was added.
    pub fn on_added(&mut self, now: Time, endpoint: String, outcome: SeedOutcome) {
        self.cx.now = now;
        if let Some(search) = &mut self.search {
            search.on_added(&mut self.cx, endpoint, outcome);
        }
    }

    /// Takes the result of an [`StartAction::Ask`] of the time `asked`. Those from before a boot must be dropped.
    pub fn on_outcome(
        &mut self,
        now: Time,
        url: &String,
        asked: Time,
        outcome: &AskOutcome,
        credential: Credential<'_>,
    ) {
        self.cx.now = now;
        if let Some(search) = &mut self.search {
            search.on_outcome(&mut self.cx, url, outcome);
        } else if let Some(node) = &mut self.node {
            node.on_outcome(&mut self.cx, url, asked, outcome, credential);
        }
    }

    /// Answers a node. The driver first makes the change, if there is one, and puts its failure into [`Answer::refusal`].
    pub fn answer(
        &mut self,
        now: Time,
        question: &Question,
        credential: Credential<'_>,
        token: AclProof,
    ) -> (Answer, Option<MemberChange>) {
        self.cx.now = now;
        let mut answer = Answer::default();
        let urls = &question.peer_urls;
        if let Some(node) = &self.node {
            // A node of release 0.1 that has applied its removal no longer knows its URLs.
            let removed = question.asks_if_removed.filter(|_| question.introduction.is_none());
            answer.is_removed = removed.is_some_and(|id| node.view.removed.contains(&NodeId(id)));
            let number = question.number.filter(|_| urls.iter().all(|url| is_wildcard(url)));
            if let Some(url) =
                number.and_then(|it| node.url_of(&self.cx, it)).filter(|url| credential(url))
            {
                return (Answer { peer_url: url, ..answer }, None);
            }
        }
        // A member's certificate is judged by the addresses that this node has for it.
        let is_member = self.search.is_none()
            && question.introduction.as_ref().is_some_and(|it| it.announcement().is_some());
        if !is_member && !urls.iter().any(|url| credential(url)) {
            answer.refusal = format!("the peer certificate covers no host in {}", urls.join(","));
            return (answer, None);
        }
        let mut own = self.introduction();
        // Those may be members of a cluster that once had this address, which a new server would take for its own.
        if question.introduction.as_ref().is_none_or(|it| it.announcement().is_none())
            && self.search.as_ref().is_some_and(Search::has_callers)
        {
            own.contacts.clear();
        }
        answer.introduction = Some(own);
        if let Some((search, caller)) = self.search.as_mut().zip(question.introduction.as_ref()) {
            search.on_question(&mut self.cx, urls, caller);
        }
        let change = self
            .node
            .as_mut()
            .and_then(|it| it.answer(&mut self.cx, question, credential, token, &mut answer));
        (answer, change)
    }

    /// What this process says of itself.
    #[must_use]
    pub fn introduction(&self) -> Introduction {
        match (&self.search, &self.node) {
            (Some(search), _) => search.introduction(&self.cx),
            (None, Some(node)) => node.introduction(&self.cx),
            (None, None) => Introduction::default(),
        }
    }

    /// Whether the node must have no links now.
    #[must_use]
    pub const fn is_fenced(&self) -> bool {
        self.node.is_none() || self.start_status.is_fenced || self.cx.record.state.is_fenced()
    }

    /// Judges a caller that has no certificate and is no peer of the lane, before [`Self::on_hello`] believes it.
    pub fn check_stranger(&self, hello: &Hello) -> Result<(), LinkRefusal> {
        let Some(node) = &self.node else { return Ok(()) };
        // The handshake refuses another cluster's id, and tells the caller why.
        if !node.is_standalone(&self.cx) || hello.cluster != node.origin.cluster {
            return Ok(());
        }
        if hello.registered.is_some() && !node.view.gone.contains(&hello.node) {
            // The operator is told, because it may be true.
            return Err(LinkRefusal::OtherIdentity);
        }
        Err(LinkRefusal::Standalone)
    }

    /// Judges the hello with which a node at the address `from` opens a link.
    pub fn on_hello(&mut self, now: Time, hello: &Hello, from: &str) -> Result<(), LinkRefusal> {
        let cx = &mut self.cx;
        cx.now = now;
        let origin = self.node.as_ref().map(|it| &it.origin).filter(|it| !it.has_joined);
        let is_disputed =
            origin.is_some_and(|it| it.is_disputed_by(hello, it.incarnation, self.found.is_none()));
        match &self.search {
            // That cluster will replace a node that has founded nothing.
            Some(search) if is_disputed => {
                self.disputed_by = Some(from.into());
                search.on_heard(cx);
            }
            Some(search) if hello.registered.is_some() => search.on_called_by(cx, hello.cluster),
            None if is_disputed => {
                if cx.record.state == StartState::Founded {
                    cx.enter(StartState::Disputed(from.into()));
                }
                return Err(LinkRefusal::EarlierCluster);
            }
            _ => {}
        }
        if self.is_fenced() { Err(LinkRefusal::Fenced) } else { Ok(()) }
    }

    /// Judges the introduction that follows the hello of `peer`. `is_dialled` says that this node has opened the link.
    pub fn on_link(
        &mut self,
        now: Time,
        peer: NodeId,
        other: &Introduction,
        is_dialled: bool,
    ) -> Result<(), LinkRefusal> {
        self.cx.now = now;
        if other.announcement().is_some_and(|it| it.node != peer) {
            return Err(LinkRefusal::OtherProcess);
        }
        let is_fenced = self.is_fenced();
        self.node.as_mut().filter(|_| !is_fenced).ok_or(LinkRefusal::Fenced)?.on_link(
            &mut self.cx,
            other,
            is_dialled,
        )
    }

    /// The peers of the lane, each with the URLs at which to dial it. A fenced node has none.
    #[must_use]
    pub fn locate(&self, peers: &[Peer]) -> Vec<Peer> {
        let mut located = if self.is_fenced() { Vec::new() } else { peers.to_vec() };
        for peer in &mut located {
            if let Some(known) = self.cx.record.members.get(&peer.id) {
                peer.urls = known.urls().to_vec();
            }
        }
        located
    }

    /// Whether this member was admitted at one of these URLs, and has stored that.
    #[must_use]
    pub fn runs_at(&self, urls: &[String]) -> bool {
        !self.is_fenced() && self.node.as_ref().is_some_and(|it| overlap(it.urls(&self.cx), urls))
    }

    /// The peer URLs to which this member has moved, while no leader can record them.
    #[must_use]
    pub fn unrecorded_urls(&self) -> Option<&[String]> {
        self.node.as_ref()?.unrecorded_urls(&self.cx)
    }

    /// An administrator gives a member these URLs. Returns whether that confirms the move of this node.
    pub fn confirm_move(&mut self, member: NodeId, urls: &[String]) -> bool {
        self.node.as_mut().is_some_and(|it| it.confirm(&self.cx, member, urls))
    }

    /// What an operator should mend.
    #[must_use]
    pub fn problems(&self) -> Vec<StartProblem> {
        let Some(node) = &self.node else { return Vec::new() };
        let mut problems = node.problems(&self.cx);
        problems.extend(self.search.as_ref().and_then(|it| it.admission_problem.clone()));
        if self.has_store_failed && self.is_fenced() {
            problems.push(StartProblem {
                what: "this member cannot store its move, and does not serve until it can".into(),
                remedy: format!("free space in {}", self.cx.config.data_dir),
            });
        }
        problems
    }

    /// When [`Self::poll`] is due at the latest.
    #[must_use]
    pub const fn deadline(&self) -> Time {
        self.next_round
    }

    /// Returns what the driver must do now.
    pub fn poll(&mut self, now: Time) -> Vec<StartAction> {
        self.cx.now = now;
        if self.cx.decision.is_none() {
            match (&mut self.search, &mut self.node) {
                (Some(search), _) => search.decide(&mut self.cx),
                (None, Some(node)) if node.is_removed => self.on_removed(),
                (None, Some(node)) => node.decide(&mut self.cx),
                (None, None) => {}
            }
        }
        self.store();
        self.update_lane();
        if now >= self.next_round {
            self.next_round = now + ROUND;
            if self.cx.decision.is_none() {
                self.begin_round();
            }
        }
        if !self.is_storing
            && !self.has_decided
            && let Some(decision) = self.cx.decision.clone()
        {
            self.has_decided = true;
            self.cx.out.push(decision);
        }
        core::mem::take(&mut self.cx.out)
    }

    fn store(&mut self) {
        let cx = &mut self.cx;
        if self.is_storing
            || self.has_decided
            || !cx.is_dirty && cx.now.since(self.stored_at) < STORE_INTERVAL
        {
            return;
        }
        cx.is_dirty = false;
        self.stored_at = cx.now;
        if cx.record != self.stored {
            self.stored = cx.record.clone();
            self.is_storing = true;
            cx.out.push(StartAction::Store(cx.record.clone()));
        }
    }

    fn update_lane(&mut self) {
        let Some(node) = &mut self.node else { return };
        let record = &self.cx.record;
        // After a crash, a record that still said `Moving` would be older than what the peers have heard.
        let has_moved =
            record.members.get(&node.origin.node).is_some_and(|it| it.since == record.start);
        let is_unstored = self.start_status.is_fenced
            && (self.is_storing || has_moved)
            && node.start < record.start;
        let start_status = StartStatus {
            is_fenced: record.state.is_fenced() || is_unstored,
            knows_of_cluster: record.state == StartState::Joining || record.identity.is_some(),
            is_listening: self.search.as_ref().is_some_and(|it| it.delays_founding(&self.cx)),
            start: node.start,
            servers: self.has_new_servers.then(|| self.cx.config.servers.clone()),
            new_peer_urls: record
                .members
                .get(&node.origin.node)
                .map(|it| it.moved_to.clone())
                .unwrap_or_default(),
        };
        node.is_fenced = start_status.is_fenced;
        if start_status == self.start_status {
            return;
        }
        self.cx.out.push(StartAction::UpdateLane(start_status.clone()));
        if start_status.is_fenced != self.start_status.is_fenced {
            self.cx.out.push(StartAction::Redial);
            if !start_status.new_peer_urls.is_empty() {
                self.next_round = self.cx.now;
            }
        }
        self.start_status = start_status;
    }

    fn begin_round(&mut self) {
        for problem in self.problems() {
            self.cx.log(LogLevel::Warning, problem.to_string());
        }
        let cx = &mut self.cx;
        cx.expire();
        let uses_seeds = match (&mut self.search, &mut self.node) {
            (Some(search), _) => {
                search.ask(cx);
                search.uses_seeds(cx.now)
            }
            (None, Some(node)) if node.is_looking(cx) => {
                node.ask(cx);
                node.unrecorded_urls(cx).is_some()
            }
            _ => return,
        };
        if cx.config.policy.has_seeds && !core::mem::replace(&mut self.is_resolving, true) {
            cx.out.push(StartAction::Resolve);
        }
        for endpoint in Vec::from_iter(cx.endpoints().filter(|_| uses_seeds).cloned()) {
            if self.listing.insert(endpoint.clone()) {
                cx.out.push(StartAction::List(endpoint));
            }
        }
    }
}
