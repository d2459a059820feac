//! Reads keys at a consistency level: weak reads are spread over the members, and hedged if they are late.

use crate::client::Client;
use crate::driver::now;
use crate::error::Error;
use crate::members::metadata::MemberConnection;
use base::Time;
use base::consistency::{Consistency, Level};
use client_core::{CallPlan, Placement, Repeat};
use proto::cause::Cause;
use proto::metadata::{AGE, CONSISTENCY, SESSION};
use std::time::Duration;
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
        let deadline = now() + self.timeouts.command;
        match self.read_at_level(key, consistency, deadline, &call).await {
            Err(error) if error.has_cause(Cause::SessionObsolete) => {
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
        deadline: Time,
        call: &impl Fn(MemberConnection) -> F,
    ) -> Result<(Response<T>, Served), Error>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        let metadata = self.key_metadata().reading(consistency, &self.session);
        let preferred = consistency.first().level;
        self.maybe_discover(self.map_interest());
        let is_strong = preferred == Level::Linearizable;
        let plan = CallPlan {
            placement: if is_strong { Placement::Strong } else { Placement::Spread },
            shard: self.shard_of(key),
            deadline: Some(deadline),
            ..self.plan(if consistency.is_weak() { Repeat::WeakRead } else { Repeat::Read })
        };
        let (response, target) = self.run(plan, &metadata, call).await?;
        let text = |key| response.metadata().get(key).and_then(|it| it.to_str().ok());
        let assumed = if preferred == Level::Eventual { preferred } else { Level::Linearizable };
        let level = text(CONSISTENCY).and_then(|it| it.parse().ok()).unwrap_or(assumed);
        let age = text(AGE).and_then(|it| it.parse().ok()).map(Duration::from_millis);
        let age = if level == Level::Linearizable { Some(Duration::ZERO) } else { age };
        Ok((response, Served { endpoint: target.name.clone(), level, age }))
    }
}
