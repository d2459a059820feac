//! Parses the parts of a request: the path, query parameters, durations and the JSON body. JSON
//! field names are matched as leniently as in Consul.

use super::call::{Blocking, Call, Context};
use super::reply::{Checked, Reply, bad, not_supported};
use alloc::borrow::Cow;
use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use base::consistency::Level;
use base::time::parse_duration;
use bytes::Bytes;
use consul::{Action, Command, Meta, Op, Query, Read, Response, Secret};
use core::cell::{Cell, OnceCell};
use core::time::Duration;
use model::Consistency;
use serde_json::Value as Json;

/// The maximum length in bytes of a key, and of a node, service or check name or ID.
const KEY_BYTES_MAX: usize = 8 << 10;
const NAME_BYTES_MAX: usize = 1024;

/// The memory limit for a parsed body, excluding its strings, followed by the estimated cost of
/// each object and each other value. A transaction with 128 services that have 64 metadata pairs
/// each uses less than half of the limit.
const JSON_BYTES_MAX: usize = 4 << 20;
const OBJECT_BYTES: usize = 704;
const VALUE_BYTES: usize = 112;

/// The default and maximum wait times for blocking queries.
const WAIT: Duration = Duration::from_secs(300);
const WAIT_MAX: Duration = Duration::from_secs(600);

/// A request that has been matched to an endpoint.
pub(super) struct Request<'a> {
    /// The remainder of the path after the endpoint's prefix.
    pub(super) name: &'a str,
    pub(super) params: Params<'a>,
    pub(super) body: Bytes,
    pub(super) context: &'a Context,
    /// The parsed body, which is cached on first use.
    pub(super) json: OnceCell<Json>,
    /// Whether the endpoint has consumed the `filter` parameter.
    pub(super) takes_filter: Cell<bool>,
}

pub(super) struct Params<'a>(Vec<(Cow<'a, str>, Cow<'a, str>)>);

/// A JSON object. Field names are matched ignoring case and underscores, and missing fields have
/// their type's zero value.
#[derive(Clone, Default, Debug)]
pub(super) struct Fields<'a>(BTreeMap<String, &'a Json>);

pub(super) fn decode_path(path: &str) -> Checked<Cow<'_, str>> {
    percent_encoding::percent_decode_str(path)
        .decode_utf8()
        .map_err(|_| bad("Request path is not valid UTF-8"))
}

pub(super) fn checked_key(key: &str) -> Checked<String> {
    if key.len() > KEY_BYTES_MAX {
        return Err(bad(format!("Key length must not exceed {KEY_BYTES_MAX} bytes")));
    }
    Ok(key.into())
}

pub(super) fn checked_name(name: &str) -> Checked<String> {
    if name.len() > NAME_BYTES_MAX || name.contains('\0') {
        return Err(bad(format!(
            "Names and IDs must not exceed {NAME_BYTES_MAX} bytes or contain null bytes"
        )));
    }
    Ok(name.into())
}

/// Returns an error if `text` is empty.
pub(super) fn required(text: String, what: &str) -> Checked<String> {
    if text.is_empty() { Err(bad(format!("Missing {what}"))) } else { Ok(text) }
}

/// Checks metadata against Consul's limits.
pub(super) fn checked_meta(meta: &Meta, name: &str) -> Checked<()> {
    let fits = meta.len() <= 64
        && meta.iter().all(|(key, value)| (1..=128).contains(&key.len()) && value.len() <= 512);
    fits.then_some(()).ok_or_else(|| {
        bad(format!(
            "Invalid {name}: at most 64 pairs are allowed, with keys of 1 to 128 bytes and \
             values of up to 512 bytes"
        ))
    })
}

/// Converts a duration to milliseconds, rounding up.
pub(super) fn millis(time: Duration) -> u64 {
    time.as_nanos().div_ceil(1_000_000) as u64
}

impl<'a> Params<'a> {
    pub(super) fn parse(query: &'a str) -> Self {
        Self(form_urlencoded::parse(query.as_bytes()).collect())
    }

    pub(super) fn all(&self, name: &'static str) -> impl Iterator<Item = &str> {
        self.0.iter().filter(move |(it, _)| it == name).map(|(_, value)| &**value)
    }

    /// Returns true if the parameter is present, with or without a value.
    pub(super) fn has(&self, name: &'static str) -> bool {
        self.all(name).next().is_some()
    }

    /// Returns a parameter's value. An empty value is treated as missing.
    pub(super) fn get(&self, name: &'static str) -> Option<&str> {
        self.all(name).next().filter(|it| !it.is_empty())
    }

    pub(super) fn number(&self, name: &'static str) -> Checked<Option<u64>> {
        self.all(name)
            .next()
            .map(|it| it.parse().map_err(|_| bad(format!("Invalid {name}"))))
            .transpose()
    }

