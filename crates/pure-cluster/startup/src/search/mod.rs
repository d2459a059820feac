//! Finds a cluster for a node that is not a member yet. This implements the `Probing`, `Joining`
//! and `Bootstrapping` states.

mod initial_members;
mod place;

use crate::action::{BootPlan, End, LogLevel, StartAction, StartProblem};
use crate::config::{BootstrapMode, DEFAULT_TOKEN, are_local, overlap};
use crate::context::StartContext;
use crate::message::{
    ClusterListing, Introduction, QueryOutcome, QueryResponse, Question, SeedOutcome,
};
use crate::record::StartState;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use base::{ClusterId, NodeId, Time, invariant, mutant};
use core::time::Duration;
use initial_members::InitialMembers;
use metadata::bootstrap::Bootstrap;
use metadata::token::ClusterToken;
use model::servers::{address_of, is_wildcard};
use node::event::Joining;
use node::lane::boot::Origin;
use node::peer::hello::Hello;
use place::Obstacle;
use proto::cause::condition::AWAITS_ADMISSION;

/// How long a node listens for an earlier cluster before it bootstraps a new one. This covers three
/// rounds of queries from an existing member.
const LISTEN_TIME: Duration = Duration::from_millis(1500);
/// How long a node tries to join before it gives up.
const JOIN_TIMEOUT: Duration = Duration::from_secs(60);
/// How long a node tolerates being rejected. The members may simply not have applied the entry that
/// adds it yet.
const REJECTION_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a removed server queries only its former peers, before it also tries to join like a new
/// server.
const READMISSION_TIME: Duration = Duration::from_secs(10);

/// The node's role before this search began.
#[derive(Debug)]
pub(crate) enum PreviousRole {
    Nothing,
    /// The node was a member and has been removed. The origin lists its last known peers.
    Removed(Origin),
    /// The node is an initial member whose lane is running without a vote.
    InitialMember(Origin),
}

/// The state of a node's request to be added to the cluster that its seeds belong to.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Admission {
    /// No request is in progress.
    Idle,
    /// An existing member has the node's name or address. The node requests that member's eviction,
    /// and then starts over.
    Evicting,
    /// A request to add the node is in flight at a client port.
    Adding,
    /// A client port rejected the request, so the node queries the members' peer ports until one of
    /// them admits it.
    Waiting,
}

/// A member of some cluster that has contacted this node. It may be looking for a member that used
/// to run at this address.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Caller {
    /// The member has not responded to a query yet, so this node must not bootstrap a cluster.
    Unanswered,
    /// The member has responded. If this node belonged to its cluster, the response would have said
    /// so.
    Responded,
}

/// A cluster whose peer port has accepted this node's certificate.
#[derive(Debug)]
struct Acceptance {
    cluster: ClusterId,
    /// The cluster token, or `None` until a member that knows it has responded.
    token: Option<ClusterToken>,
}

/// The times at which this node was first and last rejected by a member.
#[derive(Clone, Copy, Debug)]
struct Rejections {
    first: Time,
    last: Time,
}

/// The state of a node's search for its cluster.
#[derive(Debug)]
pub(crate) struct Search {
    past: PreviousRole,
    began: Time,
    /// The latest outcome for each seed, by client address.
    seeds: BTreeMap<String, SeedOutcome>,
    /// The peer URLs of the servers that responded and have no cluster yet.
    new_servers: BTreeSet<String>,
    /// The members that have contacted this node, by peer URL.
    callers: BTreeMap<String, Caller>,
    acceptance: Option<Acceptance>,
    admission: Admission,
    /// The latest rejection from a member of a running cluster. Cleared when a member lists this
    /// node.
    pub(crate) admission_problem: Option<StartProblem>,
    /// True if this node chose a list of initial members, but its seeds bootstrapped a cluster
    /// without it.
    is_left_out: bool,
    /// True once a member of a running cluster has responded without demanding a key.
    pub(crate) has_passed_key_check: bool,
    /// The reason why the node has not joined yet. A rejection takes precedence over a failed
    /// request.
    failure: String,
    rejections: Option<Rejections>,
}

