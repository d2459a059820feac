//! Reads the catalog with the rights of the DNS token, and bounds what a flood of queries costs the lane.

use crate::auth::dispatcher::Dispatcher;
use crate::auth::service::CONSUL;
use crate::auth::service::consul::{ConsulCaller, ConsulKeyspace};
use api::dns::{Lookup, LookupError, found_in};
use base::Revision;
use consul::{Read, Response, Row};
use model::BadRequest;
use node::event::RequestError;
use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::{Mutex as AsyncMutex, Semaphore};
use tokio::time::{Instant, timeout};

/// How long the verdict on the token, the nodes' addresses and a large response are used again.
const AGE_MAX: Duration = Duration::from_secs(1);

/// A response is large above this many rows. An instance has two, and one for each check.
const ROWS_UNCACHED_MAX: usize = 512;

/// The large responses that are kept. Their rows share memory with the state.
const CACHED_MAX: usize = 256;

/// The rows in all of [`RecentInstances`].
const RECENT_ROWS_MAX: usize = 64 << 10;

/// Reads in the lane at one time.
const READS_MAX: usize = 64;

/// The time limit for checking the token. Only a refusal needs a leader.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(1);

/// A result with the time at which it was found.
type Dated<T> = Option<(Instant, Result<T, LookupError>)>;

/// A large response with the time at which it was read.
type Cached = Arc<AsyncMutex<(Instant, Arc<Response>)>>;

/// The catalog as DNS clients may see it.
#[derive(Debug)]
pub(super) struct Catalog {
    keyspace: ConsulKeyspace,
    secret: String,
    reads: Semaphore,
    /// Whether the keyspace existed when it was last used.
    exists: AtomicBool,
    caller: AsyncMutex<Dated<Arc<ConsulCaller>>>,
    /// The row of a node for each address. The state has no such index.
    nodes: AsyncMutex<Dated<HashMap<IpAddr, Arc<Row>>>>,
    large: Mutex<HashMap<Lookup, Cached>>,
    recent: Mutex<RecentInstances>,
}

/// The last response for each service. All are dropped after [`AGE_MAX`], because a keyspace that is created again
/// repeats the indexes of the old one.
#[derive(Debug, Default)]
struct RecentInstances {
    since: Option<Instant>,
    responses: HashMap<String, Arc<Response>>,
    /// The rows that were inserted since then.
    rows: usize,
}

impl RecentInstances {
    fn get(&mut self, name: &str) -> Option<Arc<Response>> {
        if self.since.is_none_or(|it| it.elapsed() >= AGE_MAX) {
            *self = Self { since: Some(Instant::now()), ..Self::default() };
        }
        self.responses.get(name).cloned()
    }

    fn insert(&mut self, name: String, response: &Arc<Response>) {
        if !response.rows.is_empty() && self.rows + response.rows.len() <= RECENT_ROWS_MAX {
            self.rows += response.rows.len();
            self.responses.insert(name, Arc::clone(response));
        }
    }
}

impl Catalog {
    /// An empty `secret` is that of the anonymous token.
    pub(super) fn new(dispatcher: &Dispatcher, secret: String) -> Self {
        let keyspace = ConsulKeyspace::new(dispatcher.clone());
        let reads = Semaphore::new(READS_MAX);
        Self {
            keyspace,
            secret,
            reads,
            exists: Default::default(),
            caller: Default::default(),
            nodes: Default::default(),
            large: Default::default(),
            recent: Default::default(),
        }
    }

