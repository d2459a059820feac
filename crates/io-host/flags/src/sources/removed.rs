//! The server flags of earlier releases whose features are gone.
//!
//! They are still parsed, as flags and as variables, so that a node explains what replaces them instead of ignoring them.

use super::settings::Settings;
use super::table::Takes::{self, Switch, Value};

pub(super) struct RemovedFlag {
    pub(super) name: &'static str,
    pub(super) takes: Takes,
    /// Why it was removed, followed by a hint.
    advice: &'static str,
}

const QUORUMS: &str = "such a cluster could not change its members or replace a lost disk\n  \
    try: save a backup with Trimaran 0.2, restore it with this version, and start without this setting";

pub(super) const REMOVED: [RemovedFlag; 3] = [
    RemovedFlag {
        name: "anonymous-etcd",
        takes: Switch,
        advice: "anonymous writes could block the other APIs. A closed cluster now serves etcd keys only to users\n  \
            try: before you upgrade, give the etcd clients users and run `trimaran auth enable`; then remove this setting \
            (docs/guides/users.md)",
    },
    RemovedFlag { name: "quorums", takes: Value("ELECT/COMMIT"), advice: QUORUMS },
    RemovedFlag { name: "votes", takes: Value("NAME=NUMBER,…"), advice: QUORUMS },
];

/// Fails if a removed flag is in use. A switch that is off asks for nothing, and is accepted.
pub(crate) fn reject(settings: &Settings<'_>) -> Result<(), String> {
    for RemovedFlag { name, takes, advice } in REMOVED {
        let is_used = match takes {
            Switch => settings.is_set(name)?,
            _ => settings.of(name).is_some(),
        };
        if is_used {
            let variable = crate::env::variable("TRIMARAN_", name);
            return Err(format!("--{name} ({variable}) was removed, because {advice}"));
        }
    }
    Ok(())
}