impl Search {
    pub(crate) fn new(past: PreviousRole, now: Time) -> Self {
        Self {
            past,
            began: now,
            seeds: BTreeMap::new(),
            new_servers: BTreeSet::new(),
            callers: BTreeMap::new(),
            acceptance: None,
            admission: Admission::Idle,
            admission_problem: None,
            is_left_out: false,
            has_passed_key_check: false,
            failure: "no member has responded".into(),
            rejections: None,
        }
    }

    pub(crate) fn introduction(&self, cx: &StartContext) -> Introduction {
        let mut own = cx.introduction();
        match (&self.past, cx.config.policy.permission) {
            (PreviousRole::InitialMember(origin), it)
                if it.discovers_members() && cx.record.state == StartState::Bootstrapping =>
            {
                own.initial_members =
                    origin.members.iter().flat_map(|it| it.urls.clone()).collect();
                own.initial_members.sort();
            }
            // Only servers without `bootstrap_expect` pass addresses on. Otherwise, several servers
            // would build competing lists.
            (PreviousRole::Nothing, BootstrapMode::Invited) => own.contacts = cx.met(),
            // Members that have moved may know only this address, and can find each other through
            // it.
            _ if self.has_callers() => own.contacts = cx.met(),
            _ => {}
        }
        own
    }

    /// Returns true if a member of any cluster has contacted this node.
    pub(crate) fn has_callers(&self) -> bool {
        !self.callers.is_empty()
    }

    /// Returns true if the node should query its seeds.
    pub(crate) fn uses_seeds(&self, now: Time) -> bool {
        match self.past {
            PreviousRole::Nothing => true,
            PreviousRole::Removed(_) => now.since(self.began) >= READMISSION_TIME,
            PreviousRole::InitialMember(_) => self.is_left_out,
        }
    }

    /// Sends a query to every known address.
    pub(crate) fn query(&mut self, cx: &mut StartContext) {
        let mut urls = cx.contacts();
        if cx.config.policy.permission.discovers_members() {
            urls.extend(cx.seed_urls().cloned());
        }
        let own = cx.config.initial_members.iter().find(|it| cx.config.has_name(&it.name));
        let mut question = Question {
            peer_urls: own.map_or(&cx.config.peer_urls, |it| &it.peer_urls).clone(),
            is_check: true,
            number: cx.config.number,
            requests_cluster: self.listing().is_some(),
            introduction: Some(self.introduction(cx)),
            ..Question::default()
        };
        if cx.config.policy.permission.discovers_members() {
            question.name.clone_from(&cx.config.name);
        }
        if let PreviousRole::Removed(origin) | PreviousRole::InitialMember(origin) = &self.past {
            let others = origin.members.iter().filter(|it| it.id != origin.node);
            urls.extend(others.flat_map(|it| it.urls.clone()));
        }
        match &self.past {
            PreviousRole::Removed(origin) => question.former_id = Some(origin.node.0),
            PreviousRole::InitialMember(origin) if origin.token.is_restored() => {
                question.number = None
            }
            // Omit the server number, or any cluster whose configuration lists this node would add
            // it.
            PreviousRole::Nothing if !question.peer_urls.iter().all(|url| is_wildcard(url)) => {
                question.number = None
            }
            _ => {}
        }
        self.callers.retain(|url, _| urls.contains(url));
        self.new_servers.retain(|url| urls.contains(url));
        self.seeds.retain(|endpoint, _| cx.endpoints().any(|it| it == endpoint));
        for url in urls.into_iter().filter(|url| !question.peer_urls.contains(url)) {
            let mut question = Question { dialled_url: url.clone(), ..question.clone() };
            if matches!(self.admission, Admission::Evicting | Admission::Waiting)
                && let Some((_, listing)) = self.listing()
            {
                question.wants_to_join =
                    listing.members.iter().any(|it| it.peer_urls.contains(&url));
                question.requests_cluster = !question.wants_to_join;
            }
            // Do not request to be added to an ensemble that is only known because it contacted
            // this node.
            if !cx.config.policy.listed.iter().any(|it| it.peer_urls.contains(&url))
                && self.callers.contains_key(&url)
            {
                question.number = None;
            }
            cx.out.push(StartAction::Query { url, question });
        }
    }

