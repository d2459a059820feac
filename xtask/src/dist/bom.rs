//! Generates the software bill of materials (SBOM) in CycloneDX format, using syft.
//!
//! syft reads `Cargo.lock`, which has no licence information and also lists crates that are only
//! used by tests, tools or other platforms. We therefore use `cargo tree` to find the crates that
//! are linked into the binary, and their licences.

use super::release::{Release, VERSION, write};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::path::PathBuf;
use xtask::{Result, shell};

/// Maps a crate's name and version to its licence.
type Crates<'a> = BTreeMap<(&'a str, &'a str), &'a str>;

pub(super) fn build(release: &Release) -> Result<PathBuf> {
    let tree = shell::output(&format!(
        "cargo tree --locked --package cli --features jemalloc --target {} --edges normal \
         --prefix none --format {{p}}|{{l}}|",
        release.target.triple
    ))?;
    let crates: Crates<'_> = tree.lines().filter_map(parse_crate).collect();
    let directory = release.scratch.join("bom");
    write(&directory.join("Cargo.lock"), &keep_only(&crates, &shell::read("Cargo.lock")?))?;
    let mut syft = release.command(&format!(
        "syft scan dir:. --quiet --output cyclonedx-json --source-name trimaran --source-version {VERSION}"
    ));
    syft.env("SYFT_CHECK_FOR_APP_UPDATE", "false").env("SYFT_FILE_METADATA_SELECTION", "none");
    let mut bom: Value = serde_json::from_str(&shell::capture(syft.current_dir(directory))?)?;
    complete(&mut bom, &crates, &release.date).ok_or("failed to parse syft output as CycloneDX")?;
    let path = release.package(".cdx.json");
    write(&path, &format!("{bom:#}\n"))?;
    Ok(path)
}

/// Parses `NAME vVERSION (REMARK)|LICENCE|`.
fn parse_crate(line: &str) -> Option<((&str, &str), &str)> {
    let mut words = line.split([' ', '|']);
    Some(((words.next()?, words.next()?.strip_prefix('v')?), line.split('|').nth(1)?))
}

fn keep_only(crates: &Crates<'_>, lock: &str) -> String {
    let is_kept = |section: &&str| {
        let mut quoted = section.split('"').skip(1).step_by(2);
        quoted.next().zip(quoted.next()).is_none_or(|key| crates.contains_key(&key))
    };
    lock.split("[[package]]").filter(is_kept).collect::<Vec<_>>().join("[[package]]")
}

/// Adds the licences, and removes the serial number and current time to make the output
/// reproducible.
fn complete(bom: &mut Value, crates: &Crates<'_>, date: &str) -> Option<()> {
    bom.as_object_mut()?.remove("serialNumber");
    *bom.pointer_mut("/metadata/timestamp")? = date.into();
    for component in bom.get_mut("components")?.as_array_mut()? {
        let key = (component.get("name")?.as_str()?, component.get("version")?.as_str()?);
        // Older manifests use `/` instead of the SPDX `OR` operator.
        let expression = crates.get(&key)?.replace(" / ", "/").replace('/', " OR ");
        component.as_object_mut()?.insert("licenses".into(), json!([{ "expression": expression }]));
    }
    Some(())
}

#[cfg(test)]
mod tests {
    use super::{keep_only, parse_crate};

    #[test]
    fn bom_lists_only_the_linked_crate_versions() {
        let crates =
            ["a v1.0.0 (proc-macro)|MIT| (*)"].into_iter().filter_map(parse_crate).collect();
        let package = |version| format!("[[package]]\nname = \"a\"\nversion = \"{version}\"\n");
        let kept = format!("version = 4\n{}", package("1.0.0"));
        assert_eq!(keep_only(&crates, &format!("{kept}{}", package("2.0.0"))), kept);
    }
}
