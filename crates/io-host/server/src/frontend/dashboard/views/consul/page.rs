//! Helpers that read the Consul keyspace for a view and limit how much a page displays.

use crate::auth::service::CONSUL;
use crate::frontend::dashboard::views::request::{Rejection, ViewRequest};
use consul::{Check, Query, Read, Response, Secret};
use http::StatusCode;
use node::event::ServiceResponse;
use serde_json::{Value, json};

const LABEL_CHARS_MAX: usize = 200;
const OUTPUT_CHARS_MAX: usize = 1000;

pub(super) async fn read(request: &ViewRequest<'_>, read: Read) -> Result<Response, Rejection> {
    let token = request.user().is_none().then(|| Secret::of(""));
    let response = request.read(CONSUL.id(), Query { token, read }).await?;
    let ServiceResponse::Consul(response) = response else {
        return Err((
            StatusCode::NOT_FOUND,
            "the keyspace does not use the Consul data model".into(),
        ));
    };
    match response.rejection() {
        None => Ok(response),
        Some(consul::Rejection::Denied) => Err((
            StatusCode::FORBIDDEN,
            "the anonymous token is not allowed to read this; log in as a user with read permission".into(),
        )),
        Some(consul::Rejection::TooLarge | consul::Rejection::TooCostly) => {
            Err((StatusCode::BAD_REQUEST, "this list is too large to display".into()))
        }
        Some(why) => {
            let reply = api::consul::Reply::from(why.clone());
            let why = String::from_utf8_lossy(&reply.body);
            Err((StatusCode::BAD_REQUEST, format!("the read failed: {why}")))
        }
    }
}

pub(super) fn text_in(request: &ViewRequest<'_>, name: &str) -> Result<String, Rejection> {
    Ok(String::from_utf8_lossy(&request.bytes(name)?).into_owned())
}

/// Returns the offset of the requested page, or of the last page if the list has shrunk.
pub(super) fn first_in(request: &ViewRequest<'_>, total: usize, page_length: usize) -> usize {
    let last = total.saturating_sub(1) / page_length * page_length;
    request.text("first").parse().map_or(0, |first: usize| first.min(last))
}

/// Converts a check to JSON. The probe target is omitted, because its headers may contain
/// credentials.
pub(super) fn check_json(check: &Check) -> Value {
    json!({
        "id": label(&check.id),
        "name": label(&check.name),
        "status": check.status.name(),
        "output": shortened(&check.output, OUTPUT_CHARS_MAX),
    })
}

pub(super) fn label(text: &str) -> String {
    shortened(text, LABEL_CHARS_MAX)
}

fn shortened(text: &str, chars_max: usize) -> String {
    let mut chars = text.chars();
    let start: String = chars.by_ref().take(chars_max).collect();
    if chars.next().is_some() { start + "…" } else { start }
}
