//! Performs the actions of the node's [`startup::Startup`] state machine, which makes all
//! decisions.

use crate::error::ServerError;
use crate::lane::item::InboxItem;
use crate::lane::starter::Starter;
use crate::os::clock;
use crate::peer::question::newcomer::TokenProof;
use crate::peer::question::query;
use crate::peer::{PeerConnections, admission};
use crate::transport::certificates::PeerTls;
use base::Time;
use data_dir::files_in;
use futures_util::future::BoxFuture;
use futures_util::stream::{FuturesUnordered, StreamExt};
use ingress::task;
use node::event::Event;
use node::lane::boot::BOOTSTRAPPED_FILE;
use startup::{BootPlan, End, LogLevel, Lookup, QUERY_TIMEOUT, Question, SeedOutcome, StartAction};
use std::collections::HashMap;
use std::fmt;
use std::path::Path;
use std::sync::Arc;
use tls::Target;
use tokio::time::sleep;
use tracing::{info, warn};

/// The seed servers through which a node joins a cluster, identified by their client addresses.
/// Each call has a timeout.
pub trait Seeds: fmt::Debug + Send + Sync {
    /// Resolves the seed host names. This method blocks.
    fn look_up(&self) -> Lookup;
    /// Lists the cluster members through the seed at `endpoint`.
    fn list<'a>(&'a self, endpoint: &'a str) -> BoxFuture<'a, SeedOutcome>;
    /// Adds this node as a member through the seed at `endpoint`.
    fn add<'a>(&'a self, endpoint: &'a str) -> BoxFuture<'a, SeedOutcome>;
}

/// The step that follows the current startup phase.
#[derive(Debug)]
pub(crate) enum Next {
    Boot(BootPlan),
    End(End),
}

/// An address that is queried repeatedly. Caching it keeps a slow DNS lookup running between
/// queries.
struct QueriedPeer {
    target: Arc<Target>,
    last: Time,
}

/// Drives the startup state machine, either before a lane runs or during one run of a lane.
/// Dropping it cancels the calls in flight.
pub(crate) struct StartDriver {
    starter: Arc<Starter>,
    tls: Arc<PeerTls>,
    seeds: Option<Arc<dyn Seeds>>,
    peers: Option<Arc<PeerConnections>>,
    requested: HashMap<String, QueriedPeer>,
    calls: FuturesUnordered<BoxFuture<'static, ()>>,
}

impl StartDriver {
    pub(crate) fn new(
        starter: Arc<Starter>,
        tls: PeerTls,
        seeds: Option<Arc<dyn Seeds>>,
        peers: Option<Arc<PeerConnections>>,
    ) -> Self {
        Self {
            starter,
            tls: tls.into(),
            seeds,
            peers,
            requested: HashMap::new(),
            calls: FuturesUnordered::new(),
        }
    }

    /// Performs `actions`, and then drives the state machine until it decides on the next step.
    pub(crate) async fn run(mut self, mut actions: Vec<StartAction>) -> Next {
        loop {
            for action in actions {
                if let Some(next) = self.perform(action) {
                    return next;
                }
            }
            let now = clock::now();
            self.requested.retain(|_, it| now.since(it.last) < QUERY_TIMEOUT);
            let wait = self.starter.machine().deadline().since(now);
            tokio::select! {
                () = self.starter.changed.notified() => {}
                () = sleep(wait) => {}
                Some(()) = self.calls.next() => {}
            }
            actions = self.starter.machine().poll(clock::now());
        }
    }

    fn perform(&mut self, action: StartAction) -> Option<Next> {
        let starter = Arc::clone(&self.starter);
        match action {
            StartAction::Boot(plan) => return Some(Next::Boot(plan)),
            StartAction::End(end) => return Some(Next::End(end)),
            StartAction::Query { url, question } => self.query(url, question),
            StartAction::Log(LogLevel::Warning, line) => warn!("{line}"),
            StartAction::Log(LogLevel::Info, line) => info!("{line}"),
            StartAction::Relink => self.peers.as_ref()?.relink(),
            StartAction::Redial => self.peers.as_ref()?.relocate(),
            StartAction::UpdateLane(start_status) => self
                .peers
                .as_ref()?
                .inbox
                .push(InboxItem::Event(Event::StartStatus(start_status.into()))),
            StartAction::Store(_) => drop(task::blocking(move || {
                let is_durable = starter.store();
                starter.input(|it, _| it.on_stored(is_durable));
            })),
            StartAction::Resolve => {
                let seeds = self.seeds.clone()?;
                // Use a detached thread, because a runtime would wait for an unresponsive name
                // server at shutdown.
                std::thread::spawn(move || {
                    let lookup = seeds.look_up();
                    starter.input(|it, now| it.on_lookup(now, lookup));
                });
            }
            StartAction::List(endpoint) => {
                let seeds = self.seeds.clone()?;
                self.calls.push(Box::pin(async move {
                    let outcome = seeds.list(&endpoint).await;
                    starter.input(|it, now| it.on_seed(now, endpoint, outcome));
                }));
            }
            StartAction::Add(endpoint) => {
                let seeds = self.seeds.clone()?;
                self.calls.push(Box::pin(async move {
                    let outcome = seeds.add(&endpoint).await;
                    starter.input(|it, now| it.on_added(now, endpoint, outcome));
                }));
            }
        }
        None
    }

    fn query(&mut self, url: String, mut question: Question) {
        if question.wants_to_join {
            let proof = TokenProof::for_question(&question);
            question.token_proofs =
                self.starter.acl_tokens.iter().map(|it| proof.create(*it)).collect();
        }
        question.lacks_key = self.starter.lacks_key();
        let began = clock::now();
        let requested = self
            .requested
            .entry(url.clone())
            .or_insert_with(|| QueriedPeer { target: Target::new(&url).into(), last: began });
        requested.last = began;
        let target = Arc::clone(&requested.target);
        let starter = Arc::clone(&self.starter);
        let tls = Arc::clone(&self.tls);
        self.calls.push(Box::pin(async move {
            let reply = query(&tls, &target, &question).await;
            // An address supplied by another node may not use TLS. A plaintext response proves
            // nothing about addresses that do.
            let credential = |url: &str| {
                (target.is_secure() || !Target::new(url).is_secure())
                    && admission::covers(reply.certificate.as_ref(), &tls, url)
            };
            starter.input(|it, now| it.on_outcome(now, &url, began, &reply.outcome, &credential));
        }));
    }
}

/// Converts the reason why startup ended into the server's exit error.
pub(crate) fn error_of(end: End, data_dir: &Path) -> ServerError {
    match end {
        End::NoCluster(why) => ServerError::NoCluster(why),
        End::Disputed(caller) => ServerError::BootstrappedTwice {
            caller,
            marker: files_in(data_dir).join(BOOTSTRAPPED_FILE),
        },
        End::Rejected(why) => ServerError::Copy { why, path: data_dir.into() },
        End::Removed { .. } => ServerError::Removed,
    }
}
