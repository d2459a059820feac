//! The top-level startup state machine. It dispatches each input to the current phase, and holds
//! back actions until the record that they depend on has been stored.

use crate::action::{BootPlan, End, LogLevel, StartAction, StartProblem};
use crate::config::{Lookup, Return, StartConfig, overlap};
use crate::context::{Decision, ProcessIdentity, StartContext};
use crate::member::{LinkRejection, RunningMember};
use crate::message::{
    AclProof, ClusterListing, Credential, Introduction, QueryOutcome, QueryResponse, Question,
    SeedOutcome,
};
use crate::record::{FoundDirectory, KnownMember, StartRecord, StartState};
use crate::search::{PreviousRole, Search};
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

/// The interval between rounds of queries.
const ROUND: Duration = Duration::from_millis(500);
/// How often a member stores its peers' progress, if it has changed.
const STORE_INTERVAL: Duration = Duration::from_secs(10);
/// How long a newly bootstrapped cluster can be stopped by a member of an earlier cluster. After
/// this time it is considered to be in use, and a stray node from an abandoned cluster must not
/// take it down.
const DISPUTE_TIME: Duration = Duration::from_secs(600);

/// The current phase of the process. [`StartState`] is the part that survives a restart.
///
/// ```text
///   empty or removed directory --> Searching --boots as an initial member--> Bootstrapping
///                                      |                                        | may vote
///                                      '--------------joins--------------.      v
///   directory with a node -------> Booting ------------------------------+--> Running
/// ```
///
/// A directory that has never voted resumes in `Bootstrapping`. In `Bootstrapping` and `Running`,
/// the lane is booted again if the node is given a new ID.
#[derive(Debug)]
#[expect(clippy::large_enum_variant, reason = "there is only one instance per process")]
enum Phase {
    /// There is no lane yet, and the node is looking for its cluster.
    Searching(Search),
    /// The lane is being booted from an existing data directory.
    Booting,
    /// The lane is running as an initial member without a vote. The node keeps searching, in case
    /// its cluster already exists.
    Bootstrapping(Search, RunningMember),
    /// The lane is running as a member of a cluster.
    Running(RunningMember),
}

impl Phase {
    const fn search(&self) -> Option<&Search> {
        match self {
            Self::Searching(search) | Self::Bootstrapping(search, _) => Some(search),
            Self::Booting | Self::Running(_) => None,
        }
    }

    const fn search_mut(&mut self) -> Option<&mut Search> {
        match self {
            Self::Searching(search) | Self::Bootstrapping(search, _) => Some(search),
            Self::Booting | Self::Running(_) => None,
        }
    }

    const fn member(&self) -> Option<&RunningMember> {
        match self {
            Self::Bootstrapping(_, member) | Self::Running(member) => Some(member),
            Self::Searching(_) | Self::Booting => None,
        }
    }

    const fn member_mut(&mut self) -> Option<&mut RunningMember> {
        match self {
            Self::Bootstrapping(_, member) | Self::Running(member) => Some(member),
            Self::Searching(_) | Self::Booting => None,
        }
    }
}

/// The state of writing the record to disk. At most one write is in flight.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Storage {
    Idle,
    Writing,
    /// The last write failed.
    Failed,
    /// The last write failed, and a retry is in flight.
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

/// The startup state machine of one node. See the [crate documentation](crate) for an overview.
///
/// The driver passes in events through the `on_*` methods. It must call [`Self::poll`] after each
/// event and at [`Self::deadline`], and perform the returned actions. The state machine keeps
/// running after the lane has booted, because it also responds to nodes that are starting and
/// tracks the addresses of peers.
///
/// # Invariants
///
/// - A node that knows that its cluster exists never returns to a state in which it could bootstrap
///   one (I282).
/// - The lane is fenced while the node is moving, rejected or disputed (I281).
/// - At most one write of the record is in flight. The driver is only told to boot or stop after
///   every urgent change to the record has been written, or the write has failed (I283).
#[derive(Debug)]
pub struct Startup {
    cx: StartContext,
    phase: Phase,
    /// The identity that the data directory had when this process started.
    found: Option<Origin>,
    began: Time,
    next_round: Time,
    is_resolving: bool,
    /// The client addresses with a member list request in flight.
    listing: BTreeSet<String>,
    /// The record that was last submitted for writing, and the time of submission.
    stored: StartRecord,
    stored_at: Time,
    storage: Storage,
    /// The status that was last sent to the lane.
    start_status: StartStatus,
    /// The address from which a member of an earlier cluster contacted this node.
    disputed_by: Option<String>,
    /// True if a removal that the node learns about may have happened before this process started.
    may_be_removed: bool,
    /// True if the `zoo.cfg` has been reloaded.
    has_new_servers: bool,
}