    /// Returns a seed that has reported a member list confirmed by a quorum, along with that list.
    fn listing(&self) -> Option<(&String, &ClusterListing)> {
        self.seeds.iter().find_map(|(endpoint, outcome)| match outcome {
            SeedOutcome::Listed(listing) => Some((endpoint, listing)),
            _ => None,
        })
    }

    fn have_seeds_responded(&self, cx: &StartContext) -> bool {
        cx.lookup.is_some() && cx.endpoints().all(|it| self.seeds.contains_key(it))
    }

    /// Records that the node's cluster already exists.
    pub(crate) fn on_heard(&self, cx: &mut StartContext) {
        // A node that can never bootstrap does not need the record, and leaves its directory empty.
        // Startup scripts treat any file in it as a sign of an existing member.
        let may_bootstrap = cx.config.policy.permission != BootstrapMode::Never;
        let is_needed = matches!(self.past, PreviousRole::InitialMember(_))
            || matches!(self.past, PreviousRole::Nothing) && may_bootstrap;
        if mutant!(BootstrapsAfterHearing, is_needed, false) {
            cx.enter(StartState::Joining);
        }
    }

    /// Handles a connection from a member of `cluster` that expects a peer at this address.
    pub(crate) fn on_called_by(&self, cx: &mut StartContext, cluster: ClusterId) {
        if matches!(self.past, PreviousRole::Nothing) && own_cluster(cx) == Some(cluster) {
            self.on_heard(cx);
        }
    }

    /// Returns true if this node could be a member of `cluster`. Any cluster may once have had a
    /// member at this address, so a node that has join addresses ignores unrelated clusters.
    fn may_belong_to(&self, cx: &StartContext, cluster: ClusterId) -> bool {
        let policy = &cx.config.policy;
        match &self.past {
            PreviousRole::Removed(origin) => origin.cluster == cluster,
            PreviousRole::InitialMember(origin) => {
                !cx.has_other_seeds() || origin.cluster == cluster
            }
            PreviousRole::Nothing if policy.permission == BootstrapMode::Never => false,
            PreviousRole::Nothing => !cx.has_other_seeds() || own_cluster(cx) == Some(cluster),
        }
    }

    /// Handles a query from another node, which has proven that it may use the peer URLs `urls`.
    pub(crate) fn on_question(
        &mut self,
        cx: &mut StartContext,
        urls: &[String],
        caller: &Introduction,
    ) {
        if let Some(announcement) = caller.announcement() {
            if !self.may_belong_to(cx, announcement.cluster) {
                if cx.has_other_seeds()
                    && self.listing().is_none()
                    && cx.now.since(self.began) >= REJECTION_TIMEOUT
                {
                    cx.log(
                        LogLevel::Warning,
                        format!(
                            "the member at {} is looking for a peer at this address; try: if this \
                         server belongs to its cluster, add that member to --join (retry_join)",
                            urls.join(",").escape_debug()
                        ),
                    );
                }
                return;
            }
            cx.meet(urls);
            self.on_called_by(cx, announcement.cluster);
            if let Some(url) = urls.first().filter(|url| cx.contacts().contains(*url)) {
                self.callers.entry(url.clone()).or_insert(Caller::Unanswered);
            }
        } else if cx.config.policy.permission.discovers_members() {
            cx.meet(urls);
        }
    }

    pub(crate) fn on_outcome(
        &mut self,
        cx: &mut StartContext,
        url: &String,
        outcome: &QueryOutcome,
    ) {
        self.new_servers.remove(url);
        match outcome {
            QueryOutcome::Responded { hello, response } => {
                self.on_response(cx, url, hello, response)
            }
            // A failed handshake is not necessarily a configuration error, because a busy peer also
            // drops slow handshakes.
            QueryOutcome::Rejected(why) | QueryOutcome::Unresponsive(why) => {
                self.on_failure(cx, LogLevel::Info, url, why)
            }
            QueryOutcome::Vacant => self.on_failure(cx, LogLevel::Info, url, "connection refused"),
        }
    }

