//! Implements `-w simple`, which prints each key and value on its own line.

use client::mvccpb::KeyValue;
use client::wire::{DeleteRangeResponse, PutResponse, RangeResponse, WatchResponse};

pub(crate) fn put(response: &PutResponse, hex: bool) -> Vec<u8> {
    let mut out = Vec::new();
    line(&mut out, b"OK");
    if let Some(pair) = &response.prev_kv {
        push(&mut out, pair, hex);
    }
    out
}

pub(crate) fn range(response: &RangeResponse, hex: bool, value_only: bool) -> Vec<u8> {
    let mut out = Vec::new();
    for pair in &response.kvs {
        match value_only {
            true => line(&mut out, &bytes(&pair.value, hex)),
            false => push(&mut out, pair, hex),
        }
    }
    out
}

pub(crate) fn delete(response: &DeleteRangeResponse, hex: bool) -> Vec<u8> {
    let mut out = Vec::new();
    line(&mut out, response.deleted.to_string().as_bytes());
    for pair in &response.prev_kvs {
        push(&mut out, pair, hex);
    }
    out
}

pub(crate) fn watch(response: &WatchResponse, hex: bool) -> Vec<u8> {
    let mut out = Vec::new();
    for event in &response.events {
        line(&mut out, event.r#type().as_str_name().as_bytes());
        for pair in event.prev_kv.iter().chain(&event.kv) {
            push(&mut out, pair, hex);
        }
    }
    out
}

fn push(out: &mut Vec<u8>, pair: &KeyValue, hex: bool) {
    line(out, &bytes(&pair.key, hex));
    line(out, &bytes(&pair.value, hex));
}

fn line(out: &mut Vec<u8>, text: &[u8]) {
    out.extend_from_slice(text);
    out.push(b'\n');
}

/// Returns the raw bytes, or hexadecimal escapes such as `\x66\x6f\x6f` if `hex` is set.
pub(in crate::print) fn bytes(text: &[u8], hex: bool) -> Vec<u8> {
    if !hex {
        return text.to_vec();
    }
    text.iter().flat_map(|byte| format!("\\x{byte:02x}").into_bytes()).collect()
}
