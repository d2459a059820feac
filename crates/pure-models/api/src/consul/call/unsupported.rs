//! Lists the Consul endpoints that return status 501. The compatibility page is generated from this
//! table.

/// Path prefixes, each with the feature that the error message names. The first match wins, and a
/// path that has an endpoint never gets here.
const PATHS: &[(&[&str], &str)] = &[
    (
        &[
            "connect",
            "config",
            "discovery-chain",
            "agent/connect",
            "catalog/connect",
            "catalog/gateway-services",
            "health/connect",
            "health/ingress",
        ],
        "the service mesh",
    ),
    (&["peering", "exported-services"], "federation"),
    (&["coordinate"], "network coordinates"),
    (&["query"], "prepared queries"),
    (&["snapshot"], "Consul snapshots; use `trimaran snapshot save` instead"),
    (&["agent/monitor", "agent/host"], "logs and host details over HTTP"),
    (&["operator/keyring"], "gossip keys"),
    (&["acl/"], "auth methods, binding rules, templated policies and legacy tokens"),
    (
        &["agent/", "operator/", "internal/"],
        "this endpoint; use `trimaran status` and `trimaran member` instead",
    ),
];

/// Returns the unsupported feature that a path below `/v1/` belongs to, if any.
pub(in crate::consul) fn feature(path: &str) -> Option<&'static str> {
    PATHS.iter().find(|(paths, _)| paths.iter().any(|it| path.starts_with(it))).map(|it| it.1)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::consul::{ENDPOINTS, LOCAL_ENDPOINTS};
    use std::collections::BTreeSet;

    const HEADER: &str = "| path prefix | except | feature |\n|---|---|---|\n";

    fn table() -> String {
        let served = ENDPOINTS.iter().map(|it| it.1).chain(LOCAL_ENDPOINTS.iter().map(|it| it.1));
        let served = BTreeSet::from_iter(served.map(|it| it.trim_end_matches('/')));
        let quoted =
            |paths: Vec<&str>| Vec::from_iter(paths.iter().map(|it| format!("`/v1/{it}`")));
        let mut table = HEADER.to_owned();
        for (paths, feature) in PATHS {
            let is_below = |path: &&str| paths.iter().any(|it| path.starts_with(it));
            let except = served.iter().copied().filter(is_below);
            let except = quoted(except.filter(|it| !it.starts_with("internal/")).collect());
            let paths = quoted(paths.to_vec());
            table += &format!("| {} | {} | {feature} |\n", paths.join(", "), except.join(", "));
        }
        table
    }

    #[test]
    fn the_reference_lists_the_unsupported_endpoints() {
        let path =
            concat!(env!("CARGO_MANIFEST_DIR"), "/../../../docs/reference/consul-compatibility.md");
        let page = std::fs::read_to_string(path).unwrap();
        let (before, rest) = page.split_once(HEADER).unwrap();
        let after = rest.split_once("\n\n").unwrap().1;
        let expected = format!("{before}{}\n{after}", table());
        if std::env::var_os("UPDATE_REFERENCE").is_some() {
            return std::fs::write(path, expected).unwrap();
        }
        assert!(page == expected, "run `cargo xtask fix`");
    }
}
