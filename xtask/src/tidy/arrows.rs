//! Enforces the dependency rules between crates. The purpose of each crate boundary is to rule out
//! certain imports.

use super::metadata::{DependencyKind, Package};
use super::tree::{RepoTree, SourceFile};
use super::{Diagnostic, is_pure, tokens};

/// The subdirectories of `crates/`, from the lowest layer to the highest. A crate may depend on
/// crates in its own group or a lower one.
const GROUPS: &[&str] =
    &["pure-core", "pure-models", "pure-cluster", "io-net", "io-host", "verify", "cli"];

/// The allowed dependencies of each crate. All others are rejected.
const DEPENDENCIES: &[(&str, &[&str])] = &[
    ("base", &[]),
    ("consensus", &["base"]),
    ("model", &["base", "placement"]),
    ("etcd", &["base", "model"]),
    ("zookeeper", &["base", "model"]),
    ("consul", &["base", "model"]),
    ("placement", &["base"]),
    ("journal", &["base"]),
    ("proto", &[]),
    (
        "api",
        &["base", "placement", "model", "etcd", "zookeeper", "consul", "agent", "proto", "syntax"],
    ),
    ("syntax", &[]),
    ("any-model", &["base", "model", "etcd", "zookeeper", "consul"]),
    ("metadata", &["base", "consensus", "placement", "journal", "model", "any-model"]),
    ("node", &["base", "consensus", "placement", "journal", "model", "any-model", "metadata"]),
    (
        "recovery",
        &[
            "base",
            "consensus",
            "journal",
            "model",
            "etcd",
            "zookeeper",
            "any-model",
            "metadata",
            "node",
            "proto",
        ],
    ),
    ("startup", &["base", "placement", "model", "metadata", "node", "proto"]),
    ("tls", &["base"]),
    ("encryption", &["base"]),
    ("agent", &["base", "consul"]),
    ("treatment", &[]),
    ("agent-config", &["base", "syntax", "treatment"]),
    (
        "agent-runtime",
        &["base", "model", "consul", "agent", "api", "agent-config", "ingress", "proto", "tls"],
    ),
    ("ingress", &["proto"]),
    ("diagnosis", &["base", "placement", "proto", "treatment"]),
    ("dashboard", &["diagnosis", "proto"]),
    ("data-dir", &["base", "journal", "node", "recovery", "startup", "agent-runtime"]),
    (
        "config",
        &[
            "base",
            "treatment",
            "model",
            "consul",
            "api",
            "metadata",
            "node",
            "startup",
            "tls",
            "ingress",
            "encryption",
            "dashboard",
            "agent-runtime",
            "data-dir",
        ],
    ),
    (
        "offline",
        &[
            "base",
            "model",
            "etcd",
            "zookeeper",
            "api",
            "proto",
            "metadata",
            "node",
            "recovery",
            "startup",
            "data-dir",
            "config",
        ],
    ),
    (
        "flags",
        &[
            "base",
            "treatment",
            "placement",
            "startup",
            "tls",
            "client",
            "diagnosis",
            "proxy",
            "agent-config",
            "agent-runtime",
            "data-dir",
            "config",
        ],
    ),
    (
        "server",
        &[
            "base",
            "placement",
            "config",
            "data-dir",
            "agent",
            "agent-runtime",
            "model",
            "etcd",
            "zookeeper",
            "consul",
            "journal",
            "metadata",
            "node",
            "recovery",
            "startup",
            "api",
            "proto",
            "tls",
            "ingress",
            "diagnosis",
            "dashboard",
            "encryption",
        ],
    ),
    (
        "sim",
        &[
            "base",
            "diagnosis",
            "agent",
            "client-core",
            "consensus",
            "model",
            "etcd",
            "zookeeper",
            "consul",
            "journal",
            "any-model",
            "metadata",
            "node",
            "recovery",
            "startup",
            "api",
            "proto",
        ],
    ),
    ("sim-view", &["base", "consensus", "sim"]),
    ("playground", &["base", "client-core", "placement", "proto", "sim", "sim-view"]),
    ("playground-wasm", &["playground", "sim"]),
    ("explore", &["base", "consensus"]),
    (
        "fuzz",
        &[
            "base",
            "agent",
            "consensus",
            "model",
            "etcd",
            "zookeeper",
            "consul",
            "journal",
            "any-model",
            "metadata",
            "node",
            "recovery",
            "api",
        ],
    ),
    ("client-core", &["base", "proto", "placement"]),
    ("client", &["base", "proto", "client-core", "tls"]),
    (
        "proxy",
        &[
            "base",
            "model",
            "consul",
            "agent",
            "api",
            "agent-runtime",
            "client",
            "client-core",
            "ingress",
            "proto",
            "tls",
        ],
    ),
    (
        "cli",
        &[
            "base",
            "treatment",
            "flags",
            "config",
            "data-dir",
            "offline",
            "agent-config",
            "agent-runtime",
            "placement",
            "dashboard",
            "diagnosis",
            "encryption",
            "ingress",
            "server",
            "startup",
            "proxy",
            "sim",
            "sim-view",
            "client",
            "client-core",
            "tls",
        ],
    ),
    ("xtask", &[]),
];