impl Startup {
    /// Creates the state machine from the configuration and the contents of the data directory.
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
            Phase::Searching(Search::new(PreviousRole::Removed(former), now))
        } else if origin.is_none() {
            Phase::Searching(Search::new(PreviousRole::Nothing, now))
        } else {
            cx.boot(BootPlan::AsConfigured);
            // If the directory was rejected earlier, it stays rejected on every later start.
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

    /// Returns the current record. The driver should store it when the lane stops.
    #[must_use]
    pub const fn record(&self) -> &StartRecord {
        &self.cx.record
    }

    /// Returns the value for [`node::lane::boot::BootOptions::known_peers`].
    #[must_use]
    pub fn known_peers(&self) -> Option<Vec<Peer>> {
        let is_same_member = matches!(self.phase, Phase::Booting);
        self.cx.record.peers(self.found.as_ref().filter(|_| is_same_member)?.node)
    }

    /// Handles a lane that has just been booted and has not processed any events yet. The driver
    /// must perform the lane actions that are appended to `out`.
    pub fn on_booted(
        &mut self,
        now: Time,
        origin: Origin,
        lane: &mut Lane,
        out: &mut Vec<node::event::Action>,
    ) {
        // The first event makes the lane replay its log.
        lane.step(now, Event::StartStatus(fenced().into()), out);
        let view = LaneView::of(lane, now);
        let has_data =
            view.applied > Index::ZERO || lane.applied(GroupId::DEFAULT) > Some(Index::ZERO);
        self.on_lane(now, origin, view, has_data);
    }

    /// Handles the first view of a newly booted lane, which is still fenced.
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
        self.advance_bootstrap(&origin, &view);
        let member = RunningMember::new(&mut self.cx, origin.clone(), view);
        // Regular peer connections are faster than queries, so give them a head start unless the
        // node has moved.
        self.next_round = if member.waits_at().is_some() { now } else { now + ROUND };
        self.phase = if self.cx.record.state.has_cluster() {
            Phase::Running(member)
        } else {
            Phase::Bootstrapping(Search::new(PreviousRole::InitialMember(origin), now), member)
        };
    }

    /// Creates the record for a data directory that does not have one.
    fn begin_record(&mut self, origin: &Origin, votes_with_data: bool) {
        let cx = &mut self.cx;
        let state = match cx.record.state {
            _ if origin.has_joined => StartState::Member,
            // The node learned about its cluster before or while the lane booted.
            StartState::Joining if self.found.is_none() => StartState::Joining,
            // The directory was restored from a backup, has run without a record, or has lost its
            // record.
            _ if votes_with_data && self.found.is_some() => StartState::Member,
            _ => StartState::Bootstrapping,
        };
        cx.record = StartRecord {
            incarnation: Some(origin.incarnation),
            state,
            identity: cx.joined_identity.take(),
            ..StartRecord::default()
        };
    }

    /// Fills the record with the members from the identity file, which are used until the metadata
    /// provides the current members.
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

    /// Handles an updated view of the lane.
    pub fn on_view(&mut self, now: Time, view: LaneView) {
        self.cx.now = now;
        let (search, mut member) = match core::mem::replace(&mut self.phase, Phase::Booting) {
            Phase::Bootstrapping(search, member) => (Some(search), member),
            Phase::Running(member) => (None, member),
            without_lane => return self.phase = without_lane,
        };
        self.advance_bootstrap(&member.origin, &view);
        member.on_view(&mut self.cx, view);
        self.phase = match search {
            Some(search) if !self.cx.record.state.has_cluster() => {
                Phase::Bootstrapping(search, member)
            }
            _ => Phase::Running(member),
        };
    }

    /// Advances an initial member to `Bootstrapped` once it may vote, and to `Member` once its
    /// cluster is in use.
    fn advance_bootstrap(&mut self, origin: &Origin, view: &LaneView) {
        let cx = &mut self.cx;
        let has_grown = view.incarnations.keys().any(|id| !origin.lists(*id));
        match cx.record.state {
            StartState::Bootstrapping | StartState::Joining if view.may_vote => {
                self.began = cx.now;
                cx.enter(
                    self.disputed_by.take().map_or(StartState::Bootstrapped, StartState::Disputed),
                );
            }
            StartState::Bootstrapped if has_grown || cx.now.since(self.began) >= DISPUTE_TIME => {
                cx.enter(StartState::Member)
            }
            _ => {}
        }
    }

    /// Handles the lane halting because this node has been assigned a new member ID.
    pub fn on_replaced(&mut self, joining: Joining) {
        self.cx.joined_identity = self.cx.record.identity;
        self.cx.boot(BootPlan::Join { joining, token: None });
    }

    /// Handles the lane halting because its member was removed from the cluster.
    pub fn on_removed(&mut self) {
        let returns = match self.cx.config.policy.after_removal {
            Return::Never => false,
            Return::WhenAdded => true,
            Return::AtStart => self.may_be_removed,
        };
        self.cx.end(End::Removed { returns });
    }

    /// Records that a quorum has confirmed this member, or that it has been told to leave. Any
    /// removal from now on applies to this process rather than to an earlier one.
    pub const fn on_confirmed(&mut self) {
        self.may_be_removed = false;
    }

    /// Handles the completion of [`StartAction::Store`]. If the write failed, for example on a full
    /// disk, the node keeps running with the old record on disk. A node that has moved stays fenced
    /// instead.
    pub fn on_stored(&mut self, is_durable: bool) {
        invariant!(I283, self.storage.is_busy());
        self.storage = if is_durable { Storage::Idle } else { Storage::Failed };
        if !is_durable {
            self.stored = StartRecord::default();
        } else if let Some(node) = self.phase.member_mut() {
            node.start = self.stored.start;
        }
    }

    /// Handles the server lines of a reloaded `zoo.cfg`.
    pub fn on_servers(&mut self, servers: Vec<Server>) {
        self.cx.config.servers = servers;
        self.has_new_servers = true;
    }

    /// Handles the result of [`StartAction::Resolve`].
    pub fn on_lookup(&mut self, now: Time, lookup: Lookup) {
        self.is_resolving = false;
        if self.cx.lookup.replace(lookup).is_none() {
            self.next_round = now;
        }
    }

    /// Handles the result of [`StartAction::List`].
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

    /// Handles the result of [`StartAction::Add`]. On success, the listed members include this
    /// node.
    pub fn on_added(&mut self, now: Time, endpoint: String, outcome: SeedOutcome) {
        self.cx.now = now;
        if let Some(search) = self.phase.search_mut() {
            search.on_added(&mut self.cx, endpoint, outcome);
        }
    }

    /// Handles the result of a [`StartAction::Query`] that was sent at time `requested`. The driver
    /// must drop the results of queries that were sent before the last boot.
    pub fn on_outcome(
        &mut self,
        now: Time,
        url: &String,
        requested: Time,
        outcome: &QueryOutcome,
        credential: Credential<'_>,
    ) {
        self.cx.now = now;
        match &mut self.phase {
            Phase::Searching(search) | Phase::Bootstrapping(search, _) => {
                search.on_outcome(&mut self.cx, url, outcome)
            }
            Phase::Running(node) => {
                node.on_outcome(&mut self.cx, url, requested, outcome, credential)
            }
            Phase::Booting => {}
        }
    }

    /// Handles a query from another node, and returns the response.
    ///
    /// If a membership change is returned too, the driver must make that change before responding,
    /// and report any failure in [`QueryResponse::rejection`].
    pub fn respond(
        &mut self,
        now: Time,
        question: &Question,
        credential: Credential<'_>,
        token: AclProof,
    ) -> (QueryResponse, Option<MemberChange>) {
        self.cx.now = now;
        let mut response = QueryResponse::default();
        let urls = &question.peer_urls;
        if let Some(node) = self.phase.member() {
            // A node on release 0.1 no longer knows its own URLs once it has applied its removal.
            let removed = question.checks_if_removed.filter(|_| question.introduction.is_none());
            response.is_removed = removed.is_some_and(|id| node.view.removed.contains(&NodeId(id)));
            let number = question.number.filter(|_| urls.iter().all(|url| is_wildcard(url)));
            if let Some(url) =
                number.and_then(|it| node.url_of(&self.cx, it)).filter(|url| credential(url))
            {
                return (QueryResponse { peer_url: url, ..response }, None);
            }
        }
        // A member's certificate is checked later, against the addresses that this node has on
        // record for it.
        let is_member = self.phase.search().is_none()
            && question.introduction.as_ref().is_some_and(|it| it.announcement().is_some());
        if !is_member && !urls.iter().any(|url| credential(url)) {
            response.rejection =
                format!("the peer certificate is not valid for any host in {}", urls.join(","));
            return (response, None);
        }
        let mut own = self.introduction();
        // The contacts may be members of a cluster that used to have this address. Do not pass them
        // to a new server, which would mistake that cluster for its own.
        if question.introduction.as_ref().is_none_or(|it| it.announcement().is_none())
            && self.phase.search().is_some_and(Search::has_callers)
        {
            own.contacts.clear();
        }
        response.introduction = Some(own);
        if let Some((search, caller)) = self.phase.search_mut().zip(question.introduction.as_ref())
        {
            search.on_question(&mut self.cx, urls, caller);
        }
        let change = self
            .phase
            .member_mut()
            .and_then(|it| it.respond(&mut self.cx, question, credential, token, &mut response));
        (response, change)
    }

    /// Returns the description of this process that is sent to other nodes.
    #[must_use]
    pub fn introduction(&self) -> Introduction {
        match &self.phase {
            Phase::Searching(search) | Phase::Bootstrapping(search, _) => {
                search.introduction(&self.cx)
            }
            Phase::Running(node) => node.introduction(&self.cx),
            Phase::Booting => Introduction::default(),
        }
    }

    /// Returns true if the node must not have any peer connections at the moment.
    #[must_use]
    pub const fn is_fenced(&self) -> bool {
        self.phase.member().is_none()
            || self.start_status.is_fenced
            || self.cx.record.state.is_fenced()
    }

    /// Checks a connection from a node that has no certificate and is not a known peer. Must be
    /// called before [`Self::on_hello`], which trusts its input.
    pub fn check_stranger(&self, hello: &Hello) -> Result<(), LinkRejection> {
        let Some(node) = self.phase.member() else { return Ok(()) };
        // The handshake itself rejects a different cluster ID, and reports the reason to the other
        // node.
        if !node.is_standalone(&self.cx) || hello.cluster != node.origin.cluster {
            return Ok(());
        }
        if hello.registered.is_some() && !node.view.gone.contains(&hello.node) {
            // The claim may be true, so return the error that is reported to the operator.
            return Err(LinkRejection::OtherIdentity);
        }
        Err(LinkRejection::Standalone)
    }

    /// Checks the hello message of an incoming peer connection from the address `from`, and returns
    /// an error if the connection must be rejected.
    pub fn on_hello(&mut self, now: Time, hello: &Hello, from: &str) -> Result<(), LinkRejection> {
        let cx = &mut self.cx;
        cx.now = now;
        let origin = self.phase.member().map(|it| &it.origin).filter(|it| !it.has_joined);
        let is_disputed =
            origin.is_some_and(|it| it.is_disputed_by(hello, it.incarnation, self.found.is_none()));
        // The peer knows an earlier disk of this member, so it has data, which may be encrypted.
        let own = self.phase.member().map(|it| it.origin.incarnation.into());
        let may_leak = cx.config.is_plaintext_by_default
            && hello.registered.zip(own).is_some_and(|(registered, own)| registered != own)
            && self.phase.search().is_some_and(|it| !it.has_passed_key_check);
        match self.phase.search() {
            // This node has not bootstrapped yet, so the existing cluster can simply replace it.
            Some(search) if is_disputed => {
                self.disputed_by = Some(from.into());
                search.on_heard(cx);
            }
            Some(search) if hello.registered.is_some() => search.on_called_by(cx, hello.cluster),
            None if is_disputed => {
                if cx.record.state == StartState::Bootstrapped {
                    cx.enter(StartState::Disputed(from.into()));
                }
                return Err(LinkRejection::EarlierCluster);
            }
            _ => {}
        }
        if self.is_fenced() || may_leak { Err(LinkRejection::Fenced) } else { Ok(()) }
    }

    /// Checks the introduction that follows the hello message from `peer`, and returns an error if
    /// the connection must be rejected. `is_dialled` is true if this node opened the connection.
    pub fn on_link(
        &mut self,
        now: Time,
        peer: NodeId,
        other: &Introduction,
        is_dialled: bool,
    ) -> Result<(), LinkRejection> {
        self.cx.now = now;
        if other.announcement().is_some_and(|it| it.node != peer) {
            return Err(LinkRejection::OtherProcess);
        }
        let is_fenced = self.is_fenced();
        self.phase.member_mut().filter(|_| !is_fenced).ok_or(LinkRejection::Fenced)?.on_link(
            &mut self.cx,
            other,
            is_dialled,
        )
    }

    /// Returns the given peers with their most recent known URLs. Returns no peers while the node
    /// is fenced.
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

    /// Returns true if this member has been admitted at one of the given URLs, and has stored that
    /// fact.
    #[must_use]
    pub fn runs_at(&self, urls: &[String]) -> bool {
        !self.is_fenced() && self.phase.member().is_some_and(|it| overlap(it.urls(&self.cx), urls))
    }

    /// Returns the peer URLs that this member has moved to, if there is currently no leader that
    /// could record them.
    #[must_use]
    pub fn unrecorded_urls(&self) -> Option<&[String]> {
        self.phase.member()?.unrecorded_urls(&self.cx)
    }

    /// Handles an administrator's request to set a member's peer URLs. Returns true if the request
    /// confirms this node's pending move.
    pub fn confirm_move(&mut self, member: NodeId, urls: &[String]) -> bool {
        self.phase.member_mut().is_some_and(|it| it.confirm(&self.cx, member, urls))
    }

    /// Returns the problems that currently need an operator's attention.
    #[must_use]
    pub fn problems(&self) -> Vec<StartProblem> {
        let Some(node) = self.phase.member() else { return Vec::new() };
        let mut problems = node.problems(&self.cx);
        problems.extend(self.phase.search().and_then(|it| it.admission_problem.clone()));
        if self.storage.is_failing() && self.is_fenced() {
            problems.push(StartProblem {
                what: "this member cannot store its new address, and will not serve requests \
                     until it can"
                    .into(),
                hint: format!("free up disk space in {}", self.cx.config.data_dir),
            });
        }
        problems
    }

    /// Returns the latest time at which [`Self::poll`] must be called.
    #[must_use]
    pub const fn deadline(&self) -> Time {
        self.next_round
    }

    /// Advances the state machine and returns the actions that the driver must perform.
    pub fn poll(&mut self, now: Time) -> Vec<StartAction> {
        self.cx.now = now;
        if self.cx.is_undecided() {
            match &mut self.phase {
                Phase::Searching(search) | Phase::Bootstrapping(search, _) => {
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
            invariant!(
                I283,
                !self.cx.is_dirty,
                "{action:?} was issued before the record was stored"
            );
            self.cx.out.push(action.clone());
            self.cx.decision = Decision::Issued;
        }
        self.validate();
        core::mem::take(&mut self.cx.out)
    }

    /// Checks the invariants, and panics if one is violated.
    fn validate(&self) {
        let record = &self.cx.record;
        match &self.phase {
            Phase::Searching(_) => invariant!(I280, record.incarnation.is_none()),
            Phase::Booting => invariant!(I280, !self.cx.is_undecided()),
            Phase::Bootstrapping(..) => {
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
        let is_listening = self.phase.search().is_some_and(|it| it.delays_bootstrap(&self.cx));
        let Some(node) = self.phase.member_mut() else { return };
        let record = &self.cx.record;
        // Stay fenced until the move is stored. Otherwise, a crash would leave a `Moving` record
        // that is older than the progress that the peers have seen.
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
            Phase::Searching(search) | Phase::Bootstrapping(search, _) => {
                search.query(cx);
                search.uses_seeds(cx.now)
            }
            Phase::Running(node) if node.is_looking(cx) => {
                node.query(cx);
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

/// Returns the initial status of a lane, which applies until the record has been stored.
fn fenced() -> StartStatus {
    StartStatus { is_fenced: true, ..StartStatus::default() }
}
