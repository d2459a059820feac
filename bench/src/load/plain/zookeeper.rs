//! Builds requests for the ZooKeeper client protocol. Keys are stored as znodes named `/kNNNNNNNN`.

use super::call::{Call, DIGITS, Response, Transport, bytes_at, digits, next_serial, patch, value};
use std::sync::Arc;
use xtask::Result;

/// The session timeout. It is longer than any benchmark, so sessions do not need to send pings. The
/// servers must be configured to allow it.
pub(crate) const SESSION_TIMEOUT_MS: i32 = 1_200_000;
/// The number of znodes written by each [`create_batch`] or [`set_batch`] request.
pub(crate) const BATCH: u64 = 100;
/// The znode whose children are listed by [`children`].
pub(crate) const PARENT: &str = "/k00000000";

const CLOSE_SESSION: i32 = -11;
const CREATE: i32 = 1;
const GET_DATA: i32 = 4;
const SET_DATA: i32 = 5;
const SET_ACL: i32 = 7;
const GET_CHILDREN: i32 = 8;
const SYNC: i32 = 9;
const MULTI: i32 = 14;
const MULTI_READ: i32 = 22;
const ADD_WATCH: i32 = 106;
const READ: i32 = 1;
const ANY_VERSION: i32 = -1;
const ALL_PERMISSIONS: i32 = 31;

const PATH: &[u8] = b"/k00000000";
/// The offset of the key digits in an encoded path, and in a request that starts with a path.
const DIGITS_IN_PATH: usize = 4 + PATH.len() - DIGITS;
const DIGITS_IN_REQUEST: usize = 12 + DIGITS_IN_PATH;
/// The size of a response header, which contains the length, xid, zxid and error code.
const HEADER_BYTES: usize = 20;
const STAT_BYTES: usize = 68;
const VERSION_IN_STAT: usize = 32;
/// The size of the header (type, done flag and error code) that precedes each operation or result
/// in a `multi`.
const MULTI_HEADER_BYTES: usize = 9;

/// Builds a request that sets the data of a znode.
pub(crate) fn set(size: usize) -> Call {
    keyed(SET_DATA, &set_body(size, ANY_VERSION), STAT_BYTES)
}

/// Builds a request that sets the data of a znode if it has the given version.
pub(crate) fn swap(size: usize, version: u64) -> Call {
    keyed(SET_DATA, &set_body(size, version as i32), STAT_BYTES)
}

fn set_body(size: usize, version: i32) -> Vec<u8> {
    [buffer(PATH), buffer(value(size).as_bytes()), int(version)].concat()
}

/// Builds a request that reads a znode and optionally sets a watch on it. The data must be at least
/// `size` bytes.
pub(crate) fn get(size: usize, sets_watch: bool) -> Call {
    let body = [buffer(PATH), vec![sets_watch.into()]].concat();
    Call { parse: parse_with_version, ..keyed(GET_DATA, &body, 4 + size + STAT_BYTES) }
}

/// Builds a request that lists the children of [`PARENT`]. The response must contain `count`
/// children.
pub(crate) fn children(count: u64) -> Call {
    let template = request(GET_CHILDREN, &[buffer(PARENT.as_bytes()), vec![0]].concat());
    let name_bytes = 4 + PATH.len() - "/".len();
    call(4 + count as usize * name_bytes, move |_, out| _ = append(&template, out))
}

/// Builds a `sync` request, which waits until the member has caught up with the leader. The znode
/// does not need to exist.
pub(crate) fn sync() -> Call {
    keyed(SYNC, &buffer(PATH), 0)
}

/// Builds a `multi` that creates a batch of znodes under `parent`. Request `n` creates [`BATCH`]
/// znodes, starting at `n * BATCH`.
pub(crate) fn create_batch(parent: &str, size: usize) -> Call {
    let acl = [int(1), int(ALL_PERMISSIONS), buffer(b"world"), buffer(b"anyone")].concat();
    let path = buffer(&[parent.as_bytes(), PATH].concat());
    let create = [path, buffer(value(size).as_bytes()), acl, int(0)].concat();
    batch(CREATE, &create, parent.len(), 0)
}

