//! Runs a call through the client core, and words its failure for the caller.

use super::cluster::Cluster;
use super::exchange::Reply;
use super::head::Head;
use super::member::Member;
use bytes::Bytes;
use client::driver::{Failure, ServedCall};
use client_core::{CallFailure, CallPlan, Repeat, Target, UNREACHABLE};
use proto::cause::Cause;
use tonic::{Code, Status};

/// etcd's error for a write whose outcome is unknown.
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

    /// Runs `attempt` at members until one succeeds, or the plan allows no further attempt.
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

/// The error that the caller gets.
fn status(failure: CallFailure<Status>, repeat: Repeat) -> Status {
    match failure {
        CallFailure::Unreachable { tried: why, .. } => {
            Cause::Unreachable.unavailable(format!("{UNREACHABLE}: {why}"))
        }
        // A write is not refused because its response has no room here.
        CallFailure::Refused(status)
            if repeat.is_write() && Cause::of(&status) == Cause::OverBudget =>
        {
            Cause::OutcomeUnknown.unavailable(OUTCOME_LOST)
        }
        // The status may be the refusal of a retry.
        CallFailure::Unknown { status, .. }
            if repeat == Repeat::Numbered && status.code() != Code::DeadlineExceeded =>
        {
            Cause::OutcomeUnknown.unavailable(OUTCOME_LOST)
        }
        CallFailure::Refused(status) | CallFailure::Unknown { status, .. } => status,
    }
}
