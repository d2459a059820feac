//! Reads the catalog with the permissions of the DNS token.

use crate::auth::dispatcher::Dispatcher;
use crate::auth::service::CONSUL;
use crate::auth::service::consul::{ConsulCaller, ConsulKeyspace};
use agent_runtime::Runtime;
use agent_runtime::dns::Source;
use api::consul::AclStep;
use config::ConsulConfig;
use consul::{Read, Response};
use futures_util::future::BoxFuture;
use model::{BadRequest, Forbidden, Unavailable};
use node::event::RequestError;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout};

/// How long the result of a token check is cached.
const AGE_MAX: Duration = Duration::from_secs(1);
/// Timeout for checking the token or the ACLs. A leader is only needed to confirm a rejection or to
/// change the ACLs.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(1);
const UNKNOWN: RequestError = RequestError::Unavailable(Unavailable::NoLeader);

type Verdict = Result<Arc<ConsulCaller>, RequestError>;

/// The view of the catalog that is available to DNS clients.
#[derive(Debug)]
pub(super) struct Catalog {
    keyspace: ConsulKeyspace,
    /// The secret of the DNS token. If `None`, the agent's default token is used.
    secret: Option<String>,
    agent: Option<Arc<Runtime>>,
    /// True if the keyspace existed when it was last used.
    exists: AtomicBool,
    /// The cached result of the token check, and the time of that check.
    caller: Mutex<Option<(Instant, Verdict)>>,
}

impl Source for Catalog {
    fn read(&self, from: IpAddr, read: Read) -> BoxFuture<'_, Result<Response, RequestError>> {
        Box::pin(async move {
            // Check locally first, because reading from an unknown keyspace would query the leader.
            if !self.exists.load(Relaxed) {
                match CONSUL.exists(&self.keyspace.dispatcher).await {
                    Ok(true) => self.exists.store(true, Relaxed),
                    Ok(false) => return Err(BadRequest::NoSuchKeyspace.into()),
                    Err(_) => return Err(UNKNOWN),
                }
            }
            let result = self.read_with_token(from, read).await;
            if matches!(result, Err(RequestError::Bad(BadRequest::NoSuchKeyspace))) {
                self.exists.store(false, Relaxed);
            }
            result
        })
    }
}

impl Catalog {
    pub(super) fn new(
        dispatcher: &Dispatcher,
        config: &ConsulConfig,
        agent: Option<Arc<Runtime>>,
    ) -> Self {
        let keyspace = ConsulKeyspace::new(dispatcher.clone());
        Self {
            keyspace,
            secret: config.dns_token.clone(),
            agent,
            exists: AtomicBool::new(false),
            caller: Mutex::default(),
        }
    }

    async fn read_with_token(&self, from: IpAddr, read: Read) -> Result<Response, RequestError> {
        let step = timeout(CONFIRM_TIMEOUT, self.keyspace.acls.set_up()).await;
        if !matches!(step.map_err(|_| UNKNOWN)??, AclStep::Serve(_)) {
            return Err(Forbidden::Denied.into());
        }
        let caller = self.caller(from).await?;
        self.keyspace.read_for_dns(&caller, read).await
    }

    /// Returns the caller for the DNS token. Rejections are cached too, because each one costs a
    /// linearizable read and an audit log line.
    async fn caller(&self, from: IpAddr) -> Verdict {
        let mut known = self.caller.lock().await;
        let last = match &*known {
            Some((at, verdict)) if at.elapsed() < AGE_MAX => return verdict.clone(),
            Some((_, verdict)) => verdict.clone(),
            None => Err(UNKNOWN),
        };
        let secret = self.secret.clone().or_else(|| Some(self.agent.as_ref()?.default_token()));
        let caller = self.keyspace.recognize_secret(from, &secret.unwrap_or_default());
        let mut caller = caller.map_err(|_| Forbidden::Unauthenticated)?;
        let confirmed =
            timeout(CONFIRM_TIMEOUT, self.keyspace.confirm(&mut caller, "DNS query", false)).await;
        let verdict = match confirmed {
            Ok(Ok(())) => Ok(Arc::new(caller)),
            Ok(Err(why @ RequestError::Forbidden(_))) => Err(why),
            // A stale result is safe, because the state machine checks the token on every read.
            _ => last,
        };
        *known = Some((Instant::now(), verdict.clone()));
        verdict
    }
}