/// Builds a `multi` that updates a batch of znodes. Request `n` updates [`BATCH`] znodes, starting
/// at `n * BATCH`.
pub(crate) fn set_batch(size: usize) -> Call {
    let size_min = BATCH as usize * (MULTI_HEADER_BYTES + STAT_BYTES);
    batch(SET_DATA, &set_body(size, ANY_VERSION), 0, size_min)
}

/// Builds a request that sets an ACL allowing anyone to write a znode, but only clients on other
/// networks to read it.
pub(crate) fn forbid_reading(key: u64) -> Call {
    let entry = |permissions, scheme: &str, id: &str| {
        [int(permissions), buffer(scheme.as_bytes()), buffer(id.as_bytes())].concat()
    };
    let readers =
        (0..32).flat_map(|number| entry(READ, "ip", &format!("10.{number}.0.0/16"))).collect();
    let acl = [int(33), entry(ALL_PERMISSIONS & !READ, "world", "anyone"), readers].concat();
    fixed(SET_ACL, &[buffer(&path_of(key)), acl, int(ANY_VERSION)].concat())
}

/// Builds a request that ends the connection's session.
pub(crate) fn close_session() -> Call {
    fixed(CLOSE_SESSION, &[])
}

/// Builds a request that adds a persistent watch.
pub(crate) fn add_watch(key: u64) -> Call {
    fixed(ADD_WATCH, &[buffer(&path_of(key)), int(0)].concat())
}

/// Builds a `multi` that clears the data of the given znodes.
pub(crate) fn set_many(keys: impl IntoIterator<Item = u64>) -> Call {
    let set = |key| [buffer(&path_of(key)), int(0), int(ANY_VERSION)].concat();
    fixed_multi(MULTI, SET_DATA, keys.into_iter().map(set))
}

/// Builds a `multiRead` that reads the same znode the given number of times.
pub(crate) fn get_repeatedly(key: u64, times: usize) -> Call {
    let get = [buffer(&path_of(key)), vec![0]].concat();
    fixed_multi(MULTI_READ, GET_DATA, std::iter::repeat_n(get, times))
}

fn path_of(key: u64) -> Vec<u8> {
    [&b"/k"[..], &digits(key)].concat()
}

fn fixed_multi(kind: i32, operation: i32, bodies: impl Iterator<Item = Vec<u8>>) -> Call {
    let parts = bodies.flat_map(|body| [multi_header(operation, false), body]);
    let body: Vec<u8> = parts.chain([multi_header(-1, true)]).flatten().collect();
    fixed(kind, &body)
}

fn fixed(operation: i32, body: &[u8]) -> Call {
    let template = request(operation, body);
    call(0, move |_, out| _ = append(&template, out))
}

fn multi_header(operation: i32, is_last: bool) -> Vec<u8> {
    [int(operation), vec![is_last.into()], int(-1)].concat()
}

/// Builds a `multi` that repeats `body` for each key in a batch. `body` must start with a path
/// whose parent is `parent_bytes` long.
fn batch(operation: i32, body: &[u8], parent_bytes: usize, size_min: usize) -> Call {
    let one = [&multi_header(operation, false), body].concat();
    let stride = one.len();
    let first = DIGITS_IN_REQUEST + MULTI_HEADER_BYTES + parent_bytes;
    let template = request(MULTI, &[one.repeat(BATCH as usize), multi_header(-1, true)].concat());
    call(size_min, move |number, out| {
        let start = append(&template, out);
        for (key, at) in
            (number * BATCH..(number + 1) * BATCH).zip((start + first..).step_by(stride))
        {
            patch(out, at, &digits(key));
        }
    })
}

fn keyed(operation: i32, body: &[u8], size_min: usize) -> Call {
    let template = request(operation, body);
    call(size_min, move |key, out| {
        let start = append(&template, out);
        patch(out, start + DIGITS_IN_REQUEST, &digits(key));
    })
}

fn call(size_min: usize, encode: impl Fn(u64, &mut Vec<u8>) + Send + Sync + 'static) -> Call {
    let transport = Transport::Session(connect_request, parse_connect);
    Call { transport, encode: Arc::new(encode), parse, size_min }
}

