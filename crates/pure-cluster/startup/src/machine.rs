//! Passes each input to the state that handles it, and orders the output: nothing is acted on before it is stored.

use crate::action::{BootPlan, End, LogLevel, StartAction, StartProblem};
use crate::config::{Lookup, Return, StartConfig, overlap};
use crate::context::{Decision, ProcessIdentity, StartContext};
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
use base::{GroupId, Index, NodeId, Time, invariant};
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

/// What the process is doing. [`StartState`] is the part of this that survives a restart.
///
/// ```text
///   empty or removed directory --> Searching --boots as an initial member--> Founding
///                                      |                                        | may vote
///                                      '--------------joins--------------.      v
///   directory with a node -------> Booting ------------------------------+--> Running
/// ```
///
/// A directory that has never voted resumes `Founding`. `Founding` and `Running` boot again if the node gets a new ID.
#[derive(Debug)]
#[expect(clippy::large_enum_variant, reason = "a process has only one")]
enum Phase {
    /// It has no lane, and looks for its cluster.
    Searching(Search),
    /// It waits for the lane of the directory that it found.
    Booting,
    /// Its lane runs as an initial member without a vote. It keeps looking, in case its cluster exists already.
    Founding(Search, RunningMember),
    /// Its lane runs as a member.
    Running(RunningMember),
}

impl Phase {
    const fn search(&self) -> Option<&Search> {
        match self {
            Self::Searching(search) | Self::Founding(search, _) => Some(search),
            Self::Booting | Self::Running(_) => None,
        }
    }

    const fn search_mut(&mut self) -> Option<&mut Search> {
        match self {
            Self::Searching(search) | Self::Founding(search, _) => Some(search),
            Self::Booting | Self::Running(_) => None,
        }
    }

    const fn member(&self) -> Option<&RunningMember> {
        match self {
            Self::Founding(_, member) | Self::Running(member) => Some(member),
            Self::Searching(_) | Self::Booting => None,
        }
    }

    const fn member_mut(&mut self) -> Option<&mut RunningMember> {
        match self {
            Self::Founding(_, member) | Self::Running(member) => Some(member),
            Self::Searching(_) | Self::Booting => None,
        }
    }
}

/// The state of the writes of the record. At most one is in flight.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Storage {
    Idle,
    Writing,
    /// The last write failed.
    Failed,
    /// The last write failed, and another is in flight.
    Retrying,
}

impl Storage {
    const fn is_busy(self) -> bool {
        matches!(self, Self::Writing | Self::Retrying)
    }

    const fn is_failing(self) -> bool {
        matches!(self, Self::Failed | Self::Retrying)
    }
}

/// The start of one node. After each input the driver calls [`Self::poll`], and again at [`Self::deadline`].
#[derive(Debug)]
pub struct Startup {
    cx: StartContext,
    phase: Phase,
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
    storage: Storage,
    /// What the lane was last told.
    start_status: StartStatus,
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
        let phase = if let Some(mut former) = origin.take_if(|_| is_former) {
            former
                .members
                .extend(core::mem::take(&mut cx.record).peers(former.node).unwrap_or_default());
            Phase::Searching(Search::new(Past::Removed(former), now))
        } else if origin.is_none() {
            Phase::Searching(Search::new(Past::Nothing, now))
        } else {
            cx.boot(BootPlan::AsConfigured);
            // A refusal holds for every later start.
            cx.enter(cx.record.state.clone());
            Phase::Booting
        };
        Self {
            phase,
            may_be_removed: origin.is_some(),
            found: origin,
            began: now,
            next_round: now,
            is_resolving: false,
            listing: BTreeSet::new(),
            stored: cx.record.clone(),
            stored_at: now,
            storage: Storage::Idle,
            start_status: StartStatus::default(),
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
        let is_same_member = matches!(self.phase, Phase::Booting);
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
        // The lane replays its log at its first event.
        lane.step(now, Event::StartStatus(fenced().into()), out);
        let view = LaneView::of(lane, now);
        let has_data =
            view.applied > Index::ZERO || lane.applied(GroupId::DEFAULT) > Some(Index::ZERO);
        self.on_lane(now, origin, view, has_data);
    }