    /// Parses a boolean parameter. A parameter without a value is true.
    pub(super) fn flag(&self, name: &'static str) -> Checked<bool> {
        match self.all(name).next().map(str::to_ascii_lowercase).as_deref() {
            Some("" | "1" | "t" | "true") => Ok(true),
            None | Some("0" | "f" | "false") => Ok(false),
            Some(_) => Err(bad(format!("Invalid value for ?{name}"))),
        }
    }

    fn duration(&self, name: &'static str) -> Checked<Option<Duration>> {
        self.get(name)
            .map(|it| parse_duration(it).ok_or_else(|| bad(format!("Invalid {name} time"))))
            .transpose()
    }
}

impl Request<'_> {
    /// Returns the expressions given in `filter` parameters.
    pub(super) fn filters(&self) -> impl Iterator<Item = &str> {
        self.params.all("filter").filter(|it| !it.is_empty())
    }

    /// Rejects a `filter` parameter that the endpoint does not support, so that clients do not
    /// mistake an unfiltered result for a filtered one.
    pub(super) fn reject_unused_filter(&self) -> Checked<()> {
        let is_unused = !self.takes_filter.get() && self.filters().next().is_some();
        if is_unused { Err(not_supported("filter expressions on this endpoint")) } else { Ok(()) }
    }

    /// Rejects parameters for unsupported features.
    pub(super) fn reject_unsupported(&self) -> Checked<()> {
        let is_set = |name| self.params.get(name).is_some_and(|it| it != "default");
        if ["ns", "partition", "peer", "sameness-group"].into_iter().any(is_set) {
            return Err(not_supported("namespaces, partitions and peers"));
        }
        let named = self.params.get("dc").or(self.params.get("datacenter"));
        self.require_datacenter(named.unwrap_or_default())
    }

    pub(super) fn require_datacenter(&self, name: &str) -> Checked<()> {
        let is_own =
            name.is_empty() || name.eq_ignore_ascii_case(&self.context.settings.datacenter);
        if is_own { Ok(()) } else { Err(Reply::error(500, "No path to datacenter")) }
    }

    /// Returns the name that follows the endpoint's prefix in the path, or an error if it is
    /// missing.
    pub(super) fn required_name(&self, what: &str) -> Checked<String> {
        required(checked_name(self.name)?, what)
    }

    pub(super) fn json(&self) -> Checked<&Json> {
        if self.body.trim_ascii().is_empty() {
            return Ok(&Json::Null);
        }
        if parsed_bytes(&self.body) > JSON_BYTES_MAX {
            return Err(Reply::error(
                413,
                "Request body too large: too many JSON objects and values",
            ));
        }
        let json = serde_json::from_slice(&self.body)
            .map_err(|why| bad(format!("Request decode failed: {why}")))?;
        Ok(self.json.get_or_init(|| json))
    }

    pub(super) fn fields(&self) -> Checked<Fields<'_>> {
        Fields::of(self.json()?, "the body")
    }

    pub(super) fn query(&self, read: Read) -> Query {
        Query { token: self.context.secret.as_deref().map(Secret::of), read }
    }

    /// Returns true if the caller may be told that ACLs filtered the result. As in Consul,
    /// anonymous callers are not told.
    pub(super) fn may_see_filter_notice(&self) -> bool {
        !matches!(self.context.secret.as_deref(), Some("" | "anonymous"))
    }

    pub(super) fn command(&self, action: Action) -> Command {
        Command { token: self.context.secret.as_deref().map(Secret::of), action, writable: None }
    }

    /// Returns the requested consistency level. In Consul, the default mode can briefly return
    /// stale data after an election. Here it is linearizable, just like `consistent`.
    pub(super) fn level(&self) -> Checked<Consistency> {
        let bound = self.params.duration("max-stale")?.or(self.params.duration("max_stale")?);
        match (self.params.has("stale"), self.params.has("consistent"), bound) {
            (true, true, _) => {
                Err(bad("Cannot specify ?stale with ?consistent, conflicting semantics."))
            }
            (_, false, Some(bound)) if !bound.is_zero() => {
                Ok(Consistency::only(Level::bounded(bound)))
            }
            (true, ..) => Ok(Consistency::EVENTUAL),
            _ => Ok(Consistency::LINEARIZABLE),
        }
    }

    /// Returns the wait time for a blocking query. Like Consul, this adds up to 1/16 of jitter, so
    /// that clients do not all return at the same time.
    pub(super) fn wait(&self) -> Checked<Duration> {
        let wait = self.params.duration("wait")?.filter(|it| !it.is_zero());
        let wait = wait.map_or(WAIT, |it| it.min(WAIT_MAX));
        Ok(wait + wait / 16 / 256 * u32::from((self.context.random)() as u8))
    }

    /// Returns the state for a query that blocks while its result has the `known` index or hash.
    fn blocking(&self, known: Option<u64>) -> Checked<Option<Blocking>> {
        match known.filter(|it| *it > 0) {
            Some(known) => Ok(Some(Blocking::new(known, self.wait()?))),
            None => self.params.duration("wait").map(|_| None),
        }
    }

    /// Builds a read that supports blocking. `render` is only called for successful responses.
    pub(super) fn read(
        &self,
        read: Read,
        render: impl Fn(&Response) -> Reply + Send + Sync + 'static,
    ) -> Checked<Call> {
        let known =
            self.params.get("index").map(|_| self.params.number("index")).transpose()?.flatten();
        let may_see_filter_notice = self.may_see_filter_notice();
        let render = move |response: &Response| {
            let mut reply = unless_rejected(response, &render);
            if matches!(reply.status, 200 | 404) {
                let index = reply.tag.unwrap_or(response.index.0);
                reply = reply.with_header("x-consul-index", index);
            }
            reply.with_filter_notice(response.is_filtered && may_see_filter_notice)
        };
        Ok(Call::Read {
            query: self.query(read),
            level: self.level()?,
            blocking: self.blocking(known)?,
            render: Box::new(render),
        })
    }

    /// Builds a write. `render` is only called for successful responses.
    pub(super) fn write(
        &self,
        action: Action,
        render: impl Fn(&Response) -> Reply + Send + Sync + 'static,
    ) -> Checked<Call> {
        let render = Box::new(move |response: &Response| unless_rejected(response, &render));
        Ok(Call::Write { command: self.command(action), render })
    }

    /// Builds a write that responds with `true` on success.
    pub(super) fn write_and_confirm(&self, action: Action) -> Checked<Call> {
        self.write(action, |_| Reply::json(&true.into()))
    }
}

