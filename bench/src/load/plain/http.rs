//! Builds requests for the Consul HTTP API. Keys have the form `bench/NNNNNNNN`.

use super::call::{Call, DIGITS, Response, Transport, digits, next_serial, patch, value};
use std::net::Ipv4Addr;
use std::sync::Arc;
use xtask::Result;

/// The number of keys written by each [`put_batch`] request. Consul allows at most 64.
pub(crate) const BATCH: u64 = 50;
/// The number of the first key that [`list`] returns.
pub(crate) const FIRST_LISTED: u64 = 90_000_000;

const LISTED_PATH: &str = "/v1/kv/bench/9";
/// An upper bound on the size of the status line and headers, in bytes.
const HEAD_BYTES_MAX: usize = 1024;
const KEY_PATH: &str = "/v1/kv/bench/00000000";
const LAST_CHUNK: &[u8] = b"\r\n0\r\n\r\n";

/// Builds a request that writes a new value.
pub(crate) fn put(size: usize) -> Call {
    put_at(KEY_PATH, size)
}

/// Builds a check-and-set request, which only succeeds if the key was last modified at `index`.
pub(crate) fn swap(size: usize, index: u64) -> Call {
    put_at(&format!("{KEY_PATH}?cas={index}"), size)
}

fn put_at(target: &str, size: usize) -> Call {
    let template = request("PUT", target, &value(size));
    call("true".len(), move |key, out| {
        append(&template, key, out);
        let serial_at = out.len() - DIGITS;
        patch(out, serial_at, &digits(next_serial()));
    })
}

/// Builds a transaction that writes a batch of keys. Request `n` writes [`BATCH`] keys, starting at
/// `n * BATCH`.
pub(crate) fn put_batch(size: usize) -> Call {
    // Any string of letters and digits is valid Base64 if its length is a multiple of four.
    let filler = "v".repeat((size.div_ceil(3) * 4).saturating_sub(DIGITS));
    let encode = move |number: u64, out: &mut Vec<u8>| {
        let serial = next_serial() % 10_u64.pow(DIGITS as u32);
        let set = |key| {
            format!(
                r#"{{"KV":{{"Verb":"set","Key":"bench/{key:0DIGITS$}","Value":"{filler}{serial:0DIGITS$}"}}}}"#
            )
        };
        let operations: Vec<_> = (number * BATCH..(number + 1) * BATCH).map(set).collect();
        out.extend(request("PUT", "/v1/txn", &format!("[{}]", operations.join(","))));
    };
    // Each result consists of two nested JSON objects.
    Call { parse: parse_objects, ..call(2 * BATCH as usize, encode) }
}

/// Builds a linearizable read of the keys starting at [`FIRST_LISTED`]. The response must contain
/// `count` keys.
pub(crate) fn list(count: u64) -> Call {
    let template = request("GET", &format!("{LISTED_PATH}?recurse&consistent"), "");
    let encode = move |_, out: &mut Vec<u8>| out.extend_from_slice(&template);
    Call { parse: parse_objects, ..call(count as usize, encode) }
}

/// Builds a linearizable read. The response must be at least `size` bytes.
pub(crate) fn consistent_get(size: usize) -> Call {
    let template = request("GET", &format!("{KEY_PATH}?consistent"), "");
    call(size, move |key, out| append(&template, key, out))
}

/// Builds a blocking query, which returns once the key has been modified after `index`.
pub(super) fn blocking_get(index: u64) -> Call {
    let template = request("GET", &format!("{KEY_PATH}?index={index}&wait=10m"), "");
    call(0, move |key, out| append(&template, key, out))
}

/// Builds a request that registers a service instance on its own node. Each run of `instances`
/// consecutive numbers belongs to one service, named `sNNNNNNNN`.
pub(crate) fn register(instances: u64) -> Call {
    call("true".len(), move |number, out| {
        let address = Ipv4Addr::from_bits((10 << 24) + 1 + number as u32).to_string();
        let body = serde_json::json!({
            "Node": format!("node-{number}"),
            "Address": address,
            "Service": { "Service": format!("s{:0DIGITS$}", number / instances), "Port": 8080 },
        });
        out.extend(request("PUT", "/v1/catalog/register", &body.to_string()));
    })
}