    /// Takes the first view of a lane that has been fenced.
    pub(crate) fn on_lane(&mut self, now: Time, origin: Origin, view: LaneView, has_data: bool) {
        self.cx.now = now;
        self.cx.decision = Decision::Undecided;
        self.is_resolving = false;
        self.listing.clear();
        self.start_status = fenced();
        if self.cx.record.incarnation != Some(origin.incarnation) {
            self.begin_record(&origin, view.may_vote && has_data);
        }
        if self.cx.record.members.is_empty() {
            self.record_initial_members(&origin);
        }
        self.follow_founding(&origin, &view);
        let member = RunningMember::new(&mut self.cx, origin.clone(), view);
        // Links are faster, unless the node has moved.
        self.next_round = if member.waits_at().is_some() { now } else { now + ROUND };
        self.phase = if self.cx.record.state.has_cluster() {
            Phase::Running(member)
        } else {
            Phase::Founding(Search::new(Past::Founder(origin), now), member)
        };
    }

    /// Starts the record of a disk that has none.
    fn begin_record(&mut self, origin: &Origin, votes_with_data: bool) {
        let cx = &mut self.cx;
        let state = match cx.record.state {
            _ if origin.has_joined => StartState::Member,
            // It heard of its cluster before or while the lane booted.
            StartState::Joining if self.found.is_none() => StartState::Joining,
            // It was restored, has run without a record, or has lost the record.
            _ if votes_with_data && self.found.is_some() => StartState::Member,
            _ => StartState::Founding,
        };
        cx.record = StartRecord {
            incarnation: Some(origin.incarnation),
            state,
            identity: cx.joined_identity.take(),
            ..StartRecord::default()
        };
    }

    /// The members in the directory's identity stand in until the metadata names the current ones.
    fn record_initial_members(&mut self, origin: &Origin) {
        let cx = &mut self.cx;
        let is_new = self.found.as_ref() != Some(origin);
        for Peer { id, name, urls, .. } in origin.members.clone() {
            if id == origin.node {
                cx.record.configured.clone_from(if is_new { &cx.config.peer_urls } else { &urls });
            }
            let known =
                KnownMember { name, recorded: urls, is_voter: true, ..KnownMember::default() };
            cx.record.members.insert(id, known);
        }
    }

    /// Takes a new view of the lane.
    pub fn on_view(&mut self, now: Time, view: LaneView) {
        self.cx.now = now;
        let (search, mut member) = match core::mem::replace(&mut self.phase, Phase::Booting) {
            Phase::Founding(search, member) => (Some(search), member),
            Phase::Running(member) => (None, member),
            without_lane => return self.phase = without_lane,
        };
        self.follow_founding(&member.origin, &view);
        member.on_view(&mut self.cx, view);
        self.phase = match search {
            Some(search) if !self.cx.record.state.has_cluster() => Phase::Founding(search, member),
            _ => Phase::Running(member),
        };
    }

    /// Advances an initial member to `Founded` once it may vote, and to `Member` once its cluster is in use.
    fn follow_founding(&mut self, origin: &Origin, view: &LaneView) {
        let cx = &mut self.cx;
        let has_grown = view.incarnations.keys().any(|id| !origin.lists(*id));
        match cx.record.state {
            StartState::Founding | StartState::Joining if view.may_vote => {
                self.began = cx.now;
                cx.enter(self.disputed_by.take().map_or(StartState::Founded, StartState::Disputed));
            }
            StartState::Founded if has_grown || cx.now.since(self.began) >= DISPUTE_TIME => {
                cx.enter(StartState::Member)
            }
            _ => {}
        }
    }

