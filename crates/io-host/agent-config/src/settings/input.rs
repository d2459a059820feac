//! Converts the value of a setting to its Rust type. As in Consul, an empty string means that the
//! setting is not set.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

use base::time::parse_duration;

use crate::address::expand;
use crate::config::{Port, Token};
use crate::definition::{Definition, definitions};
use crate::error::{Origin, Problem};
use crate::limits::JOIN_ADDRESSES_MAX;
use syntax::{Node, Value};

/// The maximum DNS TTL, in seconds. Resolvers treat larger values as zero (RFC 2181, section 8).
const DNS_SECONDS_MAX: u32 = i32::MAX.unsigned_abs();

/// The value of a setting, or `None` if it is not set.
type Parsed<T> = Result<Option<T>, Problem>;

/// A setting as it appears in its source, before conversion.
pub(super) struct Input {
    pub(super) name: &'static str,
    pub(super) node: Node,
    pub(super) origin: Origin,
}

impl Input {
    /// Creates a problem whose message is the setting's name followed by `predicate`.
    pub(super) fn problem(&self, predicate: &str) -> Problem {
        self.problem_at(&self.node, predicate)
    }

    fn problem_at(&self, node: &Node, predicate: &str) -> Problem {
        self.origin.at(node.line).problem(format!("`{}` {predicate}", self.name))
    }

    /// Returns true if the value is false, zero or empty, or contains only such values.
    pub(super) fn is_off(&self) -> bool {
        is_off(&self.node)
    }

    /// Returns true if the value (or every item, for a list) is empty or equals one of `accepted`.
    /// Values are compared case-insensitively, and durations are compared by length.
    pub(super) fn is_one_of(&self, accepted: &[&str]) -> bool {
        self.node.items().iter().all(|it| is_one_of(it, accepted))
    }

    pub(super) fn boolean(&self) -> Parsed<bool> {
        match self.node.value {
            Value::Bool(value) => Ok(Some(value)),
            _ => Err(self.problem("must be true or false, without quotes")),
        }
    }

    pub(super) fn text(&self) -> Parsed<String> {
        self.parse("a string", |text| Some(text.to_owned()))
    }

    pub(super) fn path(&self) -> Parsed<PathBuf> {
        Ok(self.text()?.map(PathBuf::from))
    }

    pub(super) fn token(&self) -> Parsed<Token> {
        Ok(self.text()?.map(Token))
    }

    /// Parses a token, preserving an empty value. Whether an empty token is an error depends on the
    /// agent's role.
    pub(super) fn token_or_empty(&self) -> Parsed<Token> {
        Ok(Some(Token(self.text()?.unwrap_or_default())))
    }

    pub(super) fn duration(&self) -> Parsed<Duration> {
        self.parse("a duration such as \"10s\"", parse_duration)
    }

    /// Parses a duration as a DNS TTL, in whole seconds.
    pub(super) fn ttl(&self) -> Parsed<u32> {
        Ok(self.duration()?.map(|it| it.as_secs().min(DNS_SECONDS_MAX.into()) as u32))
    }

    /// Parses an object that maps names to TTLs. The names are lowercased, because DNS is
    /// case-insensitive.
    pub(super) fn ttls_by_name(&self) -> Result<BTreeMap<String, u32>, Problem> {
        let mut ttls = BTreeMap::new();
        for entry in self.node.entries().ok_or_else(|| self.problem("must be an object"))? {
            let value =
                Self { name: self.name, node: entry.node.clone(), origin: self.origin.clone() };
            ttls.insert(entry.key.to_ascii_lowercase(), value.ttl()?.unwrap_or(0));
        }
        Ok(ttls)
    }

    /// Parses a DNS time that is given as a number of seconds.
    pub(super) fn seconds<T: TryFrom<u32>>(&self) -> Parsed<T> {
        let seconds: u32 = self.count()?.unwrap_or(0);
        Ok(T::try_from(seconds.min(DNS_SECONDS_MAX)).ok())
    }

