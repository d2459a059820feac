//! Builds the responses for pages.

use bytes::Bytes;
use http::header::CONTENT_TYPE;
use http::{HeaderValue, Response, StatusCode};
use http_body_util::Full;

const JSON: HeaderValue = HeaderValue::from_static("application/json");
const TEXT: HeaderValue = HeaderValue::from_static("text/plain; charset=utf-8");

pub(crate) type HttpResponse = Response<Full<Bytes>>;

pub(super) fn json(status: StatusCode, body: String) -> HttpResponse {
    response_of(status, JSON, body)
}

pub(super) fn text(status: StatusCode, body: impl Into<String>) -> HttpResponse {
    response_of(status, TEXT, body.into())
}

pub(super) fn response_of(status: StatusCode, kind: HeaderValue, body: String) -> HttpResponse {
    let mut page = Response::new(Full::new(Bytes::from(body)));
    *page.status_mut() = status;
    page.headers_mut().insert(CONTENT_TYPE, kind);
    page
}
