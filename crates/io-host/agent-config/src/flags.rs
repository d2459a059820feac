//! Parses the flags of `consul agent`, which use Go's flag syntax. Most flags are aliases for a
//! configuration key.

use std::ffi::OsString;

use crate::error::{Origin, Problem, unknown};
use syntax::{Entry, Node, Value};

/// The type of a flag's value.
#[derive(Clone, Copy, PartialEq)]
enum Kind {
    /// A boolean. It is true unless a value is given with `=`.
    Switch,
    Text,
    Integer,
    /// One item in a list.
    Item,
    /// One `key:value` pair in a map.
    Pair,
}

use Kind::{Integer, Item, Pair, Switch, Text};

/// The flags in Consul 1.7 to 1.20, as tuples of name, value type and configuration key. Flags
/// without a key control where settings are loaded from.
const FLAGS: &[(&str, Kind, &str)] = &[
    ("advertise", Text, "advertise_addr"),
    ("advertise-wan", Text, "advertise_addr_wan"),
    ("allow-write-http-from", Item, "http_config.allow_write_http_from"),
    ("alt-domain", Text, "alt_domain"),
    ("auto-reload-config", Switch, "auto_reload_config"),
    ("bind", Text, "bind_addr"),
    ("bootstrap", Switch, "bootstrap"),
    ("bootstrap-expect", Integer, "bootstrap_expect"),
    ("check_output_max_size", Integer, "check_output_max_size"),
    ("client", Text, "client_addr"),
    ("config-dir", Text, ""),
    ("config-file", Text, ""),
    ("config-format", Text, ""),
    ("data-dir", Text, "data_dir"),
    ("datacenter", Text, "datacenter"),
    ("default-query-time", Text, "default_query_time"),
    ("dev", Switch, ""),
    ("disable-host-node-id", Switch, "disable_host_node_id"),
    ("disable-keyring-file", Switch, "disable_keyring_file"),
    ("dns-port", Integer, "ports.dns"),
    ("domain", Text, "domain"),
    ("enable-local-script-checks", Switch, "enable_local_script_checks"),
    ("enable-script-checks", Switch, "enable_script_checks"),
    ("encrypt", Text, "encrypt"),
    ("grpc-port", Integer, "ports.grpc"),
    ("grpc-tls-port", Integer, "ports.grpc_tls"),
    ("hcl", Text, ""),
    ("http-port", Integer, "ports.http"),
    ("https-port", Integer, "ports.https"),
    ("join", Item, "start_join"),
    ("join-wan", Item, "start_join_wan"),
    ("log-file", Text, "log_file"),
    ("log-json", Switch, "log_json"),
    ("log-level", Text, "log_level"),
    ("log-rotate-bytes", Integer, "log_rotate_bytes"),
    ("log-rotate-duration", Text, "log_rotate_duration"),
    ("log-rotate-max-files", Integer, "log_rotate_max_files"),
    ("max-query-time", Text, "max_query_time"),
    ("node", Text, "node_name"),
    ("node-id", Text, "node_id"),
    ("node-meta", Pair, "node_meta"),
    ("non-voting-server", Switch, "non_voting_server"),
    ("pid-file", Text, "pid_file"),
    ("primary-gateway", Item, "primary_gateways"),
    ("protocol", Integer, "protocol"),
    ("raft-protocol", Integer, "raft_protocol"),
    ("read-replica", Switch, "read_replica"),
    ("recursor", Item, "recursors"),
    ("rejoin", Switch, "rejoin_after_leave"),
    ("retry-interval", Text, "retry_interval"),
    ("retry-interval-wan", Text, "retry_interval_wan"),
    ("retry-join", Item, "retry_join"),
    ("retry-join-wan", Item, "retry_join_wan"),
    ("retry-max", Integer, "retry_max"),
    ("retry-max-wan", Integer, "retry_max_wan"),
    ("segment", Text, "segment"),
    ("serf-lan-allowed-cidrs", Item, "serf_lan_allowed_cidrs"),
    ("serf-lan-bind", Text, "serf_lan"),
    ("serf-lan-port", Integer, "ports.serf_lan"),
    ("serf-wan-allowed-cidrs", Item, "serf_wan_allowed_cidrs"),
    ("serf-wan-bind", Text, "serf_wan"),
    ("serf-wan-port", Integer, "ports.serf_wan"),
    ("server", Switch, "server"),
    ("server-port", Integer, "ports.server"),
    ("syslog", Switch, "enable_syslog"),
    ("ui", Switch, "ui"),
    ("ui-content-path", Text, "ui_content_path"),
    ("ui-dir", Text, "ui_dir"),
];

