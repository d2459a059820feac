//! Checks that every method and route has an attempt. Most routers are private tables or `match`
//! arms, so this module parses their source code.

use super::{Api, Ids, all};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

macro_rules! source {
    ($path:literal) => {
        include_str!(concat!(env!("CARGO_MANIFEST_DIR"), "/../", $path))
    };
}

const SITE: &str = source!("io-host/dashboard/src/site.rs");

fn between(source: &'static str, start: &str, end: &str) -> &'static str {
    source.split_once(start).expect(start).1.split_once(end).expect(end).0
}

/// Returns the string literals between the markers `start` and `end`.
fn literals(source: &'static str, start: &str, end: &str) -> Vec<&'static str> {
    let all: Vec<_> = between(source, start, end).split('"').skip(1).step_by(2).collect();
    assert!(!all.is_empty(), "the routes are no longer after {start:?}");
    all
}

/// Returns the JSON gateway path for each gRPC path.
pub(super) fn gateway_paths() -> BTreeMap<&'static str, String> {
    let rows = literals(source!("io-net/ingress/src/gateway/methods.rs"), "\nmethods! {", "\n}");
    rows.chunks(2).map(|row| (row[1], format!("/v3/{}", row[0]))).collect()
}

/// Returns the gateway paths that the dashboard also serves.
pub(super) fn dashboard_calls() -> Vec<&'static str> {
    literals(SITE, "const READS", "\n\n")
}

/// Returns the ZooKeeper opcodes by name.
pub(super) fn opcodes() -> &'static BTreeMap<&'static str, i32> {
    static OPCODES: LazyLock<BTreeMap<&str, i32>> = LazyLock::new(|| {
        let list = between(source!("pure-models/api/src/zookeeper/wire.rs"), "opcodes! {", "}");
        let rows = list.split(',').filter_map(|it| it.trim().split_once(" = "));
        rows.map(|(name, code)| (name, code.parse().unwrap())).collect()
    });
    &OPCODES
}

/// Returns the paths and names of all routes outside the Consul API.
fn routes() -> Vec<String> {
    let mut all = Vec::from_iter(gateway_paths().into_values());
    all.extend(proto::CALLS.iter().map(|(service, method, _)| format!("/{service}/{method}")));
    let mut add = |prefix: &str, names: Vec<&str>| {
        // Literals with spaces are error messages.
        for name in names.into_iter().filter(|it| !it.contains(' ')) {
            all.push(format!("{prefix}{name}"));
        }
    };
    add("/ui/api", dashboard_calls());
    add("/ui/api", literals(SITE, "match (&parts.method, call)", "\n    }"));
    let views = source!("io-host/server/src/frontend/dashboard/views/mod.rs");
    add("/ui/api/view/", literals(views, "VIEW_PREFIX", "};"));
    add("/", literals(source!("io-host/server/src/frontend/http/probes.rs"), "fn has_path", "\n}"));
    let pages = literals(source!("io-host/proxy/src/frontend/pages.rs"), "match path {", "\n    }");
    add("", pages.into_iter().filter(|it| it.starts_with('/')).collect());
    add("", opcodes().keys().copied().filter(|it| *it != "ERROR").collect());
    add("", api::zookeeper::WORDS.into());
    all
}

#[test]
fn every_method_and_route_has_an_attempt() {
    let source = source!("pure-models/api/src/consul/mod.rs");
    let tables =
        ["const ENDPOINTS", "const LOCAL_ENDPOINTS"].map(|it| literals(source, it, "\n];"));
    let consul: Vec<_> = tables.concat().chunks(2).map(|row| row.join(" /v1/")).collect();
    let mut missing = BTreeSet::from_iter([routes(), consul.clone()].concat());
    for attempt in all(&Ids::default(), "") {
        let line = attempt.line.split('?').next().unwrap();
        if attempt.api == Api::Consul {
            // As in the router, the first match wins.
            let matches = |it: &&String| *it == line || it.ends_with('/') && line.starts_with(*it);
            missing.remove(consul.iter().find(matches).expect(line));
        } else {
            missing.remove(line.rsplit(' ').next().unwrap());
        }
    }
    for route in proto::access::ROUTES {
        if !all(&Ids::default(), "").iter().any(|it| it.mentions(&[&format!(" {}", route.path)])) {
            missing.insert(route.path.into());
        }
    }
    assert!(missing.is_empty(), "add these to the tables of this folder: {missing:?}");
}