/// Estimates the memory needed to parse this JSON into a tree, excluding its strings. The result
/// can be a hundred times the size of the input.
fn parsed_bytes(json: &[u8]) -> usize {
    let mut bytes = 0;
    let mut is_in_text = false;
    let mut rest = json.iter();
    while let Some(byte) = rest.next() {
        match byte {
            b'"' => is_in_text = !is_in_text,
            b'\\' => _ = rest.next(),
            b'{' if !is_in_text => bytes += OBJECT_BYTES,
            b'[' if !is_in_text => bytes += 2 * VALUE_BYTES,
            b',' if !is_in_text => bytes += VALUE_BYTES,
            _ => {}
        }
    }
    bytes
}

fn unless_rejected(response: &Response, render: impl FnOnce(&Response) -> Reply) -> Reply {
    response.rejection().map_or_else(|| render(response), |why| why.clone().into())
}

pub(super) fn all_or_nothing(ops: impl Into<Vec<Op>>) -> Action {
    Action::Txn { ops: ops.into(), wants_rows: false }
}

fn wrong_type(name: &str, wanted: &str) -> Reply {
    bad(format!("Request decode failed: {name} must be {wanted}"))
}

/// Converts a value using `read`, treating `null` as the type's zero value. Returns `None` if the
/// value has the wrong type.
fn or_zero<'a, T: Default>(value: &'a Json, read: fn(&'a Json) -> Option<T>) -> Option<T> {
    if value.is_null() { Some(T::default()) } else { read(value) }
}

fn text_of(value: &Json, name: &str) -> Checked<String> {
    or_zero(value, Json::as_str).map(Into::into).ok_or_else(|| wrong_type(name, "a string"))
}

pub(super) fn items_of<'a>(value: &'a Json, name: &str) -> Checked<&'a [Json]> {
    let items = or_zero(value, |it| it.as_array().map(Vec::as_slice));
    items.ok_or_else(|| wrong_type(name, "an array"))
}

pub(super) fn texts_of(value: &Json, name: &str) -> Checked<Vec<String>> {
    items_of(value, name)?.iter().map(|it| text_of(it, name)).collect()
}

fn entries_of<'a>(
    value: &'a Json,
    name: &str,
) -> Checked<impl Iterator<Item = (&'a String, &'a Json)> + use<'a>> {
    let is_valid = value.is_object() || value.is_null();
    is_valid
        .then(|| value.as_object().into_iter().flatten())
        .ok_or_else(|| wrong_type(name, "an object"))
}

fn is_zero(value: &Json) -> bool {
    match value {
        Json::Array(items) => items.is_empty(),
        Json::Object(fields) => fields.values().all(is_zero),
        _ => value.is_null() || *value == "" || *value == false || *value == 0,
    }
}