    pub(super) fn choice<T: Copy>(&self, choices: &[(&str, T)]) -> Parsed<T> {
        let names: Vec<_> = choices.iter().map(|(name, _)| *name).collect();
        self.parse(&format!("one of {}", names.join(", ")), |text| {
            choices.iter().find(|(name, _)| name.eq_ignore_ascii_case(text)).map(|it| it.1)
        })
    }

    /// Like [`Self::choice`], but rejects an empty value. Use it for settings whose default is less
    /// secure.
    pub(super) fn required_choice<T: Copy>(&self, choices: &[(&str, T)]) -> Parsed<T> {
        self.choice(choices)?.map(Some).ok_or_else(|| self.problem("cannot be empty"))
    }

    pub(super) fn node_name(&self) -> Parsed<String> {
        self.parse("a name without control characters", |text| {
            let name = text.trim();
            (!name.is_empty() && !name.contains(char::is_control)).then(|| name.to_owned())
        })
    }

    pub(super) fn uuid(&self) -> Parsed<String> {
        self.parse("a UUID", |text| {
            let is_valid = text.split('-').map(str::len).eq([8, 4, 4, 4, 12])
                && text.chars().all(|it| it == '-' || it.is_ascii_hexdigit());
            is_valid.then(|| text.to_ascii_lowercase())
        })
    }

    pub(super) fn datacenter(&self) -> Parsed<String> {
        self.parse("a name consisting of letters, digits, `-` and `_`", |text| {
            is_label(text).then(|| text.to_ascii_lowercase())
        })
    }

    pub(super) fn domain(&self) -> Parsed<String> {
        self.parse("a domain name", |text| {
            let name = text.trim_matches('.');
            name.split('.').all(is_label).then(|| name.to_ascii_lowercase())
        })
    }

    fn parse<T>(&self, expected: &str, parse: impl Fn(&str) -> Option<T>) -> Parsed<T> {
        let parsed = match &self.node.value {
            Value::Text(text) if text.is_empty() => return Ok(None),
            Value::Text(text) => parse(text),
            _ => None,
        };
        parsed.map(Some).ok_or_else(|| self.problem(&format!("must be {expected}")))
    }

    fn integer(&self) -> Result<i64, Problem> {
        let integer = match &self.node.value {
            Value::Number(number) => number.as_i64(),
            _ => None,
        };
        integer.ok_or_else(|| self.problem("must be an integer, without quotes"))
    }

    /// Parses a count. Zero is treated as unset.
    pub(super) fn count<T: TryFrom<i64>>(&self) -> Parsed<T> {
        match self.integer()? {
            0 => Ok(None),
            count => T::try_from(count).map(Some).map_err(|_| self.problem("is out of range")),
        }
    }

    pub(super) fn port(&self) -> Parsed<Port> {
        if self.integer()? <= 0 {
            return Ok(Some(Port::Disabled));
        }
        Ok(self.count()?.map(Port::Number))
    }

    /// Parses a space-separated list of IP addresses and templates.
    pub(super) fn addresses(&self) -> Parsed<Vec<IpAddr>> {
        let Some(text) = self.text()? else { return Ok(None) };
        let mut addresses = Vec::new();
        for word in self.expand(&self.node, &text)?.split_whitespace() {
            if word.starts_with("unix://") {
                return Err(self.problem("does not support Unix sockets; use 127.0.0.1 instead"));
            }
            let bare = word.strip_prefix('[').and_then(|it| it.strip_suffix(']')).unwrap_or(word);
            let error = |_| self.problem("must be an IP address without a port, or a template");
            addresses.push(bare.parse().map_err(error)?);
        }
        let mut seen = BTreeSet::new();
        addresses.retain(|address: &IpAddr| seen.insert(*address));
        Ok(Some(addresses).filter(|it| !it.is_empty()))
    }

    pub(super) fn address(&self) -> Parsed<IpAddr> {
        match self.addresses()?.as_deref() {
            None => Ok(None),
            Some([address]) => Ok(Some(*address)),
            Some(_) => Err(self.problem("must resolve to a single address")),
        }
    }