/// Additional dependencies that are only allowed in tests, as `(from, to, reason)`.
const TEST_DEPENDENCIES: &[(&str, &str, &str)] = &[
    ("cli", "agent", "a test forges an agent request"),
    ("cli", "api", "tests encode the forged agent request and send every four-letter command"),
    ("cli", "consul", "the forged agent request contains a catalog read"),
    ("cli", "node", "a test forges a peer handshake"),
    ("node", "etcd", "the tests send etcd commands"),
    ("node", "zookeeper", "the connection ordering tests send ZooKeeper commands"),
    ("node", "consul", "the test fixtures contain data for every API"),
    ("node", "recovery", "the tests restore clusters"),
    ("server", "proxy", "the permission and failure tests also run through a proxy"),
    ("cli", "proto", "the proxy is tested with a third-party client"),
];

/// Dependencies that are restricted to specific modules, as `(from, to, modules, reason)`.
const NARROW: &[(&str, &str, &[&str], &str)] = &[
    (
        "client-core",
        "placement",
        &["partition"],
        "clients look up the shard for a key, but do not plan placement",
    ),
    (
        "data-dir",
        "journal",
        &["disk"],
        "the data directory performs disk operations, but does not parse logs",
    ),
    (
        "server",
        "journal",
        &["disk"],
        "the server performs disk operations, but does not parse logs",
    ),
    (
        "sim",
        "journal",
        &["checkpoint", "disk", "memory"],
        "the simulated disk performs disk operations and compares checkpoints, but does not \
         parse logs",
    ),
];

/// Sibling modules that must not import each other, as `(crate, modules, reason)`.
const INDEPENDENT_MODULES: &[(&str, &[&str], &str)] = &[
    (
        "consensus",
        &["raft", "paxos", "zab"],
        "a protocol may depend on the shared modules, but not on another protocol",
    ),
    (
        "api",
        &["etcd", "zookeeper", "consul"],
        "an API must not depend on the quirks of another API",
    ),
];

/// The external crates that the pure crates and the simulator may depend on. A pure crate that is
/// not listed may only depend on `bytes`. Other unlisted crates are unrestricted.
const EXTERNAL_DEPENDENCIES: &[(&str, &[&str])] = &[
    ("base", &["blake3", "bytes", "crc32c", "sha2", "xxhash-rust"]),
    ("consensus", &["bytes", "thiserror"]),
    ("placement", &[]),
    ("client-core", &["bytes", "thiserror", "tonic"]),
    ("journal", &["bytes", "thiserror"]),
    ("metadata", &["bytes", "thiserror"]),
    ("model", &["bytes", "spin"]),
    ("proto", &["pbjson", "prost", "serde", "tonic", "tonic-prost"]),
    (
        "api",
        &[
            "base64",
            "bytes",
            "form_urlencoded",
            "md-5",
            "simple-dns",
            "percent-encoding",
            "prost",
            "regex-automata",
            "regex-syntax",
            "serde",
            "serde_json",
            "sha1",
            "time",
        ],
    ),
    ("recovery", &["adler2", "bytes", "crc32fast", "prost", "thiserror"]),
    ("startup", &["bytes", "prost"]),
    ("syntax", &["serde", "serde_json"]),
    ("sim", &["bytes", "prost", "tikv-jemallocator"]),
    ("explore", &["bytes"]),
];

