//! The startup logic for a node whose lane is running. It keeps the node connected to its peers
//! when it or they change addresses, and responds to queries from other nodes.

mod moving;
mod newcomers;
mod peers;

use crate::action::{LogLevel, StartAction, StartProblem};
use crate::config::{BootstrapMode, DEFAULT_TOKEN, are_local, overlap};
use crate::context::StartContext;
use crate::message::{
    AclProof, Announcement, CopyCheck, Credential, Introduction, MemberAddress, PeerReport,
    QueryOutcome, QueryResponse, Question, are_valid, unpack,
};
use crate::record::StartState;
use crate::view::LaneView;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use base::codec::encode;
use base::{Lsn, NodeId, Time, invariant, mutant};
use core::time::Duration;
use metadata::token::ClusterToken;
use metadata::version::Version;
use model::servers::is_wildcard;
use moving::{MoveDecision, PeerResponse, PendingMove, ProbeResult};
pub use newcomers::admission_hint;
use node::event::{MemberChange, Progress};
use node::lane::boot::Origin;
use node::peer::hello::Hello;
pub use peers::LinkRejection;
use peers::PeerTracker;
use placement::tolerance::majority;

/// How long a node waits for a leader before it reports problems with its configuration.
const EXPLAIN_AFTER: Duration = Duration::from_secs(10);
/// How long a connected node may take to receive its removal notices from all groups.
const NOTICE_TIME: Duration = Duration::from_secs(2);

/// The startup state of a node whose lane is running.
#[derive(Debug)]
pub(crate) struct RunningMember {
    pub(crate) origin: Origin,
    pub(crate) view: LaneView,
    /// The latest start number that has been durably stored.
    pub(crate) start: u64,
    pub(crate) is_removed: bool,
    /// True if the lane is still fenced. After a move has been admitted, this remains true until
    /// the record is stored.
    pub(crate) is_fenced: bool,
    peers: PeerTracker,
    moving: Option<PendingMove>,
    booted: Time,
    /// The last time this process was following a leader. Once it has followed one, other nodes can
    /// no longer stop it by reporting it as a copy.
    led: Option<Time>,
    /// The URL that a peer's `zoo.cfg` lists for this node, if this node's own file only has a
    /// wildcard address.
    offered_url: Option<String>,
}

impl RunningMember {
    pub(crate) fn new(cx: &mut StartContext, origin: Origin, view: LaneView) -> Self {
        let mut node = Self {
            origin,
            view: view.clone(),
            start: cx.record.start,
            is_removed: false,
            is_fenced: true,
            peers: PeerTracker::default(),
            moving: None,
            booted: cx.now,
            led: None,
            offered_url: None,
        };
        // The metadata may have newer addresses than the record.
        node.on_view(cx, view);
        if node.has_moved(cx) {
            node.begin_move(cx, cx.config.peer_urls.clone());
        } else {
            cx.record.configured.clone_from(&cx.config.peer_urls);
            node.begin_run(cx);
        }
        node
    }

    /// Checks the invariants, and panics if one is violated.
    pub(crate) fn validate(&self, cx: &StartContext) {
        let state = &cx.record.state;
        invariant!(I281, self.moving.is_some() || !matches!(state, StartState::Moving(_)));
        invariant!(I281, self.moving.is_none() || state.is_fenced(), "{state:?}");
        invariant!(I281, self.start <= cx.record.start);
    }