    fn on_failure(&mut self, cx: &mut StartContext, level: LogLevel, address: &str, why: &str) {
        if self.rejections.is_none() {
            self.failure = format!("{address}: {why}");
        }
        match self.past {
            PreviousRole::Nothing => {
                cx.log(level, format!("cannot join the cluster yet: {address}: {why}"))
            }
            PreviousRole::Removed(_) => {
                cx.log(level, format!("cannot rejoin the cluster yet: {address}: {why}"))
            }
            PreviousRole::InitialMember(_) if self.callers.get(address) == Some(&Caller::Unanswered) => cx.log(
                LogLevel::Warning,
                format!(
                    "not bootstrapping a cluster, because the member at {address} is contacting \
                 this server but cannot be queried: {why}; try: make that member reachable from \
                 this server, or stop it"
                ),
            ),
            // The lane already logs the peers that it cannot reach.
            PreviousRole::InitialMember(_) => {}
        }
    }

    fn on_rejection(&mut self, cx: &mut StartContext, url: &str, why: &str) {
        if matches!(self.past, PreviousRole::InitialMember(_)) {
            return cx.log(LogLevel::Warning, format!("cannot join the cluster at {url}: {why}"));
        }
        // Do not log the rejection too early. Its suggested fix would be wrong for a node that is
        // about to add itself.
        if self.have_seeds_responded(cx) || !self.uses_seeds(cx.now) {
            self.on_failure(cx, LogLevel::Warning, url, why);
        }
        // A rejection is expected as long as the node has not added itself, so it does not count
        // until then.
        if !cx.config.policy.has_seeds || self.listing().is_some() {
            self.failure = format!("{url}: {why}");
            let first = self.rejections.map_or(cx.now, |it| it.first);
            self.rejections = Some(Rejections { first, last: cx.now });
        }
    }

    fn on_response(
        &mut self,
        cx: &mut StartContext,
        url: &String,
        hello: &Hello,
        response: &QueryResponse,
    ) {
        if let Some(caller) = self.callers.get_mut(url) {
            *caller = Caller::Responded;
        }
        // An initial member is already running, and must not go on to receive the data.
        if response.requires_key {
            return fail(cx, &response.rejection);
        }
        self.has_passed_key_check |= response.has_begun;
        if !response.peer_url.is_empty() && cx.config.peer_urls.iter().all(|url| is_wildcard(url)) {
            cx.config.peer_urls = [response.peer_url.clone()].into();
            cx.config.initial_members.retain(|it| it.name != cx.config.name);
            if matches!(self.past, PreviousRole::InitialMember(_)) {
                cx.boot(BootPlan::At(response.peer_url.clone()));
            }
            return;
        }
        if let PreviousRole::InitialMember(origin) = &self.past
            && cx.config.policy.permission.discovers_members()
            && !origin.token.is_restored()
        {
            self.is_left_out |= response.has_begun
                && hello.cluster != origin.cluster
                && cx.seed_urls().any(|it| it == url);
        }
        if response.has_begun && self.uses_seeds(cx.now) && cx.endpoints().next().is_some() {
            self.on_heard(cx);
        }
        if response.has_begun && response.rejection.is_empty() {
            let earlier = self.acceptance.take().filter(|it| it.cluster == hello.cluster);
            let token = response.cluster_token().or(earlier.and_then(|it| it.token));
            self.acceptance = Some(Acceptance { cluster: hello.cluster, token });
        }
        if let Some(other) = response.introduction.as_ref().filter(|_| !response.has_begun)
            && cx.config.policy.permission != BootstrapMode::Never
        {
            return self.on_new_node(cx, url, hello, other);
        }
        match response.listing(hello.cluster) {
            Some(listing) => {
                self.admission_problem = None;
                self.on_listing(cx, url, &listing, response.cluster_token().as_ref());
            }
            None if response.rejection.is_empty() => {}
            None => {
                if response.has_begun
                    && let Some(hint) = response.named_hint()
                {
                    let what = format!("{AWAITS_ADMISSION} to the cluster at {url}");
                    self.admission_problem = Some(StartProblem { what, hint: hint.into() });
                }
                self.on_rejection(cx, url, &response.rejection);
            }
        }
    }