    pub(super) fn advertised_address(&self) -> Parsed<IpAddr> {
        match self.address()? {
            Some(address) if address.is_unspecified() => {
                Err(self
                    .problem("must be an address that other nodes can reach, not 0.0.0.0 or ::"))
            }
            address => Ok(address),
        }
    }

    /// Parses a list of hosts with optional ports. `earlier` is the number of hosts already listed,
    /// which count toward the limit.
    pub(super) fn hosts(&self, earlier: usize) -> Result<Vec<String>, Problem> {
        let Value::List(items) = &self.node.value else {
            return Err(self.problem("must be a list of strings"));
        };
        if earlier + items.len() > JOIN_ADDRESSES_MAX {
            return Err(self.problem(&format!("lists more than {JOIN_ADDRESSES_MAX} servers")));
        }
        let mut hosts = Vec::new();
        for item in items {
            let Value::Text(text) = &item.value else {
                return Err(self.problem_at(item, "must be a list of strings"));
            };
            if text.contains("provider=") {
                let reason = "does not support cloud auto-join; list the servers explicitly, or use a \
                     DNS name";
                return Err(self.problem_at(item, reason));
            }
            let expanded = self.expand(item, text)?;
            if !expanded.chars().all(|it| it.is_ascii_alphanumeric() || " -_.:[]%".contains(it)) {
                return Err(self.problem_at(item, "must list each server as HOST or HOST:PORT"));
            }
            hosts.extend(expanded.split_whitespace().map(str::to_owned));
        }
        Ok(hosts)
    }

    fn expand(&self, node: &Node, text: &str) -> Result<String, Problem> {
        expand(text).map_err(|reason| {
            self.problem_at(node, &format!("cannot be resolved to an address: {reason}"))
        })
    }

    /// Parses the key-value pairs in `node_meta`, enforcing the same limits as Consul.
    pub(super) fn metadata(&self) -> Result<Vec<(String, String)>, Problem> {
        let entries = self.node.entries().ok_or_else(|| self.problem("must be an object"))?;
        let pairs = entries.into_iter().map(|entry| {
            let key = &entry.key;
            let predicate = match &entry.node.value {
                _ if !is_label(key) || key.len() > 128 => {
                    "keys must consist of at most 128 letters, digits, `-` and `_`"
                }
                _ if key.starts_with("consul-") => "keys cannot start with `consul-`",
                Value::Text(text) if text.len() <= 512 => return Ok((key.clone(), text.clone())),
                _ => "values must be strings of at most 512 bytes",
            };
            Err(self.problem_at(&entry.node, predicate))
        });
        pairs.collect()
    }

    pub(super) fn definitions(&self) -> Result<Vec<Definition>, Problem> {
        definitions(self.name, &self.node, &self.origin)
    }
}

fn is_label(text: &str) -> bool {
    !text.is_empty() && text.chars().all(|it| it.is_ascii_alphanumeric() || it == '-' || it == '_')
}

fn is_one_of(node: &Node, accepted: &[&str]) -> bool {
    let text = match &node.value {
        Value::Bool(value) => value.to_string(),
        Value::Number(number) => number.to_string(),
        Value::Text(text) => text.clone(),
        Value::Null | Value::List(_) | Value::Object(_) => return false,
    };
    let duration = parse_duration(&text);
    let equals = |it: &&str| {
        it.eq_ignore_ascii_case(&text) || (duration.is_some() && parse_duration(it) == duration)
    };
    text.is_empty() || accepted.iter().any(equals)
}

fn is_off(node: &Node) -> bool {
    match &node.value {
        Value::Null => true,
        Value::Bool(value) => !value,
        Value::Number(number) => number.as_i64() == Some(0),
        Value::Text(text) => text.is_empty() || parse_duration(text) == Some(Duration::ZERO),
        Value::List(items) => items.iter().all(is_off),
        Value::Object(entries) => entries.iter().all(|entry| is_off(&entry.node)),
    }
}