/// Returns the flags that set a configuration key, including their leading dash.
pub(crate) fn flags_of(key: &str) -> impl Iterator<Item = String> {
    FLAGS.iter().filter(move |(_, _, own)| *own == key).map(|(name, ..)| format!("-{name}"))
}

/// A flag parsed from the command line.
#[derive(Clone)]
pub(crate) struct Flag {
    pub(crate) name: &'static str,
    /// The dotted configuration key that the flag sets.
    pub(crate) key: &'static str,
    pub(crate) node: Node,
}

pub(crate) fn parse(arguments: impl Iterator<Item = OsString>) -> Result<Vec<Flag>, Problem> {
    let texts: Result<Vec<_>, _> = arguments.map(OsString::into_string).collect();
    let texts = texts.map_err(|_| Origin::CommandLine.problem("an argument is not valid UTF-8"))?;
    let mut rest = texts.iter().map(String::as_str);
    let mut flags: Vec<Flag> = Vec::new();
    while let Some(argument) = rest.next() {
        if argument == "--" && rest.len() == 0 {
            break;
        }
        let undashed = argument.strip_prefix("--").or(argument.strip_prefix('-'));
        let flag = undashed.filter(|it| !it.is_empty()).ok_or_else(|| stray(flags.last()))?;
        let (name, attached) = flag.split_once('=').map_or((flag, None), |it| (it.0, Some(it.1)));
        let &(name, kind, key) = FLAGS.iter().find(|row| row.0 == name).ok_or_else(|| {
            Origin::CommandLine.problem(unknown("flag", name, FLAGS.iter().map(|row| row.0)))
        })?;
        let text = attached.or_else(|| if kind == Switch { Some("true") } else { rest.next() });
        let value = text.ok_or("the flag requires a value").and_then(|text| value(kind, text));
        let value = value.map_err(|message| Origin::Flag(name).problem(message))?;
        flags.push(Flag { name, key, node: node(value) });
    }
    Ok(flags)
}

/// Builds the error for an argument that is not a flag. The argument may be a misplaced secret, so
/// the error identifies it by the preceding flag instead of quoting it.
fn stray(previous: Option<&Flag>) -> Problem {
    let message = match previous {
        None => "the first argument is not a flag".to_owned(),
        Some(Flag { name, node: Node { value: Value::Bool(_), .. }, .. }) => {
            format!(
                "the argument after -{name} is not a flag; boolean flags take their value as \
                 -{name}=false"
            )
        }
        Some(Flag { name, .. }) => format!("the argument after the value of -{name} is not a flag"),
    };
    Origin::CommandLine.problem(message)
}

fn value(kind: Kind, text: &str) -> Result<Value, &'static str> {
    let string = |text: &str| Value::Text(text.to_owned());
    Ok(match kind {
        Switch => match text {
            "1" | "t" | "T" | "true" | "True" | "TRUE" => Value::Bool(true),
            "0" | "f" | "F" | "false" | "False" | "FALSE" => Value::Bool(false),
            _ => return Err("the value must be true or false"),
        },
        Text => string(text),
        Integer => {
            Value::Number(text.parse::<i64>().map_err(|_| "the value must be an integer")?.into())
        }
        Item => Value::List(vec![node(string(text))]),
        Pair => {
            let (key, text) =
                text.split_once(':').ok_or("the value must have the form key:value")?;
            Value::Object(vec![Entry { key: key.to_owned(), node: node(string(text)) }])
        }
    })
}

fn node(value: Value) -> Node {
    Node { line: 1, value }
}