    /// Handles a response from a node that does not belong to a cluster yet.
    fn on_new_node(
        &mut self,
        cx: &mut StartContext,
        url: &String,
        hello: &Hello,
        other: &Introduction,
    ) {
        let count = match cx.config.policy.permission {
            BootstrapMode::Expected(count) => count,
            BootstrapMode::Invited => other.initial_members.len(),
            _ => return,
        };
        // A server only ever switches to a list that sorts lower. So if any server on a list has a
        // lower one, the list cannot have formed a cluster.
        let own = self.introduction(cx).initial_members;
        let is_lower =
            own.contains(url) && !other.initial_members.is_empty() && other.initial_members < own;
        if !self.may_bootstrap(cx) && !is_lower {
            return;
        }
        if overlap(&other.initial_members, &cx.config.peer_urls)
            && other.initial_members.len() == count
        {
            bootstrap_cluster(cx, &other.initial_members);
        } else if hello.cluster == ClusterId(0) {
            self.new_servers.insert(url.clone());
            cx.meet(core::slice::from_ref(url));
            cx.learn(&other.contacts);
        }
    }

    /// Handles a response from a peer whose cluster has a member at this node's address.
    fn on_listing(
        &mut self,
        cx: &mut StartContext,
        url: &str,
        listing: &ClusterListing,
        token: Option<&ClusterToken>,
    ) {
        let joining = match place::find(&cx.config, listing, "ENDPOINT") {
            Ok(Some(joining)) => joining,
            Ok(None) => return,
            Err(why) => return self.on_rejection(cx, url, why.message()),
        };
        let is_own = self.is_own_cluster(cx, url, listing, joining.me, token);
        if is_own && self.admission != Admission::Adding {
            self.on_heard(cx);
            self.join(cx, listing, joining, token);
        } else if matches!(&self.past, PreviousRole::InitialMember(origin) if origin.cluster != listing.cluster)
        {
            cx.log(
                LogLevel::Warning,
                format!(
                    "the cluster at {url} has a member at this server's address, but its peers or \
                 token do not match; try: if this server belongs to that cluster, stop it, \
                 empty {}, and restart it with that cluster's token and current members in \
                 --initial-cluster or zoo.cfg; otherwise, remove the member from that cluster",
                    cx.config.data_dir
                ),
            );
        }
    }

    /// Returns true if the node should join the cluster reported by the peer at `url`, as the
    /// member `me`. Being listed is not enough, because any cluster may once have had a member at
    /// this address.
    fn is_own_cluster(
        &self,
        cx: &StartContext,
        url: &str,
        listing: &ClusterListing,
        me: NodeId,
        token: Option<&ClusterToken>,
    ) -> bool {
        let may_only_join = cx.config.policy.permission == BootstrapMode::Never;
        match &self.past {
            PreviousRole::Removed(origin) => origin.cluster == listing.cluster && origin.node != me,
            PreviousRole::InitialMember(origin) if origin.cluster == listing.cluster => {
                origin.node != me
            }
            // A restored directory always starts a new cluster.
            PreviousRole::InitialMember(origin) if origin.token.is_restored() => false,
            PreviousRole::InitialMember(origin) => {
                // If the cluster is only known because it contacted this node, and has no other
                // peers in common, this machine may have been reassigned.
                let is_related =
                    !self.callers.contains_key(url) || shares_peer(origin, url, listing);
                let has_no_token = cx.config.number.is_some();
                is_related
                    && (has_no_token || continues(&origin.token.to_string(), token, listing, me))
            }
            // Prefer a member list confirmed by a quorum at a seed over the response of a single
            // peer.
            PreviousRole::Nothing if cx.has_other_seeds() => {
                let has_heard = may_only_join || !self.may_bootstrap(cx);
                has_heard && self.have_seeds_responded(cx) && self.listing().is_none()
            }
            PreviousRole::Nothing => {
                may_only_join
                    || own_cluster(cx) == Some(listing.cluster)
                    || continues(&cx.config.token, token, listing, me)
            }
        }
    }