/// Checks a package's dependencies against the allowlists.
pub(super) fn manifest(package: &Package) -> Vec<Diagnostic> {
    let from = package.name.as_str();
    let error = |message| Diagnostic::error(&package.manifest, 1, "arrows", message);
    if from == "bench" {
        return Vec::new(); // Benchmarks may use any crate, and no crate may import them.
    }
    let Some(allowed) = row(DEPENDENCIES, from) else {
        let message = "new crates must list their allowed dependencies in xtask/src/tidy/arrows.rs and \
             be described in docs/internals/code-map.md";
        return vec![error(format!("`{from}`: {message}"))];
    };
    let rejected = package.dependencies.iter().filter_map(|dependency| {
        let to = dependency.name.as_str();
        if dependency.ours {
            let excused = dependency.kind == DependencyKind::Dev
                && TEST_DEPENDENCIES.iter().any(|(f, t, _)| (*f, *t) == (from, to));
            let message =
                || format!("`{from}` must not depend on `{to}`; see docs/internals/code-map.md");
            return (!allowed.contains(&to) && !excused).then(message);
        }
        let message = || {
            format!("`{from}` must not depend on `{to}`, which is not an allowed external crate")
        };
        (!may_link(package, to, dependency.kind)).then(message)
    });
    rejected.map(error).collect()
}

/// Checks that no crate depends on a crate in a higher group, even in tests.
pub(super) fn groups(packages: &[Package]) -> Vec<Diagnostic> {
    let mut found = Vec::new();
    for from in packages.iter().filter(|it| it.manifest.starts_with("crates/")) {
        let mut report =
            |message| found.push(Diagnostic::error(&from.manifest, 1, "arrows", message));
        if group(from).is_none() {
            report(format!(
                "`{}` must be in one of these subdirectories of crates/: {}",
                from.name,
                GROUPS.join(", ")
            ));
            continue;
        }
        for to in packages {
            let is_used = from.dependencies.iter().any(|it| it.ours && it.name == to.name);
            if is_used && group(to) > group(from) {
                report(format!(
                    "`{}` must not depend on `{}`, which is in a higher group",
                    from.name, to.name
                ));
            }
        }
    }
    found
}

/// Returns the index of the package's group in [`GROUPS`].
fn group(package: &Package) -> Option<usize> {
    let folder = package.manifest.split('/').nth(1)?;
    GROUPS.iter().position(|it| *it == folder)
}

fn may_link(from: &Package, to: &str, kind: DependencyKind) -> bool {
    let Some(linked) =
        row(EXTERNAL_DEPENDENCIES, &from.name).or(is_pure(&from.manifest).then_some(&["bytes"]))
    else {
        return true;
    };
    match kind {
        DependencyKind::Normal => linked.contains(&to),
        DependencyKind::Build => false,
        DependencyKind::Dev => true,
    }
}

/// Checks the imports in all source files against the module-level rules.
pub(super) fn imports(tree: &RepoTree) -> Vec<Diagnostic> {
    let sources = tree.sources();
    sources.flat_map(|source| [narrow(&source), sideways(&source)].concat()).collect()
}

fn narrow(source: &SourceFile<'_>) -> Vec<Diagnostic> {
    let rows: Vec<_> = NARROW.iter().filter(|(from, ..)| *from == source.crate_name).collect();
    let mut found = Vec::new();
    for named in source.file.code.paths() {
        let Some((crate_name, inside)) = named.parts.split_first() else { continue };
        let inside = inside.join("::");
        let row = rows.iter().find(|(_, to, ..)| to == crate_name);
        if let Some((from, to, parts, why)) = row
            && !parts.iter().any(|part| begins(&inside, part))
        {
            let all = parts.iter().map(|part| format!("`{to}::{part}`")).collect::<Vec<_>>();
            let message = format!(
                "`{from}` uses `{to}::{inside}`, but may only use {}: {why}",
                all.join(", ")
            );
            found.push(Diagnostic::error(&source.file.path, named.line, "arrows", message));
        }
    }
    found
}

fn begins(path: &str, part: &str) -> bool {
    path.strip_prefix(part).is_some_and(|rest| rest.is_empty() || rest.starts_with("::"))
}

fn sideways(source: &SourceFile<'_>) -> Vec<Diagnostic> {
    let home = source.module.first().copied().unwrap_or_default();
    let row = INDEPENDENT_MODULES.iter().find(|(crate_name, folders, _)| {
        *crate_name == source.crate_name && folders.contains(&home)
    });
    let Some((_, folders, why)) = row else { return Vec::new() };
    let names = source.file.code.paths().into_iter().filter_map(|named| {
        let full = tokens::resolve(&source.module, &named.parts)?;
        let to = full.first().filter(|to| **to != home && folders.contains(to))?;
        let message = format!("`{home}` must not import `{to}`: {why}");
        Some(Diagnostic::error(&source.file.path, named.line, "arrows", message))
    });
    names.collect()
}

