//! Lists the server flags from earlier releases that have been removed.
//!
//! These flags and their environment variables are still parsed, so that the server can explain
//! what replaces them instead of silently ignoring them.

use crate::value::boolean;

pub(super) struct RemovedFlag {
    pub(super) name: &'static str,
    /// The placeholder for the flag's value, or `None` for a boolean flag.
    pub(super) value_name: Option<&'static str>,
    /// The reason why the flag was removed, followed by a hint.
    advice: &'static str,
}

const QUORUMS: &str = "a cluster with custom quorums could not change its membership or replace a lost disk\n  \
     try: save a backup with Trimaran 0.2, restore it with this version, and start without this \
     setting";

pub(super) const REMOVED: [RemovedFlag; 7] = [
    RemovedFlag {
        name: "anonymous-etcd",
        value_name: None,
        advice: "anonymous writes could block the other APIs. A closed cluster now serves etcd keys \
             only to authenticated users\n  \
             try: before you upgrade, create users for your etcd clients and run `trimaran auth \
             enable`, then remove this setting (see docs/deploy/users.md)",
    },
    RemovedFlag { name: "quorums", value_name: Some("ELECT/COMMIT"), advice: QUORUMS },
    RemovedFlag { name: "votes", value_name: Some("NAME=NUMBER,…"), advice: QUORUMS },
    RemovedFlag {
        name: "audit-users",
        value_name: Some("NAME,…"),
        advice: "every audit record includes the user, so the log can be filtered afterward\n  \
             try: filter the audit log, or restrict it with --audit-prefix",
    },
    RemovedFlag {
        name: "zookeeper-read-only-mode",
        value_name: None,
        advice: "it duplicated a ZooKeeper setting\n  \
             try: use -Dreadonlymode.enabled=true with --zookeeper-config",
    },
    RemovedFlag {
        name: "zookeeper-allow-failed-sasl",
        value_name: None,
        advice: "it duplicated a ZooKeeper setting\n  \
             try: set allowSaslFailedClients=true in the --zookeeper-config file",
    },
    RemovedFlag {
        name: "zookeeper-super-users",
        value_name: Some("NAME,…"),
        advice: "it duplicated a ZooKeeper setting\n  \
             try: set superUser=NAME in the --zookeeper-config file",
    },
];

/// Returns an error if a removed flag is set. `find` looks up the value of a setting. A boolean
/// flag that is set to false is accepted.
pub(crate) fn reject(find: impl Fn(&'static str) -> Option<String>) -> Result<(), String> {
    for RemovedFlag { name, value_name, advice } in REMOVED {
        // `find` does not look at the `zoo.cfg`, which may still supply the setting.
        let value = find(name).unwrap_or_default();
        let is_off = value.is_empty() || value_name.is_none() && boolean(&value) == Some(false);
        if !is_off {
            let variable = crate::env::variable("TRIMARAN_", name);
            return Err(format!("--{name} ({variable}) was removed, because {advice}"));
        }
    }
    Ok(())
}