    /// Boots the node as a member of an existing cluster.
    fn join(
        &self,
        cx: &mut StartContext,
        listing: &ClusterListing,
        joining: Joining,
        token: Option<&ClusterToken>,
    ) {
        if !cx.is_undecided() {
            return;
        }
        cx.joined_identity = listing.identity;
        if let Some(plan) = self.late_initial_member_plan(cx, &joining) {
            // The lane boots as an initial member, but this state prevents it from bootstrapping a
            // cluster.
            cx.enter(StartState::Joining);
            return cx.boot(plan);
        }
        // Do not store the configured token, which is never validated for a joining node. A wrong
        // token would keep a wiped initial member from recognizing the cluster.
        let token = token.map_or_else(|| DEFAULT_TOKEN.into(), ToString::to_string);
        cx.boot(BootPlan::Join { joining, token: Some(token) });
    }

    /// Returns the boot plan for an initial member that is starting late, after its cluster has
    /// formed without ever seeing it. Applies only if the node's configuration produces that
    /// cluster's ID.
    ///
    /// The log does not list the initial voters, so the node must boot with that list in order to
    /// vote under its own ID.
    fn late_initial_member_plan(&self, cx: &StartContext, joining: &Joining) -> Option<BootPlan> {
        let Joining { cluster, me, members, .. } = joining;
        let permission = cx.config.policy.permission;
        let has_heard =
            cx.record.state == StartState::Joining || permission == BootstrapMode::Never;
        let is_unseen = members.iter().any(|it| it.id == *me && it.client_urls.is_empty());
        if !matches!(self.past, PreviousRole::Nothing) || !has_heard || !is_unseen {
            return None;
        }
        let (initial_members, plan) = if permission.discovers_members() {
            let urls = Vec::from_iter(members.iter().flat_map(|it| it.peer_urls.clone()));
            (initial_members::members_at(&urls), bootstrap_plan(cx, &urls))
        } else {
            (cx.config.initial_members.clone(), BootPlan::AsConfigured)
        };
        let initial =
            Bootstrap::new(&cx.config.token, cx.config.protocol, &initial_members).ok()?;
        let is_unchanged =
            members.iter().all(|it| initial.members.iter().any(|own| own.id == it.id));
        (initial_members.len() > 1 && initial.cluster() == *cluster && is_unchanged).then_some(plan)
    }

    pub(crate) fn on_seed(
        &mut self,
        cx: &mut StartContext,
        endpoint: String,
        outcome: SeedOutcome,
    ) {
        let had_listing = self.listing().is_some();
        match &outcome {
            SeedOutcome::Unreachable(why) => self.on_failure(cx, LogLevel::Info, &endpoint, why),
            SeedOutcome::Denied(why) => return fail(cx, why),
            SeedOutcome::Listed(_) => self.on_heard(cx),
            SeedOutcome::Unavailable { why, members } => {
                self.on_failure(cx, LogLevel::Info, &endpoint, why);
                // Check whether the cluster has formed. An initial member that is still waiting for
                // the others has no users, and none of its members has published client URLs.
                if members
                    .as_ref()
                    .is_none_or(|all| all.iter().any(|it| !it.client_urls.is_empty()))
                {
                    self.on_heard(cx);
                }
            }
        }
        self.seeds.insert(endpoint, outcome);
        if !had_listing && self.listing().is_some() {
            self.query(cx);
        }
    }

    pub(crate) fn on_added(
        &mut self,
        cx: &mut StartContext,
        endpoint: String,
        outcome: SeedOutcome,
    ) {
        self.admission = Admission::Idle;
        if matches!(outcome, SeedOutcome::Denied(_))
            && cx.config.policy.permission.discovers_members()
        {
            self.admission = Admission::Waiting;
            return self.query(cx);
        }
        // The member lists from other seeds may predate the addition.
        self.seeds.clear();
        self.on_seed(cx, endpoint, outcome);
    }

