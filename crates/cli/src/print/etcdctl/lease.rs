//! Formats lease responses.

use super::{fields, json};
use crate::print::format::{Lines, Printer};
use crate::print::object::{Json, Object};
use client::wire::{
    LeaseGrantResponse, LeaseKeepAliveResponse, LeaseLeasesResponse, LeaseTimeToLiveResponse,
    ResponseHeader,
};
use prost::Message;

/// Encodes just the header. The Go client's lease responses are not protobuf messages, so etcdctl
/// prints only their embedded header.
fn only_header(header: Option<ResponseHeader>) -> Vec<u8> {
    header.unwrap_or_default().encode_to_vec()
}

/// Formats the leading fields shared by all single-lease responses.
fn lease_fields(header: Option<ResponseHeader>, id: i64, ttl: i64, hex: bool) -> String {
    let mut out = fields::header(header.as_ref(), hex);
    fields::field(&mut out, "ID", fields::lease_id(id, hex));
    fields::field(&mut out, "TTL", ttl);
    out
}

pub(crate) fn grant(printer: Printer, response: &LeaseGrantResponse) -> Vec<u8> {
    let LeaseGrantResponse { header, id, ttl, error } = response;
    match printer.format {
        Lines::Simple => format!("lease {id:016x} granted with TTL({ttl}s)\n").into_bytes(),
        Lines::Json => json::header(header.as_ref())
            .with("ID", *id)
            .with("TTL", *ttl)
            .with("Error", error)
            .line(),
        Lines::Protobuf => only_header(response.header),
        Lines::Fields => lease_fields(*header, *id, *ttl, printer.hex).into_bytes(),
    }
}

/// Formats the keep-alive response for an existing lease.
pub(crate) fn keep_alive(printer: Printer, response: &LeaseKeepAliveResponse) -> Vec<u8> {
    let LeaseKeepAliveResponse { header, id, ttl } = response;
    match printer.format {
        Lines::Simple => format!("lease {id:016x} keepalived with TTL({ttl})\n").into_bytes(),
        Lines::Json => json::header(header.as_ref()).with("ID", *id).with("TTL", *ttl).line(),
        Lines::Protobuf => only_header(response.header),
        Lines::Fields => lease_fields(*header, *id, *ttl, printer.hex).into_bytes(),
    }
}

pub(crate) fn time_to_live(
    printer: Printer,
    response: &LeaseTimeToLiveResponse,
    keys: bool,
) -> Vec<u8> {
    match printer.format {
        Lines::Simple => simple_time_to_live(response, keys),
        Lines::Json => json_time_to_live(response),
        Lines::Protobuf => only_header(response.header),
        Lines::Fields => {
            let mut out = lease_fields(response.header, response.id, response.ttl, printer.hex);
            fields::field(&mut out, "GrantedTTL", response.granted_ttl);
            for key in &response.keys {
                fields::field(&mut out, "Key", fields::quoted(key));
            }
            out.into_bytes()
        }
    }
}

fn simple_time_to_live(response: &LeaseTimeToLiveResponse, keys: bool) -> Vec<u8> {
    let LeaseTimeToLiveResponse { id, ttl, granted_ttl, .. } = response;
    if *granted_ttl == 0 && *ttl == -1 {
        return format!("lease {id:016x} already expired\n").into_bytes();
    }
    let head = format!("lease {id:016x} granted with TTL({granted_ttl}s), remaining({ttl}s)");
    let mut out = head.into_bytes();
    if keys {
        out.extend_from_slice(b", attached keys([");
        out.extend(response.keys.join(&b' '));
        out.extend_from_slice(b"])");
    }
    out.push(b'\n');
    out
}

fn json_time_to_live(response: &LeaseTimeToLiveResponse) -> Vec<u8> {
    json::header(response.header.as_ref())
        .with("id", response.id)
        .with("ttl", response.ttl)
        .with("granted-ttl", response.granted_ttl)
        .with("keys", (!response.keys.is_empty()).then(|| Json::list(&response.keys)))
        .line()
}

pub(crate) fn list(printer: Printer, response: &LeaseLeasesResponse) -> Vec<u8> {
    let ids = response.leases.iter().map(|lease| lease.id);
    match printer.format {
        Lines::Simple => {
            let mut out = format!("found {} leases\n", response.leases.len());
            ids.for_each(|id| out.push_str(&format!("{id:016x}\n")));
            out.into_bytes()
        }
        Lines::Json => {
            let leases = Json::list(ids.map(|id| Object::default().with("id", id)));
            json::header(response.header.as_ref()).with("leases", leases).line()
        }
        Lines::Protobuf => only_header(response.header),
        Lines::Fields => {
            let mut out = fields::header(response.header.as_ref(), printer.hex);
            ids.for_each(|id| fields::field(&mut out, "ID", fields::lease_id(id, printer.hex)));
            out.into_bytes()
        }
    }
}