/// Builds an arbitrary request. `body` generates the request body from the key number.
pub(crate) fn custom(
    method: &'static str,
    target: &'static str,
    body: impl Fn(u64) -> String + Send + Sync + 'static,
) -> Call {
    call(0, move |number, out| out.extend(request(method, target, &body(number))))
}

fn call(size_min: usize, encode: impl Fn(u64, &mut Vec<u8>) + Send + Sync + 'static) -> Call {
    Call { transport: Transport::Tcp, encode: Arc::new(encode), parse, size_min }
}

fn request(method: &str, target: &str, body: &str) -> Vec<u8> {
    let length = match body.len() {
        0 => String::new(),
        length => format!("Content-Length: {length}\r\n"),
    };
    format!("{method} {target} HTTP/1.1\r\nHost: localhost\r\n{length}\r\n{body}").into_bytes()
}

/// Appends a copy of a `GET` or `PUT` template, with the key number filled in.
fn append(template: &[u8], key: u64, out: &mut Vec<u8>) {
    let digits_at = out.len() + "GET ".len() + KEY_PATH.len() - DIGITS;
    out.extend_from_slice(template);
    patch(out, digits_at, &digits(key));
}

/// Parses an HTTP response. This assumes that the input is ASCII and contains at most one response,
/// since requests are not pipelined.
fn parse(input: &[u8]) -> Result<Option<Response>> {
    let text = str::from_utf8(input.get(..HEAD_BYTES_MAX).unwrap_or(input))?;
    let mut rest = text;
    let mut length = None;
    let mut index = 0;
    loop {
        let Some((line, next)) = rest.split_once('\n') else { return Ok(None) };
        rest = next;
        if line.len() <= "\r".len() {
            break;
        } else if let Some(value) = header(line, "content-length:") {
            length = Some(value.parse()?);
        } else if let Some(value) = header(line, "x-consul-index:") {
            index = value.parse()?;
        }
    }
    let size = input.len() - (text.len() - rest.len());
    if !length.map_or_else(|| input.ends_with(LAST_CHUNK), |length: usize| size >= length) {
        return Ok(None);
    }
    // A failed check-and-set also returns status 200, with the body `false`.
    if !text.starts_with("HTTP/1.1 200 ") || rest.starts_with("false") {
        let status = text.lines().next().unwrap_or_default();
        return Err(format!("request failed: {status}: {rest}").into());
    }
    Ok(Some(Response { len: input.len(), size, index }))
}

/// Parses a response and counts its JSON objects by counting opening braces. The benchmark keys and
/// values never contain braces.
fn parse_objects(input: &[u8]) -> Result<Option<Response>> {
    let objects = || input.iter().filter(|byte| **byte == b'{').count();
    Ok(parse(input)?.map(|response| Response { size: objects(), ..response }))
}

/// Returns the value of a header line if it matches `name`, which must include the trailing colon.
fn header<'a>(line: &'a str, name: &str) -> Option<&'a str> {
    // Fast path: checking the position of the colon rules out most lines.
    if line.as_bytes().get(name.len() - 1) != Some(&b':') {
        return None;
    }
    let (start, value) = line.split_at_checked(name.len())?;
    start.eq_ignore_ascii_case(name).then(|| value.trim_ascii())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_complete_and_successful_response_counts() {
        for rest in ["Content-Length: 4\r\n\r\ntrue", "\r\n4\r\ntrue\r\n0\r\n\r\n"] {
            let good = format!("HTTP/1.1 200 OK\r\nX-Consul-Index: 17\r\n{rest}");
            let parsed = parse(good.as_bytes()).unwrap().unwrap();
            assert_eq!((parsed.len, parsed.index), (good.len(), 17));
            assert!((0..good.len()).all(|len| parse(&good.as_bytes()[..len]).unwrap().is_none()));
            assert!(parse(good.replace("200", "500").as_bytes()).is_err());
        }
    }

    #[test]
    fn a_rejected_swap_is_an_error() {
        assert!(parse(b"HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\nfalse").is_err());
    }

    #[test]
    fn repeated_puts_have_different_values() {
        let [mut first, mut second] = [Vec::new(), Vec::new()];
        (put(256).encode)(42, &mut first);
        (put(256).encode)(42, &mut second);
        assert!(first.starts_with(b"PUT /v1/kv/bench/00000042 HTTP/1.1\r\n"));
        assert_ne!(first, second);
    }
}
