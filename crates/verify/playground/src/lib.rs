//! The engine of the playground: runs what the page asks for, and returns the result as JSON.
//!
//! The page has no state other than its URL. After each action it sends the whole scenario again,
//! and plays on from where it was. That works because a run is deterministic, and a later command
//! cannot affect earlier events.
//!
//! The same function, [`respond`], serves the native binary and the WebAssembly module.

mod balance;
mod cluster;
mod ring;

use serde::Deserialize;
use serde_json::{Value, json};

/// The maximum size of a request, in bytes.
pub const REQUEST_BYTES_MAX: usize = 16 << 10;

macro_rules! lessons {
    ($($name:literal,)+) => {
        [$(include_str!(concat!("../lessons/", $name, ".json")),)+]
    };
}

/// Returns the lessons, comparisons and bugs in the order of the menu.
/// `docs/design/verification.md` describes their format.
#[must_use]
pub fn lessons() -> Vec<Value> {
    let files = lessons!["consensus", "operations", "clients", "comparisons", "bugs",];
    let parse =
        |text| serde_json::from_str::<Vec<Value>>(text).expect("the tests parse every file");
    files.into_iter().flat_map(parse).collect()
}

#[derive(Deserialize)]
#[serde(tag = "kind", rename_all = "kebab-case")]
enum Request {
    Run(cluster::Run),
    Trace(cluster::Trace),
    Ring(ring::Request),
    Balance(balance::Request),
}

/// Handles a JSON request. An invalid request gets the response `{"error": MESSAGE}`.
///
/// Calls must not overlap, because the enabled mutant is a global setting.
#[must_use]
pub fn respond(request: &[u8]) -> String {
    handle(request).unwrap_or_else(|message| json!({ "error": message })).to_string()
}

fn handle(request: &[u8]) -> Result<Value, String> {
    if request.len() > REQUEST_BYTES_MAX {
        return Err(format!("the request is larger than {REQUEST_BYTES_MAX} bytes"));
    }
    match serde_json::from_slice(request).map_err(|why| format!("invalid request: {why}"))? {
        Request::Run(request) => request.run(),
        Request::Trace(request) => request.run(),
        Request::Ring(request) => request.run(),
        Request::Balance(request) => request.run(),
    }
}
