//! Builds the OCI image. It has a single layer that contains the binary, but no shell or libraries.

use super::program::Program;
use super::release::{Release, VERSION, copy, write};
use serde_json::{Value, json};
use std::fs;
use std::path::{Path, PathBuf};
use xtask::{Result, shell};

/// The user and group ID that the server runs as. Other distroless images call this user `nonroot`.
const USER: u32 = 65532;
const VOLUME: &str = "var/lib/trimaran";

pub(super) fn build(release: &Release, program: &Program) -> Result<PathBuf> {
    write_layer(release, program)?;
    // The `localhost` prefix keeps container runtimes from pulling this name from a public
    // registry.
    let name = format!("localhost/trimaran:{VERSION}");
    let Release { date, architecture, .. } = release;
    // The data directory is a subdirectory of the volume, because the volume root may be owned by
    // another user.
    for line in [
        "init --layout image".to_owned(),
        format!("new --image image:{name}"),
        format!("raw add-layer --image image:{name} --history.created {date} layer.tar"),
        format!(
            "config --image image:{name} --no-history --created {date} --os linux \
             --architecture {architecture} --config.user {USER}:{USER} \
             --config.entrypoint trimaran --config.cmd server --config.env PATH=/usr/bin \
             --config.env TRIMARAN_DATA_DIR=/{VOLUME}/data --config.volume /{VOLUME} \
             --config.workingdir /{VOLUME} \
             --config.exposedports 2379/tcp --config.exposedports 2380/tcp \
             --config.label org.opencontainers.image.version={VERSION} \
             --config.label org.opencontainers.image.licenses=Apache-2.0"
        ),
        "gc --layout image".to_owned(),
    ] {
        shell::capture(release.command(&format!("umoci {line}")).current_dir(&release.scratch))?;
    }
    let layout = release.scratch.join("image");
    let archive = release.package(".oci.tar");
    write_docker_manifest(&layout, &name)?;
    let entries = ["oci-layout", "index.json", "manifest.json", "blobs"];
    shell::execute(release.tar(&archive, &layout, 0).arg("--create").args(entries))?;
    Ok(archive)
}

/// Writes the image layer. File ownership is set through `tar`, so the build does not need root
/// privileges.
fn write_layer(release: &Release, program: &Program) -> Result {
    let root = release.scratch.join("layer");
    let layer = release.scratch.join("layer.tar");
    copy(&program.path, &root.join("usr/bin/trimaran"))?;
    copy("LICENSE", &root.join("usr/share/doc/trimaran/LICENSE"))?;
    write(
        &root.join("etc/passwd"),
        &format!("trimaran:x:{USER}:{USER}::/{VOLUME}:/nonexistent\n"),
    )?;
    write(&root.join("etc/group"), &format!("trimaran:x:{USER}:\n"))?;
    write(&root.join("etc/nsswitch.conf"), "hosts: files dns\n")?;
    fs::create_dir_all(root.join(VOLUME))?;
    let of_root = ["--create", "--exclude", VOLUME, "etc", "usr", "var"];
    shell::execute(release.tar(&layer, &root, 0).args(of_root))?;
    shell::execute(release.tar(&layer, &root, USER).args(["--append", VOLUME]))
}

/// Adds the `manifest.json` file that `docker load` uses to locate the blobs. `docker save` also
/// writes this file next to the OCI layout.
fn write_docker_manifest(layout: &Path, name: &str) -> Result {
    let read = |path: &str| -> Result<Value> {
        Ok(serde_json::from_slice(&fs::read(layout.join(path))?)?)
    };
    let blob = |document: &Value, pointer: &str| -> Result<String> {
        let digest = document.pointer(pointer).and_then(Value::as_str);
        Ok(format!(
            "blobs/{}",
            digest.ok_or(format!("the image metadata is missing {pointer}"))?.replace(':', "/")
        ))
    };
    let manifest = read(&blob(&read("index.json")?, "/manifests/0/digest")?)?;
    let config = blob(&manifest, "/config/digest")?;
    let layer = blob(&manifest, "/layers/0/digest")?;
    let images = json!([{ "Config": config, "RepoTags": [name], "Layers": [layer] }]);
    write(&layout.join("manifest.json"), &images.to_string())
}
