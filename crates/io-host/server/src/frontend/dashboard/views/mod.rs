//! Serves `GET api/view/…`, which provides dashboard data that is not available through the JSON
//! gateway.
//!
//! To add a view, write a function that reads through its [`ViewRequest`], add it to [`serve`], and
//! list the view's module in the page's `main.js`. The lane then authorizes and audits the caller
//! as for any other request.

mod consul;
mod request;
mod zookeeper;

use crate::auth::call::Call;
use crate::auth::dispatcher::Dispatcher;
use bytes::Bytes;
use dashboard::site;
use http::{Response, StatusCode, Uri};
use request::ViewRequest;

/// Responds to a request for [`site::Route::View`].
pub(in crate::frontend) async fn serve(
    dispatcher: &Dispatcher,
    call: Call,
    uri: &Uri,
) -> Response<Bytes> {
    let request = ViewRequest { dispatcher, call, query: uri.query().unwrap_or_default() };
    let result = match uri.path().strip_prefix(site::VIEW_PREFIX).unwrap_or_default() {
        "consul/services" => consul::services::list(&request).await,
        "consul/service" => consul::services::instances(&request).await,
        "consul/hosts" => consul::hosts::list(&request).await,
        "consul/keys" => consul::keys::list(&request).await,
        "consul/key" => consul::keys::key(&request).await,
        "consul/session" => consul::keys::session(&request).await,
        "zookeeper/children" => zookeeper::children(&request).await,
        "zookeeper/znode" => zookeeper::znode(&request).await,
        "zookeeper/sessions" => zookeeper::sessions(&request).await,
        "zookeeper/session" => zookeeper::session(&request).await,
        _ => Err((StatusCode::NOT_FOUND, "unknown dashboard view".into())),
    };
    match result {
        Ok(json) => site::json(json.to_string()),
        Err((status, why)) => site::error(status, &why),
    }
}
