//! Formats the outcome of a transaction and the response to each operation.

use super::{fields, json, simple};
use crate::print::object::{Json, Object};
use client::wire::TxnResponse;
use client::wire::response_op::Response;

pub(crate) fn simple(response: &TxnResponse, hex: bool) -> Vec<u8> {
    let outcome = if response.succeeded { "SUCCESS\n" } else { "FAILURE\n" };
    let mut out = outcome.as_bytes().to_vec();
    for response in response.responses.iter().filter_map(|op| op.response.as_ref()) {
        out.push(b'\n');
        out.extend(match response {
            Response::ResponsePut(put) => simple::put(put, hex),
            Response::ResponseRange(range) => simple::range(range, hex, false),
            Response::ResponseDeleteRange(delete) => simple::delete(delete, hex),
            Response::ResponseTxn(inner) => simple(inner, hex),
        });
    }
    out
}

pub(in crate::print) fn json(response: &TxnResponse) -> Object {
    let responses = response.responses.iter().filter_map(|op| op.response.as_ref());
    json::with_header(response.header.as_ref())
        .omit_empty("succeeded", response.succeeded)
        .omit_empty("responses", Json::list(responses.map(json_of)))
}

/// Formats one operation's response. Go wraps it twice, once for the oneof field and once for the
/// variant.
fn json_of(op: &Response) -> Object {
    let (variant, response) = match op {
        Response::ResponsePut(put) => ("response_put", json::put(put)),
        Response::ResponseRange(range) => ("response_range", json::range(range)),
        Response::ResponseDeleteRange(delete) => ("response_delete_range", json::delete(delete)),
        Response::ResponseTxn(inner) => ("response_txn", json(inner)),
    };
    Object::default().with("Response", Object::default().with(variant, response))
}

pub(crate) fn fields(response: &TxnResponse, hex: bool) -> Vec<u8> {
    let mut out = fields::header(response.header.as_ref(), hex);
    fields::field(&mut out, "Succeeded", response.succeeded);
    let mut out = out.into_bytes();
    for response in response.responses.iter().filter_map(|op| op.response.as_ref()) {
        out.extend(match response {
            Response::ResponsePut(put) => fields::put(put, hex),
            Response::ResponseRange(range) => fields::range(range, hex),
            Response::ResponseDeleteRange(delete) => fields::delete(delete, hex),
            Response::ResponseTxn(inner) => fields(inner, hex),
        });
    }
    out
}
