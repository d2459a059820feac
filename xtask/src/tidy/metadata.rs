//! Reads the dependencies and features of the workspace packages from `cargo metadata`.

use serde_json::Value;
use std::path::Path;
use xtask::{Result, shell};

#[derive(Default)]
pub(super) struct Package {
    pub(super) name: String,
    /// The manifest path, relative to the repository root.
    pub(super) manifest: String,
    pub(super) dependencies: Vec<Dependency>,
    /// The features that the package enables, either on its dependencies or through its own
    /// features. Those enabled by its `mutants` feature are excluded.
    pub(super) enables: Vec<String>,
}

pub(super) struct Dependency {
    pub(super) name: String,
    pub(super) kind: DependencyKind,
    /// True if the dependency is a crate in this repository.
    pub(super) ours: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum DependencyKind {
    Normal,
    Build,
    Dev,
}

pub(super) fn read() -> Result<Vec<Package>> {
    Ok(list(shell::metadata()?.get("packages")).map(package).collect())
}

fn package(value: &Value) -> Package {
    let dependencies = || list(value.get("dependencies"));
    let own = value.get("features").and_then(Value::as_object).into_iter().flatten();
    let own = own.filter(|(name, _)| *name != "mutants").map(|(_, enables)| Some(enables));
    let enables = own.chain(dependencies().map(|it| it.get("features"))).flat_map(list);
    let manifest =
        Path::new(value.get("manifest_path").and_then(Value::as_str).unwrap_or_default());
    Package {
        name: short_name(value),
        manifest: manifest.strip_prefix(shell::root()).unwrap_or(manifest).display().to_string(),
        dependencies: dependencies().map(dependency).collect(),
        enables: enables.filter_map(Value::as_str).map(String::from).collect(),
    }
}

fn dependency(value: &Value) -> Dependency {
    let kind = match value.get("kind").and_then(Value::as_str) {
        Some("build") => DependencyKind::Build,
        Some("dev") => DependencyKind::Dev,
        _ => DependencyKind::Normal,
    };
    Dependency { name: short_name(value), kind, ours: value.get("path").is_some() }
}

/// Returns the package name without the `trimaran-` prefix. Published packages have this prefix,
/// but their directories and import names do not.
fn short_name(value: &Value) -> String {
    let name = value.get("name").and_then(Value::as_str).unwrap_or_default();
    name.trim_start_matches("trimaran-").into()
}

fn list(value: Option<&Value>) -> impl Iterator<Item = &Value> {
    value.and_then(Value::as_array).into_iter().flatten()
}

#[cfg(test)]
mod tests {
    use super::{DependencyKind, package};

    #[test]
    fn a_package_is_parsed() {
        let kv = package(&serde_json::json!({
            "name": "trimaran-kv",
            "features": {"default": ["a"], "mutants": ["base/mutants"]},
            "dependencies": [
                {"name": "base", "kind": null, "path": "base", "features": ["b"]},
                {"name": "proptest", "kind": "dev", "features": []},
            ],
        }));
        assert_eq!((kv.name.as_str(), kv.enables), ("kv", vec!["a".into(), "b".into()]));
        assert!(kv.dependencies[0].ours && kv.dependencies[0].kind == DependencyKind::Normal);
        assert!(!kv.dependencies[1].ours && kv.dependencies[1].kind == DependencyKind::Dev);
    }
}