/// Appends a request with a new xid, and returns its offset in `out`.
fn append(template: &[u8], out: &mut Vec<u8>) -> usize {
    let start = out.len();
    out.extend_from_slice(template);
    patch(out, start + 4, &(next_serial() as i32 & i32::MAX).to_be_bytes());
    start
}

fn request(operation: i32, body: &[u8]) -> Vec<u8> {
    buffer(&[&int(0), &int(operation), body].concat())
}

/// Encodes a connect request for a new session. The fields are protocol version, last zxid,
/// timeout, session ID, password and read-only flag.
fn connect_request() -> Vec<u8> {
    let fields =
        [int(0), vec![0; 8], int(SESSION_TIMEOUT_MS), vec![0; 8], buffer(&[0; 16]), vec![0]];
    buffer(&fields.concat())
}

fn int(value: i32) -> Vec<u8> {
    value.to_be_bytes().to_vec()
}

fn buffer(bytes: &[u8]) -> Vec<u8> {
    [&int(bytes.len() as i32), bytes].concat()
}

fn int_at(frame: &[u8], at: usize) -> Result<i32> {
    Ok(bytes_at(frame, at).map(i32::from_be_bytes).ok_or("response is too short")?)
}

/// Returns the first frame, including its length prefix, or `None` if it is incomplete.
fn frame(input: &[u8]) -> Option<&[u8]> {
    input.get(..4 + u32::from_be_bytes(bytes_at(input, 0)?) as usize)
}

fn parse_connect(input: &[u8]) -> Result<Option<Response>> {
    let Some(frame) = frame(input) else { return Ok(None) };
    match int_at(frame, 8)? {
        SESSION_TIMEOUT_MS => Ok(Some(Response { len: frame.len(), size: 0, index: 0 })),
        other => {
            Err(format!("the server negotiated an unexpected session timeout of {other} ms").into())
        }
    }
}

fn parse(input: &[u8]) -> Result<Option<Response>> {
    let Some(frame) = frame(input) else { return Ok(None) };
    // A failed `multi` has no error code in the header. Instead, its first result has type -1. No
    // other response body used here starts with -1.
    match (int_at(frame, HEADER_BYTES - 4)?, int_at(frame, HEADER_BYTES)) {
        (0, Ok(-1)) => Err("multi request failed".into()),
        (0, _) => {
            Ok(Some(Response { len: frame.len(), size: frame.len() - HEADER_BYTES, index: 0 }))
        }
        (code, _) => Err(format!("request failed with error code {code}").into()),
    }
}

/// Parses a response that ends with a `Stat`, and extracts the znode version.
fn parse_with_version(input: &[u8]) -> Result<Option<Response>> {
    let Some(response) = parse(input)? else { return Ok(None) };
    let version = int_at(input, response.len.saturating_sub(STAT_BYTES) + VERSION_IN_STAT)?;
    Ok(Some(Response { index: version as u64, ..response }))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn response(code: i32, body: &[u8]) -> Vec<u8> {
        buffer(&[&[0; 12][..], &int(code), body].concat())
    }

    #[test]
    fn only_a_complete_and_successful_response_counts() {
        let good = response(0, &[0; STAT_BYTES]);
        let parsed = parse(&good.repeat(2)).unwrap();
        assert_eq!(parsed, Some(Response { len: good.len(), size: STAT_BYTES, index: 0 }));
        assert!((0..good.len()).all(|len| parse(&good[..len]).unwrap().is_none()));
        assert!(parse(&response(-101, &[])).is_err());
        assert!(parse(&response(0, &int(-1))).is_err());
    }

    #[test]
    fn create_batch_contains_each_path_once() {
        let mut out = Vec::new();
        (create_batch("", 16).encode)(3, &mut out);
        assert_eq!(frame(&out), Some(&out[..]));
        let text = String::from_utf8_lossy(&out);
        let keys = text.split("/k").skip(1).map(|rest| rest[..DIGITS].parse::<u64>().unwrap());
        assert!(keys.eq(3 * BATCH..4 * BATCH));
        assert!(out.ends_with(&[255, 255, 255, 255, 1, 255, 255, 255, 255]));
    }
}