    /// Joins or bootstraps a cluster if that has become possible, or gives up.
    pub(crate) fn decide(&mut self, cx: &mut StartContext) {
        if self.admission == Admission::Adding || !self.uses_seeds(cx.now) {
            return;
        }
        if let Some((endpoint, listing)) = self.listing() {
            let acceptance = self.acceptance.as_ref().filter(|it| it.cluster == listing.cluster);
            let token = acceptance.and_then(|it| it.token.as_ref());
            match place::find(&cx.config, listing, endpoint) {
                Err(Obstacle::Conflict(_)) if cx.config.policy.permission.discovers_members() => {
                    self.admission = Admission::Evicting;
                }
                Err(why) => return fail(cx, why.message()),
                Ok(_) if self.admission == Admission::Evicting => self.admission = Admission::Idle,
                Ok(_) if acceptance.is_none() => {}
                Ok(Some(joining)) => return self.join(cx, listing, joining, token),
                Ok(None) if self.admission == Admission::Waiting => return,
                Ok(None) => {
                    cx.out.push(StartAction::Add(endpoint.clone()));
                    self.admission = Admission::Adding;
                    self.rejections = None;
                    return;
                }
            }
        } else if self.may_bootstrap(cx) {
            self.maybe_bootstrap(cx);
        } else if matches!(self.past, PreviousRole::Removed(_))
            && cx.config.policy.permission.discovers_members()
            && !cx.config.policy.has_seeds
        {
            fail(cx, "this server's former peers have not readmitted it\n  try: -retry-join HOST");
        }
        if matches!(self.past, PreviousRole::Nothing) && cx.is_undecided() {
            self.maybe_give_up(cx);
        }
    }

    fn maybe_give_up(&self, cx: &mut StartContext) {
        let policy = &cx.config.policy;
        let waited = cx.now.since(self.began);
        if policy.permission == BootstrapMode::Never
            && !policy.has_seeds
            && cx.contacts().is_empty()
        {
            let why = "--initial-cluster lists no other members\n  \
                 try: use the --initial-cluster value printed by `member add`, or --join \
                 HOST:PORT with the client address of a member";
            fail(cx, why);
        } else if matches!(policy.permission, BootstrapMode::Never | BootstrapMode::OnSignal) {
            let is_rejected =
                self.rejections.is_some_and(|it| it.last.since(it.first) >= REJECTION_TIMEOUT);
            if is_rejected || waited >= JOIN_TIMEOUT {
                fail(cx, &self.failure);
            }
        } else if cx.record.state == StartState::Joining && waited >= REJECTION_TIMEOUT {
            cx.log(
                LogLevel::Warning,
                format!(
                    "this server has learned that its cluster already exists, so it will not \
                 bootstrap a new one; try: start it with --join HOST:PORT (retry_join), using \
                 the client address of a member; or, to abandon that cluster, stop all of its \
                 members and empty {}",
                    cx.config.data_dir
                ),
            );
        }
    }

    fn may_bootstrap(&self, cx: &StartContext) -> bool {
        matches!(self.past, PreviousRole::Nothing) && cx.record.state == StartState::Probing
    }

    /// Returns true if a member of an earlier cluster may still contact this node, or has done so
    /// and has not responded to a query yet.
    fn is_listening(&self, cx: &StartContext) -> bool {
        cx.config.policy.listens_first && cx.now.since(self.began) < LISTEN_TIME
            || self.callers.values().any(|it| *it == Caller::Unanswered)
    }

    /// Returns true if the lane must delay bootstrapping even if all initial members are new. A
    /// cluster on loopback addresses is assumed to be for development, and starts immediately.
    pub(crate) fn delays_bootstrap(&self, cx: &StartContext) -> bool {
        cx.record.identity.is_none() && self.is_listening(cx) && !are_local(&cx.config.peer_urls)
    }

