//! Reads keys at a given consistency level. Weak reads are balanced across the members, and hedged
//! if they are slow.

use crate::client::Client;
use crate::driver::{ServedCall, now};
use crate::error::Error;
use crate::members::metadata::MemberConnection;
use crate::retry::call::{RpcResult, metadata_value};
use base::consistency::{Consistency, Level};
use client_core::CallPlan;
use proto::cause::Cause;
use proto::metadata::{AGE, CONSISTENCY, SESSION};
use std::time::Duration;

/// Information about how a read was served.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Served {
    /// The endpoint that responded, as it was configured or discovered.
    pub endpoint: String,
    /// The consistency level at which the read was served. The data may be fresher than this level
    /// guarantees.
    pub level: Level,
    /// An upper bound on the age of the data, if known. Zero for a linearizable read.
    pub age: Option<Duration>,
}

impl Client {
    /// Runs a `Range` or a read-only `Txn` on the shard that contains `key`.
    ///
    /// etcd ignores the consistency levels and reads linearizably unless `serializable` is set.
    /// `call` may only set that flag if the first level in `consistency` is `eventual`.
    pub(crate) async fn read_key<T, F: Future<Output = RpcResult<T>>>(
        &self,
        key: &[u8],
        consistency: Consistency,
        call: impl Fn(MemberConnection) -> F,
    ) -> Result<(T, Served), Error> {
        let deadline = Some(now() + self.timeouts.command);
        let call = &call;
        let read = |levels| async move {
            let metadata = self.key_metadata().reading(levels, &self.session);
            let plan = CallPlan { shard: self.shard_of(key), deadline, ..CallPlan::read(levels) };
            self.run(plan, &metadata, call).await
        };
        self.maybe_discover(self.map_interest());
        let is_eventual = consistency.first().level == Level::Eventual;
        let mut assumed = if is_eventual { Level::Eventual } else { Level::Linearizable };
        let ServedCall { value: response, member, .. } = match read(consistency).await {
            Err(failure) if failure.cause() == Cause::SessionObsolete => {
                let repair = self.session.begin_repair();
                let served = Box::pin(read(Consistency::LINEARIZABLE)).await?;
                if let Some((repair, token)) = repair.zip(metadata_value(&served.value, SESSION)) {
                    repair.finish(token);
                }
                assumed = Level::Linearizable;
                served
            }
            result => result?,
        };
        let level = metadata_value(&response, CONSISTENCY).unwrap_or(assumed);
        let age = metadata_value(&response, AGE).map(Duration::from_millis);
        let age = if level == Level::Linearizable { Some(Duration::ZERO) } else { age };
        Ok((response.into_inner(), Served { endpoint: member.name.clone(), level, age }))
    }
}