    /// The lane has halted, because its node is to be this member.
    pub fn on_replaced(&mut self, joining: Joining) {
        self.cx.joined_identity = self.cx.record.identity;
        self.cx.boot(BootPlan::Join { joining, token: None });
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
        invariant!(I283, self.storage.is_busy());
        self.storage = if is_durable { Storage::Idle } else { Storage::Failed };
        if !is_durable {
            self.stored = StartRecord::default();
        } else if let Some(node) = self.phase.member_mut() {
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
        if let Some(search) = self.phase.search_mut() {
            search.on_seed(&mut self.cx, endpoint, outcome);
        }
    }

    /// Takes the result of [`StartAction::Add`]: the members with this node, if it was added.
    pub fn on_added(&mut self, now: Time, endpoint: String, outcome: SeedOutcome) {
        self.cx.now = now;
        if let Some(search) = self.phase.search_mut() {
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
        match &mut self.phase {
            Phase::Searching(search) | Phase::Founding(search, _) => {
                search.on_outcome(&mut self.cx, url, outcome)
            }
            Phase::Running(node) => node.on_outcome(&mut self.cx, url, asked, outcome, credential),
            Phase::Booting => {}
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
        if let Some(node) = self.phase.member() {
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
        let is_member = self.phase.search().is_none()
            && question.introduction.as_ref().is_some_and(|it| it.announcement().is_some());
        if !is_member && !urls.iter().any(|url| credential(url)) {
            answer.refusal = format!("the peer certificate covers no host in {}", urls.join(","));
            return (answer, None);
        }
        let mut own = self.introduction();
        // Those may be members of a cluster that once had this address, which a new server would take for its own.
        if question.introduction.as_ref().is_none_or(|it| it.announcement().is_none())
            && self.phase.search().is_some_and(Search::has_callers)
        {
            own.contacts.clear();
        }
        answer.introduction = Some(own);
        if let Some((search, caller)) = self.phase.search_mut().zip(question.introduction.as_ref())
        {
            search.on_question(&mut self.cx, urls, caller);
        }
        let change = self
            .phase
            .member_mut()
            .and_then(|it| it.answer(&mut self.cx, question, credential, token, &mut answer));
        (answer, change)
    }

    /// What this process says of itself.
    #[must_use]
    pub fn introduction(&self) -> Introduction {
        match &self.phase {
            Phase::Searching(search) | Phase::Founding(search, _) => search.introduction(&self.cx),
            Phase::Running(node) => node.introduction(&self.cx),
            Phase::Booting => Introduction::default(),
        }
    }

    /// Whether the node must have no links now.
    #[must_use]
    pub const fn is_fenced(&self) -> bool {
        self.phase.member().is_none()
            || self.start_status.is_fenced
            || self.cx.record.state.is_fenced()
    }

    /// Judges a caller that has no certificate and is no peer of the lane, before [`Self::on_hello`] believes it.
    pub fn check_stranger(&self, hello: &Hello) -> Result<(), LinkRefusal> {
        let Some(node) = self.phase.member() else { return Ok(()) };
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
        let origin = self.phase.member().map(|it| &it.origin).filter(|it| !it.has_joined);
        let is_disputed =
            origin.is_some_and(|it| it.is_disputed_by(hello, it.incarnation, self.found.is_none()));
        match self.phase.search() {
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
        self.phase.member_mut().filter(|_| !is_fenced).ok_or(LinkRefusal::Fenced)?.on_link(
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
        !self.is_fenced() && self.phase.member().is_some_and(|it| overlap(it.urls(&self.cx), urls))
    }

    /// The peer URLs to which this member has moved, while no leader can record them.
    #[must_use]
    pub fn unrecorded_urls(&self) -> Option<&[String]> {
        self.phase.member()?.unrecorded_urls(&self.cx)
    }

    /// An administrator gives a member these URLs. Returns whether that confirms the move of this node.
    pub fn confirm_move(&mut self, member: NodeId, urls: &[String]) -> bool {
        self.phase.member_mut().is_some_and(|it| it.confirm(&self.cx, member, urls))
    }

    /// What an operator should mend.
    #[must_use]
    pub fn problems(&self) -> Vec<StartProblem> {
        let Some(node) = self.phase.member() else { return Vec::new() };
        let mut problems = node.problems(&self.cx);
        problems.extend(self.phase.search().and_then(|it| it.admission_problem.clone()));
        if self.storage.is_failing() && self.is_fenced() {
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
        if self.cx.is_undecided() {
            match &mut self.phase {
                Phase::Searching(search) | Phase::Founding(search, _) => {
                    search.decide(&mut self.cx)
                }
                Phase::Running(node) if node.is_removed => self.on_removed(),
                Phase::Running(node) => node.decide(&mut self.cx),
                Phase::Booting => {}
            }
        }
        self.store();
        self.update_lane();
        if now >= self.next_round {
            self.next_round = now + ROUND;
            if self.cx.is_undecided() {
                self.begin_round();
            }
        }
        if !self.storage.is_busy()
            && let Decision::Pending(action) = &self.cx.decision
        {
            invariant!(I283, !self.cx.is_dirty, "{action:?} precedes the record");
            self.cx.out.push(action.clone());
            self.cx.decision = Decision::Issued;
        }
        self.validate();
        core::mem::take(&mut self.cx.out)
    }

    /// Stops the process on a violation.
    fn validate(&self) {
        let record = &self.cx.record;
        match &self.phase {
            Phase::Searching(_) => invariant!(I280, record.incarnation.is_none()),
            Phase::Booting => invariant!(I280, !self.cx.is_undecided()),
            Phase::Founding(..) => {
                invariant!(I280, !record.state.has_cluster(), "{:?}", record.state)
            }
            Phase::Running(_) => invariant!(I280, record.state.has_cluster(), "{:?}", record.state),
        }
        if let Some(member) = self.phase.member() {
            invariant!(I280, record.incarnation == Some(member.origin.incarnation));
            invariant!(I281, self.start_status.is_fenced || !record.state.is_fenced());
            member.validate(&self.cx);
        }
    }

    fn store(&mut self) {
        let cx = &mut self.cx;
        let is_due = cx.is_dirty || cx.now.since(self.stored_at) >= STORE_INTERVAL;
        if !is_due || self.storage.is_busy() || matches!(cx.decision, Decision::Issued) {
            return;
        }
        cx.is_dirty = false;
        self.stored_at = cx.now;
        if cx.record != self.stored {
            self.stored = cx.record.clone();
            self.storage =
                if self.storage.is_failing() { Storage::Retrying } else { Storage::Writing };
            cx.out.push(StartAction::Store(cx.record.clone()));
        }
    }

    fn update_lane(&mut self) {
        let is_listening = self.phase.search().is_some_and(|it| it.delays_founding(&self.cx));
        let Some(node) = self.phase.member_mut() else { return };
        let record = &self.cx.record;
        // After a crash, a record that still said `Moving` would be older than what the peers have heard.
        let has_moved =
            record.members.get(&node.origin.node).is_some_and(|it| it.since == record.start);
        let is_unstored = self.start_status.is_fenced
            && (self.storage.is_busy() || has_moved)
            && node.start < record.start;
        let start_status = StartStatus {
            is_fenced: record.state.is_fenced() || is_unstored,
            knows_of_cluster: record.state == StartState::Joining || record.identity.is_some(),
            is_listening,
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
        let uses_seeds = match &mut self.phase {
            Phase::Searching(search) | Phase::Founding(search, _) => {
                search.ask(cx);
                search.uses_seeds(cx.now)
            }
            Phase::Running(node) if node.is_looking(cx) => {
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

/// The status of a lane until its record is stored.
fn fenced() -> StartStatus {
    StartStatus { is_fenced: true, ..StartStatus::default() }
}