    fn maybe_bootstrap(&self, cx: &mut StartContext) {
        invariant!(I282, cx.record.state == StartState::Probing);
        let Some(lookup) = cx.lookup.as_ref().filter(|_| self.have_seeds_responded(cx)) else {
            return;
        };
        let policy = &cx.config.policy;
        let is_alone = match policy.permission {
            BootstrapMode::Listed | BootstrapMode::OnSignal => cx.config.initial_members.len() <= 1,
            BootstrapMode::Uninitialized => true,
            other => matches!(other, BootstrapMode::Alone | BootstrapMode::Expected(1)),
        };
        // With several initial members, each listens while its lane runs without a vote. A single
        // member has to listen before it boots, because it would immediately serve an empty store.
        let is_listening = self.is_listening(cx)
            || self.seeds.values().any(|it| !matches!(it, SeedOutcome::Unreachable(_)));
        if is_alone && is_listening {
            return;
        }
        match policy.permission {
            BootstrapMode::Listed => cx.boot(BootPlan::AsConfigured),
            BootstrapMode::Uninitialized => cx.end(End::NoCluster(format!(
                "{} has no data, and no member of an existing cluster has contacted this one\n  \
                 try: if this member has lost its data, add --join HOST:PORT with the client \
                 address of another member\n  \
                 or, to create a new cluster: run the same command once with --init",
                cx.config.data_dir
            ))),
            BootstrapMode::OnSignal if lookup.is_signalled => {
                cx.log(
                    LogLevel::Info,
                    "found no cluster to join and the bootstrap signal is set; starting as an \
                     initial member"
                        .into(),
                );
                cx.boot(BootPlan::AsConfigured);
            }
            BootstrapMode::Alone => bootstrap_cluster(cx, &cx.config.peer_urls.clone()),
            BootstrapMode::Expected(count) => {
                let new = Vec::from_iter(self.new_servers.iter().cloned());
                match initial_members::collect(&cx.config.peer_urls.concat(), count, lookup, &new) {
                    InitialMembers::Known(urls) => bootstrap_cluster(cx, &urls),
                    InitialMembers::Wait(why) => cx.log(
                        LogLevel::Info,
                        format!(
                            "no cluster is running at the join addresses; waiting to bootstrap: \
                         {why}"
                        ),
                    ),
                    InitialMembers::Reject(why) => cx.end(End::NoCluster(why)),
                }
            }
            BootstrapMode::Invited if !policy.has_seeds => cx.log(
                LogLevel::Warning,
                "waiting to be contacted by a server with bootstrap_expect; try: -retry-join \
                 HOST to join a cluster, or -bootstrap-expect N to bootstrap one"
                    .into(),
            ),
            BootstrapMode::OnSignal | BootstrapMode::Never | BootstrapMode::Invited => {}
        }
    }
}

/// Returns the ID of the cluster that the node would bootstrap based on its configuration alone.
fn own_cluster(cx: &StartContext) -> Option<ClusterId> {
    if cx.config.policy.permission.discovers_members() {
        cx.config.cluster_of(&initial_members::members_at(&cx.config.peer_urls))
    } else {
        cx.config.cluster_of(&cx.config.initial_members)
    }
}

/// Returns true if a cluster with `token` is the continuation of the one that was bootstrapped with
/// the token `own`, even though its IDs differ from those that the flags produce. This happens
/// after a restore, or when the addresses in the flags have changed.
fn continues(
    own: &str,
    token: Option<&ClusterToken>,
    listing: &ClusterListing,
    me: NodeId,
) -> bool {
    let has_run = listing.members.iter().any(|it| it.id == me && it.has_started());
    match token {
        Some(ClusterToken::Restored { configured, .. }) if configured == own => true,
        Some(token) => has_run && token.to_string() == own,
        None => has_run,
    }
}

/// Returns true if one of the directory's other initial members is at `url` or appears in
/// `listing`.
fn shares_peer(origin: &Origin, url: &str, listing: &ClusterListing) -> bool {
    let listed = listing.members.iter().flat_map(|it| &it.peer_urls);
    let others = origin.members.iter().filter(|it| it.id != origin.node);
    others.flat_map(|it| &it.urls).any(|own| own == url || listed.clone().any(|it| it == own))
}

/// Returns the plan for bootstrapping a cluster from the servers at the given peer URLs.
fn bootstrap_plan(cx: &StartContext, urls: &[String]) -> BootPlan {
    let listed_as = String::from(address_of(&cx.config.peer_urls.concat()));
    BootPlan::Bootstrap { members: initial_members::members_at(urls), listed_as }
}

fn bootstrap_cluster(cx: &mut StartContext, urls: &[String]) {
    cx.boot(bootstrap_plan(cx, urls));
}

fn fail(cx: &mut StartContext, why: &str) {
    cx.end(End::NoCluster(format!("cannot join the cluster: {why}")));
}