impl<'a> Fields<'a> {
    pub(super) fn of(value: &'a Json, name: &str) -> Checked<Self> {
        let loose = |(name, value): (&String, &'a Json)| {
            (name.to_ascii_lowercase().replace('_', ""), value)
        };
        Ok(Self(entries_of(value, name)?.map(loose).collect()))
    }

    pub(super) fn get(&self, name: &str) -> &'a Json {
        self.0.get(&name.to_ascii_lowercase()).copied().unwrap_or(&Json::Null)
    }

    /// Returns true if a field has a nonzero value. Go clients send zero values for fields that are
    /// not set.
    pub(super) fn is_set(&self, name: &str) -> bool {
        !is_zero(self.get(name))
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.values().copied().all(is_zero)
    }

    /// Rejects the request if any of the given fields is set.
    pub(super) fn reject(&self, names: &[&str], what: &str) -> Checked<()> {
        let found = names.iter().find(|name| self.is_set(name) && self.get(name) != "default");
        found.map_or(Ok(()), |name| Err(not_supported(&format!("{what} ({name})"))))
    }

    /// Rejects the request if this object has a non-null field that is not in `known`. `what`
    /// describes the object in the error message.
    pub(super) fn allow_only(&self, known: &[&str], what: &str) -> Checked<()> {
        self.reject_others(known, what, Json::is_null)
    }

    /// Like `allow_only`, but accepts unknown fields with zero values, because many client
    /// libraries send every field they know about.
    pub(super) fn reject_unknown(&self, known: &[&str], what: &str) -> Checked<()> {
        self.reject_others(known, what, is_zero)
    }

    fn reject_others(
        &self,
        known: &[&str],
        what: &str,
        is_unset: fn(&Json) -> bool,
    ) -> Checked<()> {
        let is_known = |name: &str| known.iter().any(|it| it.eq_ignore_ascii_case(name));
        let unknown = self.0.iter().find(|(name, value)| !is_unset(value) && !is_known(name));
        unknown.map_or(Ok(()), |(name, _)| {
            Err(bad(format!("Request decode failed: unknown field \"{name:.64}\" in {what}")))
        })
    }

    pub(super) fn text(&self, name: &str) -> Checked<String> {
        text_of(self.get(name), name)
    }

    /// Returns the first of the given fields that is set, validated as a name or ID.
    pub(super) fn name(&self, names: &[&str]) -> Checked<String> {
        names
            .iter()
            .find(|name| self.is_set(name))
            .map_or(Ok(String::new()), |name| checked_name(&self.text(name)?))
    }

    pub(super) fn texts(&self, name: &str) -> Checked<Vec<String>> {
        texts_of(self.get(name), name)
    }

    pub(super) fn number(&self, name: &str) -> Checked<u64> {
        or_zero(self.get(name), Json::as_u64)
            .ok_or_else(|| wrong_type(name, "a non-negative integer"))
    }

    pub(super) fn flag(&self, name: &str) -> Checked<bool> {
        or_zero(self.get(name), Json::as_bool).ok_or_else(|| wrong_type(name, "true or false"))
    }

    /// Parses a duration, given as either a string or a number of nanoseconds.
    pub(super) fn duration(&self, name: &str) -> Checked<Duration> {
        match self.get(name).as_str() {
            Some("") => Ok(Duration::ZERO),
            Some(text) => {
                parse_duration(text).ok_or_else(|| wrong_type(name, "a duration such as \"10s\""))
            }
            None => match self.get(name).as_f64().filter(|it| *it >= 0.0) {
                Some(nanoseconds) => Ok(Duration::from_nanos(nanoseconds as u64)),
                None => self.number(name).map(Duration::from_nanos),
            },
        }
    }

    pub(super) fn object(&self, name: &str) -> Checked<Self> {
        Self::of(self.get(name), name)
    }

    pub(super) fn objects(&self, name: &str) -> Checked<Vec<Self>> {
        items_of(self.get(name), name)?.iter().map(|it| Self::of(it, name)).collect()
    }

    /// Parses an object with arbitrary client-defined keys.
    pub(super) fn map<T>(
        &self,
        name: &str,
        read: impl Fn(&Json, &str) -> Checked<T>,
    ) -> Checked<BTreeMap<String, T>> {
        entries_of(self.get(name), name)?
            .map(|(key, value)| Ok((key.clone(), read(value, name)?)))
            .collect()
    }

    /// Parses metadata and checks it against Consul's limits.
    pub(super) fn meta(&self, name: &str) -> Checked<Meta> {
        let meta = self.map(name, text_of)?;
        checked_meta(&meta, name).map(|()| meta)
    }
}
