//! Reads keys at a consistency level: spreads weak reads over the members, and hedges those that are late.

use crate::balance::{Balancer, is_from_before_restore};
use crate::client::Client;
use crate::error::{Error, try_elsewhere};
use crate::members::metadata::{CallMetadata, MemberConnection};
use crate::retry::call::AttemptResult;
use crate::retry::routing::CallTarget;
use base::consistency::{Consistency, Level};
use proto::metadata::{AGE, CONSISTENCY, SESSION};
use std::future::Future;
use std::pin::pin;
use std::time::Duration;
use tokio::time::{Instant, sleep};
use tonic::{Response, Status};

/// How a read was served.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Served {
    /// The endpoint that responded, as it was configured or discovered.
    pub endpoint: String,
    /// The level that the read got. The data may be fresher than that promises.
    pub level: Level,
    /// How old the data may be, if that is known. It is zero for a linearizable read.
    pub age: Option<Duration>,
}

impl Client {
    /// Runs a `Range` or a read-only `Txn` on the shard of `key`.
    ///
    /// etcd ignores the levels and reads linearizably, unless `call` sets `serializable`. It may do so only if
    /// `consistency` begins with `eventual`.
    pub(crate) async fn read_key<T, F>(
        &self,
        key: &[u8],
        consistency: Consistency,
        call: impl Fn(MemberConnection) -> F,
    ) -> Result<(T, Served), Error>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        self.endpoints.balancer.begin_call();
        let deadline = Instant::now() + self.timeouts.command;
        match self.read_at_level(key, consistency, deadline, &call).await {
            Err(Error::Rejected { text, .. }) if is_from_before_restore(&text) => {
                let repair = self.session.begin_repair();
                let read = self.read_at_level(key, Consistency::LINEARIZABLE, deadline, &call);
                let (response, served) = Box::pin(read).await?;
                let token = response.metadata().get(SESSION).and_then(|it| it.to_str().ok());
                if let Some((repair, Ok(token))) = repair.zip(token.map(str::parse)) {
                    repair.finish(token);
                }
                Ok((response.into_inner(), served))
            }
            result => result.map(|(response, served)| (response.into_inner(), served)),
        }
    }

    async fn read_at_level<T, F>(
        &self,
        key: &[u8],
        consistency: Consistency,
        deadline: Instant,
        call: &impl Fn(MemberConnection) -> F,
    ) -> Result<(Response<T>, Served), Error>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        let metadata = self.key_metadata().reading(consistency, &self.session);
        let preferred = consistency.first().level;
        let mut targets = self.key_targets(self.route(key), preferred == Level::Linearizable);
        let hedged = match consistency.is_weak() && (!self.plain || self.policy.is_some()) {
            true => self.hedge(&mut targets, &metadata, deadline, call).await?,
            false => None,
        };
        let (response, target) = match hedged {
            Some(done) => done,
            None => self.read_from(targets, &metadata, deadline, call).await?,
        };
        let text = |key| response.metadata().get(key).and_then(|it| it.to_str().ok());
        let assumed = if preferred == Level::Eventual { preferred } else { Level::Linearizable };
        let level = text(CONSISTENCY).and_then(|it| it.parse().ok()).unwrap_or(assumed);
        let age = text(AGE).and_then(|it| it.parse().ok()).map(Duration::from_millis);
        let age = if level == Level::Linearizable { Some(Duration::ZERO) } else { age };
        Ok((response, Served { endpoint: target.slot.name.clone(), level, age }))
    }

    /// Sends a read to the first target, and also to the second one if the first is late. Without a response, the
    /// targets that were tried move to the end.
    async fn hedge<T, F>(
        &self,
        targets: &mut [CallTarget],
        metadata: &CallMetadata,
        deadline: Instant,
        call: &impl Fn(MemberConnection) -> F,
    ) -> Result<Option<(Response<T>, CallTarget)>, Error>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        let [first, second, ..] = &*targets else { return Ok(None) };
        let (first, second) = (first.clone(), second.clone());
        let send = async |target: &CallTarget| {
            let until = self.attempt_deadline(target, deadline);
            match self.attempt(target, metadata, until, call).await {
                AttemptResult::Done(response) => Ok(Some((response, target.clone()))),
                AttemptResult::Failed(status) if !try_elsewhere(&status) => Err(Error::of(status)),
                _ => Ok(None),
            }
        };
        let mut primary = pin!(send(&first));
        let late = async {
            sleep(Balancer::hedge_delay(&first.slot.load, &second.slot.load)).await;
            self.endpoints.balancer.try_spend()
        };
        targets.rotate_left(1);
        tokio::select! {
            biased;
            result = &mut primary => return result,
            true = late => {}
        }
        targets.rotate_left(1);
        let mut backup = Box::pin(send(&second));
        tokio::select! {
            biased;
            result = &mut primary => match result {
                Ok(None) => backup.await,
                result => result,
            },
            result = &mut backup => match result {
                Ok(None) => primary.await,
                result => {
                    first.slot.load.fail(Instant::now().into_std());
                    result
                }
            },
        }
    }
}
