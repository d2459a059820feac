//! The server flags of earlier releases whose features are gone.
//!
//! They are still parsed, as flags and as variables, so that a node explains what replaces them instead of ignoring them.

use crate::value::boolean;

pub(super) struct RemovedFlag {
    pub(super) name: &'static str,
    /// The placeholder for its value, or `None` for a switch.
    pub(super) value_name: Option<&'static str>,
    /// Why it was removed, followed by a hint.
    advice: &'static str,
}

const QUORUMS: &str = "such a cluster could not change its members or replace a lost disk\n  \
    try: save a backup with Trimaran 0.2, restore it with this version, and start without this setting";

pub(super) const REMOVED: [RemovedFlag; 7] = [
    RemovedFlag {
        name: "anonymous-etcd",
        value_name: None,
        advice: "anonymous writes could block the other APIs. A closed cluster now serves etcd keys only to users\n  \
            try: before you upgrade, give the etcd clients users and run `trimaran auth enable`; then remove this setting \
            (docs/guides/users.md)",
    },
    RemovedFlag { name: "quorums", value_name: Some("ELECT/COMMIT"), advice: QUORUMS },
    RemovedFlag { name: "votes", value_name: Some("NAME=NUMBER,…"), advice: QUORUMS },
    RemovedFlag {
        name: "audit-users",
        value_name: Some("NAME,…"),
        advice: "each audit record names its user\n  try: filter the audit log, or narrow it with --audit-prefix",
    },
    RemovedFlag {
        name: "zookeeper-read-only-mode",
        value_name: None,
        advice: "ZooKeeper's own setting does the same\n  try: -Dreadonlymode.enabled=true with --zookeeper-config",
    },
    RemovedFlag {
        name: "zookeeper-allow-failed-sasl",
        value_name: None,
        advice: "ZooKeeper's own setting does the same\n  try: allowSaslFailedClients=true in the file of --zookeeper-config",
    },
    RemovedFlag {
        name: "zookeeper-super-users",
        value_name: Some("NAME,…"),
        advice: "ZooKeeper's own setting does the same\n  try: superUser=NAME in the file of --zookeeper-config",
    },
];

/// Fails if a removed flag is in use. `find` returns the value of a setting. A switch that is off is accepted.
pub(crate) fn reject(find: impl Fn(&'static str) -> Option<String>) -> Result<(), String> {
    for RemovedFlag { name, value_name, advice } in REMOVED {
        // A `zoo.cfg` may still supply the setting.
        let value = find(name).unwrap_or_default();
        let is_off = value.is_empty() || value_name.is_none() && boolean(&value) == Some(false);
        if !is_off {
            let variable = crate::env::variable("TRIMARAN_", name);
            return Err(format!("--{name} ({variable}) was removed, because {advice}"));
        }
    }
    Ok(())
}
