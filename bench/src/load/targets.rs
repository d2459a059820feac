//! Selects the members to send load to, either all given endpoints or only the leader.

use super::error::CallError;
use super::plan::{Plan, To};
use super::request::response::unframed;
use super::request::template::framed;
use super::stats::recorder::Kind;
use super::wire::calls::CallInfo;
use super::wire::request::Method;
use super::wire::{Connection, call_once};
use client::wire::{StatusRequest, StatusResponse};
use prost::Message;
use std::time::Instant;
use xtask::Result;

/// Returns the endpoints to send load to. Fails if a required member is unreachable.
pub(crate) async fn find(plan: &Plan) -> Result<Vec<String>> {
    for endpoint in &plan.endpoints {
        let hint = "check --endpoints, or start a cluster with `trimaran dev`";
        let reached = match plan.to {
            To::All => Connection::dial(endpoint, None).await.map(|_| false),
            To::Leader => is_leader(endpoint).await,
        };
        if reached.map_err(|error| format!("{endpoint}: {error}; {hint}"))? {
            return Ok(vec![endpoint.clone()]);
        }
    }
    match plan.to {
        To::All => Ok(plan.endpoints.clone()),
        To::Leader => {
            Err("none of the endpoints is the leader; list all members in --endpoints".into())
        }
    }
}

async fn is_leader(endpoint: &str) -> Result<bool, CallError> {
    let info = CallInfo { kind: Kind::Get, key: 0, due: Instant::now() };
    let body = call_once(endpoint, Method::Status, framed(&StatusRequest {}), info).await?;
    let status = StatusResponse::decode(unframed(&body)?).map_err(|_| CallError::BadResponse)?;
    Ok(status.leader != 0 && status.header.is_some_and(|it| it.member_id == status.leader))
}