    /// Returns the URLs at which other members connect to this node.
    pub(crate) fn urls<'a>(&self, cx: &'a StartContext) -> &'a [String] {
        cx.record.members.get(&self.origin.node).map_or(&[], |it| it.urls())
    }

    /// Returns true if the node has been configured with a new address. As in etcd, the flags are
    /// ignored if they were simply not updated after `member update`, or if they contain no usable
    /// address.
    fn has_moved(&self, cx: &StartContext) -> bool {
        self.is_elsewhere(cx) && cx.config.peer_urls != cx.record.configured
    }

    fn is_elsewhere(&self, cx: &StartContext) -> bool {
        let urls = &cx.config.peer_urls;
        let is_usable = are_valid(urls)
            && !urls.iter().any(|url| is_wildcard(url))
            && (!are_local(urls) || cx.record.members.values().all(|it| are_local(it.urls())));
        let is_member = !matches!(cx.record.state, StartState::Bootstrapping | StartState::Joining);
        is_member && is_usable && !overlap(urls, self.urls(cx))
    }

    fn begin_move(&mut self, cx: &mut StartContext, urls: Vec<String>) {
        if self.view.is_under_repair {
            // LSNs have started over in the new log, so they cannot be compared. This is safe
            // because the node does not vote until it has been repaired.
            cx.enter(StartState::Moving(Progress { start: self.start, lsn: Lsn(u64::MAX) }));
        } else {
            cx.enter(StartState::Moving(self.progress(cx)));
        }
        cx.log(
            LogLevel::Info,
            format!(
                "this member's peer URLs have changed from {} to {}; waiting for its peers to \
                 accept the move",
                self.urls(cx).join(","),
                urls.join(",")
            ),
        );
        self.moving = Some(PendingMove::new(cx, self.origin.node, urls));
    }

    fn begin_run(&mut self, cx: &mut StartContext) {
        self.moving = None;
        cx.record.start = cx.process.wall_ms.max(cx.record.start + 1);
        if self.view.is_under_repair {
            cx.record.repaired_at = cx.record.start;
        }
        cx.is_dirty = true;
        if matches!(cx.record.state, StartState::Moving(_)) {
            cx.enter(StartState::Member);
        }
    }

    /// Returns the progress to report to peers. It is frozen during a move, because a fenced lane
    /// still writes some records, and those must not make the directory appear more recent.
    fn progress(&self, cx: &StartContext) -> Progress {
        match cx.record.state {
            StartState::Moving(progress) => progress,
            _ => Progress { start: self.start, lsn: self.view.durable },
        }
    }

    /// Returns the URLs at which the node is waiting to be admitted, if it is moving.
    pub(crate) fn waits_at(&self) -> Option<&[String]> {
        self.moving.as_ref().map(|it| &it.urls[..])
    }

    /// Returns the node's new URLs, if there is currently no leader that could record them.
    pub(crate) fn unrecorded_urls<'a>(&'a self, cx: &'a StartContext) -> Option<&'a [String]> {
        let moved_to = &cx.record.members.get(&self.origin.node)?.moved_to;
        self.waits_at().or((!self.view.is_current && !moved_to.is_empty()).then_some(moved_to))
    }

    /// Handles an administrator's request to set a member's peer URLs. Returns true if they are the
    /// URLs that this node has moved to.
    pub(crate) fn confirm(&mut self, cx: &StartContext, node: NodeId, urls: &[String]) -> bool {
        let is_own = node == self.origin.node
            && self.unrecorded_urls(cx).is_some_and(|own| urls.iter().all(|it| own.contains(it)));
        if let Some(moving) = &mut self.moving {
            moving.is_confirmed |= is_own;
        }
        is_own
    }

    pub(crate) fn introduction(&self, cx: &StartContext) -> Introduction {
        let own = cx.record.members.get(&self.origin.node);
        let urls = self.waits_at().unwrap_or(self.urls(cx)).to_vec();
        // Do not announce a start number before it is durable. If a crash rolled it back, a peer
        // that had seen it would reject the next move.
        let is_unstored = self.is_fenced && own.is_some_and(|it| it.since > self.start);
        let announcement = Announcement {
            cluster: self.origin.cluster,
            node: self.origin.node,
            incarnation: self.origin.incarnation,
            progress: if is_unstored { cx.record.arrived } else { self.progress(cx) },
            address: MemberAddress { urls, since: own.map_or(0, |it| it.since) },
            arrived: cx.record.arrived,
            repaired_at: cx.record.repaired_at,
            is_recorded: own.is_none_or(|it| it.moved_to.is_empty()),
            applied: cx.record.applied,
            is_moving: cx.record.state.is_fenced() || is_unstored,
            is_contested: self.moving.as_ref().is_some_and(|it| it.is_contested(cx.now)),
        };
        Introduction {
            announcement: encode(&announcement),
            contacts: cx.met(),
            ..cx.introduction()
        }
    }

    pub(crate) fn on_view(&mut self, cx: &mut StartContext, view: LaneView) {
        if view.identity.is_some() && cx.record.identity != view.identity {
            if cx.record.identity.is_some() {
                cx.out.push(StartAction::Relink);
            }
            cx.record.identity = view.identity;
            cx.is_dirty = true;
        }
        if view.is_current {
            self.led = Some(cx.now);
        }
        self.peers.on_view(cx, &view, self.origin.node);
        self.view = view;
    }

    /// Returns true if this node is the only member of a closed cluster, and can only be reached
    /// from the local machine.
    ///
    /// In that case, an unknown peer can only be a local user. At any other address, it could be a
    /// real member that this node has forgotten because its directory was wiped or restored.
    pub(crate) fn is_standalone(&self, cx: &StartContext) -> bool {
        let may_have_lost_peers =
            self.view.is_under_repair || cx.record.state == StartState::Joining;
        (cx.config.is_closed || self.view.is_closed)
            && cx.config.has_only_local_callers()
            && cx.record.members.keys().all(|id| *id == self.origin.node)
            && !may_have_lost_peers
    }

    /// Returns true if the node should send queries, because it has not seen a leader yet or is
    /// disconnected from a peer.
    pub(crate) fn is_looking(&self, cx: &StartContext) -> bool {
        self.led.is_none()
            || cx.record.members.iter().any(|(id, it)| *id != self.origin.node && !it.is_linked)
    }

    /// Queries every address at which a disconnected member might be.
    pub(crate) fn query(&mut self, cx: &mut StartContext) {
        let mut urls: BTreeSet<String> = cx.contacts();
        urls.extend(
            cx.seed_urls()
                .chain(&self.offered_url)
                .chain(self.waits_at().unwrap_or_default())
                .cloned(),
        );
        // Include old addresses, because another member may have taken one over.
        urls.extend(cx.record.members.values().flat_map(|it| it.recorded.clone()));
        for (id, known) in &cx.record.members {
            let is_found =
                if *id == self.origin.node { self.led.is_some() } else { known.is_linked };
            if is_found && self.moving.is_none() {
                urls.retain(|url| !known.urls().contains(url));
            } else {
                urls.extend(known.urls().iter().cloned());
            }
        }
        if let Some(moving) = &mut self.moving {
            moving.probes.retain(|url, _| urls.contains(url));
        }
        let question = Question {
            peer_urls: self.waits_at().unwrap_or(self.urls(cx)).to_vec(),
            is_check: true,
            // Release 0.1 responds to either this field or `peer_urls`, but not both.
            checks_if_removed: self.moving.is_none().then_some(self.origin.node.0),
            introduction: Some(self.introduction(cx)),
            ..Question::default()
        };
        cx.out.extend(
            urls.into_iter().map(|url| StartAction::Query { url, question: question.clone() }),
        );
    }

    fn is_same_cluster(&self, cx: &StartContext, other: &Introduction) -> bool {
        other.announcement().is_none_or(|it| it.cluster == self.origin.cluster)
            && other.identity().zip(cx.record.identity).is_none_or(|(one, other)| one == other)
    }

    /// Returns true if the certificate is valid for a member, or for an address in the
    /// configuration.
    fn is_trusted(&self, cx: &StartContext, credential: Credential<'_>) -> bool {
        let listed = cx.config.policy.listed.iter().flat_map(|it| &it.peer_urls);
        let known = cx.record.members.values().flat_map(|it| it.urls());
        let reported = self.moving.iter().flat_map(|it| &it.reported_urls);
        // Anyone can respond at a plaintext URL, and `--initial-cluster` may still list such URLs
        // from before TLS was enabled.
        let is_secure = |url: &String| url.starts_with("https://") || url.starts_with("unixs://");
        let needs_tls = known.clone().chain(self.waits_at().unwrap_or_default()).all(is_secure);
        let mut urls = known.chain(reported).chain(listed).chain(cx.seed_urls());
        urls.any(|url| (is_secure(url) || !needs_tls) && credential(url))
    }

    /// Fills in the response to a query. Returns the membership change that the query calls for, if
    /// any.
    pub(crate) fn respond(
        &mut self,
        cx: &mut StartContext,
        question: &Question,
        credential: Credential<'_>,
        token: AclProof,
        response: &mut QueryResponse,
    ) -> Option<MemberChange> {
        response.has_begun =
            self.view.may_vote || self.origin.has_joined || self.origin.token.is_restored();
        let caller = question.introduction.as_ref();
        let Some(announcement) = caller.and_then(Introduction::announcement) else {
            if question.checks_if_removed.is_some() || self.moving.is_some() {
                return None;
            }
            let change = newcomers::respond(cx, &self.view, question, credential, token, response);
            // Release 0.1 records whatever token it receives.
            if (response.id != 0 || question.requests_cluster)
                && (self.knows_token() || caller.is_none())
            {
                response.token = self.origin.token.to_string();
            }
            return change;
        };
        let caller = caller?;
        if !self.is_same_cluster(cx, caller) || caller.process == cx.process.nonce {
            return None;
        }
        response.is_removed = self.view.removed.contains(&announcement.node);
        if self.is_standalone(cx) {
            // Otherwise this node would query the sender's address, and a response from there could
            // make it exit.
            return None;
        }
        if announcement.node == self.origin.node {
            let is_proven = |url: &String| credential(url) && !url.contains(char::is_whitespace);
            if announcement.incarnation == self.origin.incarnation
                && self.moving.is_none()
                && announcement.address.urls.iter().all(is_proven)
                && self.is_trusted(cx, credential)
            {
                self.peers.on_own_copy(&announcement, cx.now);
            }
            return None;
        }
        let check =
            self.peers.check(cx, &announcement, caller.process, credential, self.view.is_current);
        let mut report = PeerReport { check, voters: Vec::new(), addresses: BTreeMap::new() };
        if check != CopyCheck::Untrusted && self.is_trusted(cx, credential) {
            cx.meet(&announcement.address.urls);
            if self.view.is_current {
                report.voters = cx.record.voters();
            }
            for (id, it) in &cx.record.members {
                if it.moved_to.is_empty() && (it.is_voter || it.since > 0) {
                    report
                        .addresses
                        .insert(*id, MemberAddress { urls: it.recorded.clone(), since: it.since });
                }
            }
        }
        if let Some(known) =
            cx.record.members.get(&announcement.node).filter(|_| cx.config.number.is_some())
        {
            response.peer_url = cx.configured_for(&known.name).concat();
        }
        response.report = encode(&report);
        None
    }

    /// Returns true if a wiped initial member can compare this node's token with its own flag.
    ///
    /// That is not the case if this node joined without receiving a token and stored the default.
    /// It is also not the case for tokens generated by a restore or by `recover quorum`, which may
    /// not match any flag.
    fn knows_token(&self) -> bool {
        match &self.origin.token {
            ClusterToken::Configured(token) => !self.origin.has_joined || token != DEFAULT_TOKEN,
            ClusterToken::Restored { .. } => !self.origin.has_joined,
            ClusterToken::Recovered { .. } => false,
        }
    }

    /// Returns the peer URL for a server number, for a server whose own `zoo.cfg` only has a
    /// wildcard address.
    pub(crate) fn url_of(&self, cx: &StartContext, number: u64) -> Option<String> {
        newcomers::url_of(cx, &self.view, number)
    }

    pub(crate) fn on_outcome(
        &mut self,
        cx: &mut StartContext,
        url: &String,
        requested: Time,
        outcome: &QueryOutcome,
        credential: Credential<'_>,
    ) {
        let mut probe = ProbeResult::OtherNode;
        match outcome {
            QueryOutcome::Unresponsive(_) => {
                if let Some(moving) = &mut self.moving
                    && moving.probes.get(url) == Some(&ProbeResult::OtherNode)
                {
                    moving.probes.remove(url);
                }
                return;
            }
            QueryOutcome::Rejected(_) => {
                probe = ProbeResult::Unverified;
                // A member may be running there, so this node must not assume that it is the last
                // one left.
                cx.meet(core::slice::from_ref(url));
            }
            QueryOutcome::Vacant => {
                probe = ProbeResult::Nothing;
                if self.moving.is_none()
                    && self.urls(cx).contains(url)
                    && self.leaderless_for(cx) >= EXPLAIN_AFTER
                {
                    cx.log(
                        LogLevel::Warning,
                        format!(
                            "nothing is listening at this member's peer URL {url}; try: advertise \
                         an address that this member listens on"
                        ),
                    );
                }
                self.peers.on_probe(cx, url, None);
            }
            QueryOutcome::Responded { hello, response } => {
                self.peers.on_probe(cx, url, Some(hello.node));
                if response.introduction.as_ref().is_some_and(|it| it.process == cx.process.nonce) {
                    probe = ProbeResult::ThisProcess;
                } else if self.is_trusted(cx, credential) {
                    response.introduction.iter().for_each(|it| cx.learn(&it.contacts));
                    self.on_response(cx, url, requested, hello, response, credential);
                }
            }
        }
        if let Some(moving) = &mut self.moving {
            moving.probes.insert(url.clone(), probe);
        } else if probe == ProbeResult::ThisProcess
            && self.led.is_none()
            && self.offered_url.take_if(|it| it == url).is_some()
        {
            self.begin_move(cx, [url.clone()].into());
        }
    }

    /// Handles a response from another process.
    fn on_response(
        &mut self,
        cx: &mut StartContext,
        url: &String,
        requested: Time,
        hello: &Hello,
        response: &QueryResponse,
        credential: Credential<'_>,
    ) {
        let announcement = response.introduction.as_ref().and_then(Introduction::announcement);
        let has_other_disk =
            cx.record.members.get(&hello.node).is_some_and(|it| !it.has_disk(hello.incarnation));
        if hello.cluster != self.origin.cluster
            || has_other_disk
            || response.introduction.as_ref().is_some_and(|it| !self.is_same_cluster(cx, it))
        {
            return;
        }
        let is_moving = announcement.as_ref().is_some_and(|it| it.is_moving);
        // Trust only current members. The configuration may still list a removed member that has
        // kept its certificate.
        let is_member =
            cx.record.members.values().flat_map(|it| it.urls()).any(|it| credential(it));
        if hello.node == self.origin.node {
            let is_original = is_member
                && hello.incarnation == self.origin.incarnation
                && !is_moving
                && (self.moving.is_some() || self.urls(cx).contains(url));
            if mutant!(RunningOriginalIgnored, is_original, false) && self.led.is_none() {
                cx.enter(StartState::Rejected(format!("the member is already running at {url}")));
            }
            return;
        }
        // A node with an empty disk may be using the ID of the member that it is about to replace.
        self.is_removed |= is_member
            && response.is_removed
            && self.view.may_vote
            && self.leaderless_for(cx) >= NOTICE_TIME;
        cx.meet(core::slice::from_ref(url));
        let mut check = CopyCheck::Unknown;
        if let Some((announcement, report)) =
            announcement.zip(unpack::<PeerReport>(&response.report))
        {
            if !is_moving {
                let process = response.introduction.as_ref().map_or(0, |it| it.process);
                self.peers.check(cx, &announcement, process, credential, self.view.is_current);
            }
            // Only a known member may stop this node. However, the sender could be a member with a
            // certificate for a new address, so its objection still delays the move.
            let is_objection = matches!(report.check, CopyCheck::Stale | CopyCheck::Running);
            check = if is_objection && !is_member { CopyCheck::Reserved } else { report.check };
            self.on_report(cx, url, report, response, is_member);
        } else if response.introduction.is_none() {
            // Release 0.1 only reveals whether `member update` has assigned the new address to this
            // member.
            check = if response.id == self.origin.node.0 {
                CopyCheck::Expected
            } else {
                CopyCheck::OldRelease
            };
        }
        if let Some(moving) = &mut self.moving {
            moving.on_response(
                hello.node,
                PeerResponse {
                    check,
                    requested,
                    waits_at: is_moving.then(|| url.clone()),
                    rejection: response.rejection.clone(),
                },
            );
        }
    }

    fn on_report(
        &mut self,
        cx: &mut StartContext,
        url: &str,
        report: PeerReport,
        response: &QueryResponse,
        is_member: bool,
    ) {
        for (id, address) in report.addresses.iter().filter(|(id, _)| **id != self.origin.node) {
            match cx.record.members.get(id) {
                Some(known) if is_member && known.since < address.since => {
                    peers::follow(cx, *id, address, false)
                }
                _ if self.moving.is_some() => cx.learn(&address.urls),
                _ => {}
            }
        }
        if let Some(moving) = &mut self.moving {
            if !report.voters.is_empty() {
                moving.voters = report.voters;
                moving.reported_urls =
                    report.addresses.into_values().flat_map(|it| it.urls).collect();
            }
        } else if is_member && self.led.is_none() && report.check == CopyCheck::Superseded {
            cx.enter(StartState::Rejected(format!(
                "{url} reports that the member has since moved to another address with a \
                 different data directory"
            )));
        } else if matches!(report.check, CopyCheck::Superseded | CopyCheck::Stale) {
            cx.log(
                LogLevel::Warning,
                format!(
                    "{url} has seen a different data directory for this member, so writes may have \
                 been lost; try: stop this member, keep both directories, and run `trimaran \
                 doctor`"
                ),
            );
        } else if report.check == CopyCheck::Untrusted {
            cx.log(
                LogLevel::Info,
                format!(
                    "{url} does not recognize this member at its new address, and the certificate \
                 is not valid for the old address"
                ),
            );
        } else if cx.config.peer_urls.iter().all(|it| is_wildcard(it))
            && !response.peer_url.is_empty()
            && !is_wildcard(&response.peer_url)
            && !self.urls(cx).contains(&response.peer_url)
        {
            self.offered_url = Some(response.peer_url.clone());
        }
    }

    /// Completes a pending move if enough responses have arrived.
    pub(crate) fn decide(&mut self, cx: &mut StartContext) {
        let Some(moving) = &mut self.moving else { return };
        let urls = moving.urls.clone();
        match moving.decide(cx) {
            MoveDecision::Wait => {}
            MoveDecision::Reject(why) => cx.enter(StartState::Rejected(why)),
            MoveDecision::Stay => {
                cx.log(
                    LogLevel::Info,
                    format!(
                        "keeping this member's current peer URLs; run `trimaran member update` to \
                     change them to {}",
                        urls.join(",")
                    ),
                );
                self.begin_run(cx);
            }
            MoveDecision::Admit => {
                cx.log(
                    LogLevel::Info,
                    "this member was admitted at its new address; delete any data directory \
                     that remains at the old address"
                        .into(),
                );
                cx.record.arrived = self.progress(cx);
                cx.record.configured.clone_from(&cx.config.peer_urls);
                self.begin_run(cx);
                peers::follow(
                    cx,
                    self.origin.node,
                    &MemberAddress { urls, since: cx.record.start },
                    true,
                );
            }
        }
    }

    pub(crate) fn on_link(
        &mut self,
        cx: &mut StartContext,
        other: &Introduction,
        is_dialled: bool,
    ) -> Result<(), LinkRejection> {
        if !self.is_same_cluster(cx, other) {
            return Err(LinkRejection::OtherIdentity);
        }
        // Such a peer must neither receive the migration entry nor lead this node.
        if self.view.is_migrating && other.newest_version < Version::NEWEST.0.into() {
            return Err(LinkRejection::EarlierRelease);
        }
        let announcement = other.announcement();
        let takes_identity = cx.record.identity.is_none() && other.identity().is_some();
        let is_member = |it: &Announcement| {
            cx.record.members.get(&it.node).is_none_or(|known| known.has_disk(it.incarnation))
        };
        // A wiped peer may have bootstrapped or joined a different cluster from the one that this
        // node votes in.
        if takes_identity && self.view.may_vote && !announcement.as_ref().is_some_and(is_member) {
            return Err(LinkRejection::UnknownIdentity);
        }
        if let Some(announcement) = announcement {
            if announcement.is_moving || announcement.node == self.origin.node {
                return Err(LinkRejection::Fenced);
            }
            self.peers.on_link(cx, &announcement, other.process, is_dialled)?;
        }
        if takes_identity {
            cx.record.identity = other.identity();
            cx.is_dirty = true;
            cx.out.push(StartAction::Relink);
        }
        Ok(())
    }

    fn leaderless_for(&self, cx: &StartContext) -> Duration {
        cx.now.since(self.led.unwrap_or(self.booted))
    }

    pub(crate) fn problems(&self, cx: &StartContext) -> Vec<StartProblem> {
        let mut problems = self.peers.problems(cx);
        problems.extend(newcomers::v1_problems(&self.view));
        problems.extend(self.view.is_migrating.then(|| StartProblem {
            what: "this member serves no clients until the cluster has been migrated".into(),
            hint: "start a majority of the voters with this release and --migrate-data".into(),
        }));
        match self.too_few_configured(cx) {
            Some(problem) => problems.push(problem),
            None => problems
                .extend(self.moving.as_ref().and_then(|it| it.problem(cx, self.view.may_vote))),
        }
        let is_cut_off =
            self.moving.is_none() && self.led.is_none() && self.leaderless_for(cx) >= EXPLAIN_AFTER;
        if is_cut_off && cx.config.policy.is_advertised && self.is_elsewhere(cx) {
            let urls = cx.config.peer_urls.join(",");
            problems.push(StartProblem {
                what: format!(
                    "this member is configured for {urls}, but the other members expect it at {}",
                    self.urls(cx).join(",")
                ),
                hint: format!(
                    "start it at the expected address; or, if this is its only data directory, \
                     the directory is up to date, and the other members have a quorum, run on \
                     one of them: trimaran member update {:x} --peer-urls {urls}",
                    self.origin.node.0
                ),
            });
        }
        problems
    }

    /// Reports a configuration that lists too few voters to form a quorum. A configuration file
    /// cannot remove voters, because it could simply be older than the other members.
    fn too_few_configured(&self, cx: &StartContext) -> Option<StartProblem> {
        let config = &cx.config;
        let configured = match config.policy.permission {
            BootstrapMode::Alone => 1,
            BootstrapMode::Expected(count) => count,
            _ => config.policy.listed.len(),
        };
        let voters = cx.record.voters().len();
        let is_stuck = self.led.is_none()
            && self.leaderless_for(cx) >= EXPLAIN_AFTER
            && cx.met().len() < configured;
        // The first member of a cluster that grew later never listed the others. If it cannot reach
        // them, it is partitioned rather than misconfigured.
        let named_at_first =
            cx.record.voters().into_iter().filter(|it| self.origin.lists(*it)).count();
        let has_shrunk = configured < named_at_first;
        (is_stuck && has_shrunk && (1..majority(voters)).contains(&configured)).then(|| StartProblem {
            what: format!(
                "this member's configuration lists only {configured} of the cluster's {voters} \
                 voters, but editing the configuration does not remove members. Start the other \
                 members, and then remove them. Only if they are permanently lost: stop this \
                 member, convert it to a single-member cluster (which may lose the most recent \
                 writes), and start it again"
            ),
            hint: format!(
                "trimaran recover quorum {} --in-place --name {} --initial-advertise-peer-urls {}",
                config.data_dir,
                config.name,
                self.waits_at().unwrap_or(self.urls(cx)).join(",")
            ),
        })
    }
}

#[cfg(test)]
mod tests;