    /// Reads this node's current state, unless the last response was large and is recent.
    pub(super) async fn look_up(
        &self,
        from: IpAddr,
        lookup: Lookup,
    ) -> Result<Arc<Response>, LookupError> {
        let entry = self.large().get(&lookup).cloned();
        // One query at a time reads what was large before. The others wait for its response.
        let mut last = match entry {
            Some(entry) => Some(entry.lock_owned().await),
            None => None,
        };
        if let Some((_, response)) = last.as_deref().filter(|(at, _)| at.elapsed() < AGE_MAX) {
            return Ok(Arc::clone(response));
        }
        let response = match lookup.clone() {
            Lookup::Instances(name) => self.instances(from, name).await?,
            Lookup::Node(name) => Arc::new(self.read(from, Read::Node(name)).await?),
            Lookup::NodeAt(address) => Arc::new(self.node_at(from, address).await?),
        };
        let dated = || (Instant::now(), Arc::clone(&response));
        match (last.as_deref_mut(), response.rows.len() > ROWS_UNCACHED_MAX) {
            (Some(last), true) => *last = dated(),
            (Some(_), false) => drop(self.large().remove(&lookup)),
            (None, true) => {
                let mut large = self.large();
                if large.len() >= CACHED_MAX {
                    large.clear();
                }
                large.insert(lookup, Arc::new(dated().into()));
            }
            (None, false) => {}
        }
        Ok(response)
    }

    /// Asks the lane each time, but that collects the rows only if they differ from those of the last response.
    async fn instances(&self, from: IpAddr, name: String) -> Result<Arc<Response>, LookupError> {
        let last = self.recent().get(&name);
        let known = last.as_ref().map_or(Revision::ZERO, |it| it.index);
        let response = self.read(from, Read::InstancesUnless(name.clone(), known)).await?;
        Ok(last.filter(|it| it.index == response.index).unwrap_or_else(|| {
            let response = Arc::new(response);
            self.recent().insert(name, &response);
            response
        }))
    }

    async fn node_at(&self, from: IpAddr, address: IpAddr) -> Result<Response, LookupError> {
        let mut known = self.nodes.lock().await;
        if known.as_ref().is_none_or(|(at, _)| at.elapsed() >= AGE_MAX) {
            let nodes = self.read(from, Read::Nodes).await.map(|all| {
                let rows = all.rows.into_iter().rev();
                rows.filter_map(|row| Some((row.node()?.address.parse().ok()?, row))).collect()
            });
            *known = Some((Instant::now(), nodes));
        }
        let (_, nodes) = known.as_ref().ok_or(LookupError::Unknown)?;
        let rows = nodes.as_ref().map_err(|why| *why)?.get(&address).cloned().into_iter().collect();
        Ok(Response { rows, ..Response::default() })
    }

    async fn read(&self, from: IpAddr, read: Read) -> Result<Response, LookupError> {
        let _turn = self.reads.acquire().await;
        // A read of a keyspace that this node does not know would ask the leader.
        if !self.exists.load(Relaxed) {
            match CONSUL.exists(&self.keyspace.dispatcher).await {
                Ok(true) => self.exists.store(true, Relaxed),
                Ok(false) => return Ok(Response::default()),
                Err(_) => return Err(LookupError::Unknown),
            }
        }
        let caller = self.caller(from).await?;
        let result = self.keyspace.read_for_dns(&caller, read).await;
        if matches!(result, Err(RequestError::Bad(BadRequest::NoSuchKeyspace))) {
            self.exists.store(false, Relaxed);
        }
        found_in(result)
    }

    /// A refusal is remembered too: each one costs a linearizable read and a line of the audit log.
    async fn caller(&self, from: IpAddr) -> Result<Arc<ConsulCaller>, LookupError> {
        let mut known = self.caller.lock().await;
        let last = match &*known {
            Some((at, verdict)) if at.elapsed() < AGE_MAX => return verdict.clone(),
            Some((_, verdict)) => verdict.clone(),
            None => Err(LookupError::Unknown),
        };
        let mut caller =
            self.keyspace.recognize_secret(from, &self.secret).map_err(|_| LookupError::Refused)?;
        let confirmed =
            timeout(CONFIRM_TIMEOUT, self.keyspace.confirm(&mut caller, "DNS query", false)).await;
        let verdict = match confirmed {
            Ok(Ok(())) => Ok(Arc::new(caller)),
            Ok(Err(RequestError::Forbidden(_))) => Err(LookupError::Refused),
            // The state checks the token of every read, so an old verdict shows nothing that it should not.
            _ => last,
        };
        *known = Some((Instant::now(), verdict.clone()));
        verdict
    }

    fn recent(&self) -> MutexGuard<'_, RecentInstances> {
        self.recent.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn large(&self) -> MutexGuard<'_, HashMap<Lookup, Cached>> {
        self.large.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