fn row<'a>(table: &[(&str, &'a [&'a str])], name: &str) -> Option<&'a [&'a str]> {
    table.iter().find(|(key, _)| *key == name).map(|(_, value)| *value)
}

#[cfg(test)]
mod tests {
    use super::super::tree::tree;
    use super::{DependencyKind, Package, groups, imports, manifest};
    use crate::tidy::metadata::Dependency;

    fn package(group: &str, name: &str, dependencies: Vec<Dependency>) -> Package {
        let manifest = format!("crates/{group}/{name}/Cargo.toml");
        Package { name: name.into(), manifest, dependencies, enables: Vec::new() }
    }

    fn rejected(from: &str, to: &str, kind: DependencyKind, ours: bool) -> bool {
        let group = if from == "server" { "io-host" } else { "pure-core" };
        !manifest(&package(group, from, vec![Dependency { name: to.into(), kind, ours }]))
            .is_empty()
    }

    #[test]
    fn a_crate_cannot_depend_on_a_higher_group() {
        let findings = |group| {
            let used = Dependency { name: "b".into(), kind: DependencyKind::Dev, ours: true };
            groups(&[package(group, "a", vec![used]), package("io-net", "b", Vec::new())]).len()
        };
        assert_eq!(findings("io-host"), 0);
        assert_eq!(findings("io-net"), 0);
        assert_eq!(findings("pure-core"), 1);
        assert_eq!(findings("io-unknown"), 1);
    }

    #[test]
    fn crates_import_only_allowed_dependencies() {
        assert!(!rejected("node", "consensus", DependencyKind::Normal, true));
        assert!(rejected("consensus", "journal", DependencyKind::Normal, true));
        assert!(rejected("consensus", "journal", DependencyKind::Dev, true));
        assert!(rejected("server", "sim", DependencyKind::Dev, true));
        assert!(rejected("sim", "server", DependencyKind::Normal, true));
        assert!(rejected("cupboard", "base", DependencyKind::Normal, true));
    }

    #[test]
    fn pure_crates_link_few_external_crates() {
        assert!(rejected("etcd", "imbl", DependencyKind::Normal, false));
        assert!(rejected("etcd", "tokio", DependencyKind::Normal, false));
        assert!(!rejected("etcd", "proptest", DependencyKind::Dev, false));
        assert!(rejected("api", "protox", DependencyKind::Build, false));
        assert!(rejected("sim", "tokio", DependencyKind::Normal, false));
        assert!(!rejected("server", "tokio", DependencyKind::Normal, false));
    }

    fn messages(path: &str, text: &str) -> Vec<String> {
        imports(&tree(&[(path, text)])).into_iter().map(|found| found.message).collect()
    }

    #[test]
    fn a_restricted_dependency_allows_only_its_modules() {
        assert_eq!(
            messages(
                "crates/pure-cluster/client-core/src/lib.rs",
                "use placement::partition::Slot;"
            )
            .len(),
            0
        );
        assert_eq!(
            messages("crates/pure-cluster/client-core/src/lib.rs", "use placement::plan;").len(),
            1
        );
        assert_eq!(
            messages("crates/io-host/server/src/os/disk.rs", "use journal::wal::Wal;").len(),
            1
        );
    }

    #[test]
    fn sibling_modules_do_not_import_each_other() {
        let raft = "crates/pure-core/consensus/src/raft/elect.rs";
        assert_eq!(messages(raft, "use crate::quorum::Quorum; use super::message::Vote;").len(), 0);
        assert_eq!(messages(raft, "use crate::paxos::message::Prepare;").len(), 1);
        assert_eq!(messages(raft, "fn a() { super::super::zab::b() }").len(), 1);
        assert_eq!(
            messages("crates/pure-core/consensus/src/protocol.rs", "use crate::paxos::Paxos;")
                .len(),
            0
        );
        assert_eq!(
            messages("crates/pure-models/api/src/etcd/kv/mod.rs", "use crate::consul::A;").len(),
            1
        );
    }
}
