//! Runs a call through `client_core`, and converts its failure to a status for the caller.

use super::cluster::Cluster;
use super::exchange::Reply;
use super::head::Head;
use super::member::Member;
use bytes::Bytes;
use client::driver::{Failure, ServedCall};
use client_core::{CallFailure, CallPlan, Repeat, Target, UNREACHABLE};
use proto::cause::Cause;
use tonic::{Code, Status};

/// The etcd error for a write with an unknown outcome.
const OUTCOME_LOST: &str = "etcdserver: request timed out, possibly due to connection lost";

impl Cluster {
    /// Runs a unary call.
    pub(crate) async fn unary(
        &self,
        head: &Head,
        plan: CallPlan<'_>,
        message: Bytes,
    ) -> Result<Reply, Status> {
        let message = &message;
        let send =
            |member: Target<Member>| async move { member.unary(head, message.clone()).await };
        Ok(self.run(head, plan, send).await?.value)
    }

    /// Calls `attempt` for one member after another until it succeeds or the plan allows no more
    /// attempts.
    pub(crate) async fn run<T, F>(
        &self,
        head: &Head,
        plan: CallPlan<'_>,
        attempt: impl Fn(Target<Member>) -> F,
    ) -> Result<ServedCall<T, Member>, Status>
    where
        F: Future<Output = Result<T, Failure>>,
    {
        let plan = CallPlan { keyspace: head.keyspace_name(), ..plan };
        let result = self.members.call(plan, |member, _| attempt(member)).await;
        result.map_err(|why| status(why, plan.repeat))
    }
}

/// Converts a failure to the status returned to the caller.
fn status(failure: CallFailure<Status>, repeat: Repeat) -> Status {
    match failure {
        CallFailure::Unreachable { tried: why, .. } => {
            Cause::Unreachable.unavailable(format!("{UNREACHABLE}: {why}"))
        }
        // The proxy had no memory for the response, so the write may well have been applied.
        CallFailure::Rejected(status)
            if repeat.is_write() && Cause::of(&status) == Cause::OverBudget =>
        {
            Cause::OutcomeUnknown.unavailable(OUTCOME_LOST)
        }
        // The status may come from a rejected retry, so it must not be passed on as the result of
        // the write.
        CallFailure::Unknown { status, .. }
            if repeat == Repeat::Numbered && status.code() != Code::DeadlineExceeded =>
        {
            Cause::OutcomeUnknown.unavailable(OUTCOME_LOST)
        }
        CallFailure::Rejected(status) | CallFailure::Unknown { status, .. } => status,
    }
}
