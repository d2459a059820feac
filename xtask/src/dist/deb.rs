//! Builds the Debian package from the archive contents and the files in `deploy/debian`.

use super::files::UNITS;
use super::program::Program;
use super::release::{Release, VERSION, copy, write};
use std::fs;
use std::path::{Path, PathBuf};
use xtask::{Result, shell};

/// The configuration files in `deploy` that are installed to `/etc/trimaran`.
const SETTINGS: [&str; 2] = ["agent.env", "trimaran.yaml"];

/// Builds the package and returns its path. The `prefix` directory is moved into the package tree,
/// so the caller cannot use it afterwards.
pub(super) fn build(release: &Release, program: &Program, prefix: &Path) -> Result<PathBuf> {
    let root = release.scratch.join("deb");
    fs::create_dir(&root)?;
    fs::rename(prefix, root.join("usr"))?;
    adapt_to_debian(&root)?;
    write_control_files(release, program, &root)?;
    shell::execute(shell::command("chmod -R u=rwX,go=rX,a-s").arg(&root))?;
    let deb = release.out.join(format!("trimaran_{VERSION}_{}.deb", release.target.architecture));
    let mut dpkg = release.command("dpkg-deb --root-owner-group -Zxz -z1 --build");
    shell::capture(dpkg.arg(&root).arg(&deb))?;
    Ok(deb)
}

fn adapt_to_debian(root: &Path) -> Result {
    for unit in UNITS {
        let path = root.join("usr/lib/systemd/system").join(unit);
        write(&path, &fs::read_to_string(&path)?.replace("/usr/local/bin/", "/usr/bin/"))?;
    }
    let share = root.join("usr/share");
    fs::rename(share.join("zsh/site-functions"), share.join("zsh/vendor-completions"))?;
    fs::remove_file(share.join("doc/trimaran/LICENSE"))?;
    copy("deploy/debian/copyright", &share.join("doc/trimaran/copyright"))?;
    for name in SETTINGS {
        copy(format!("deploy/{name}"), &root.join("etc/trimaran").join(name))?;
    }
    shell::execute(shell::command("gzip --best --no-name --recursive").arg(share.join("man")))
}

fn write_control_files(release: &Release, program: &Program, root: &Path) -> Result {
    let inside = |line: &str| shell::capture(shell::command(line).current_dir(root));
    let files = inside("find usr -type f")?;
    let mut files: Vec<&str> = files.lines().collect();
    files.sort_unstable();
    let kibibytes = |file: &&str| Ok(fs::metadata(root.join(file))?.len().div_ceil(1024));
    let size = files.iter().map(kibibytes).sum::<Result<u64>>()?;
    let control = shell::read("deploy/debian/control")?
        .replace("@VERSION@", VERSION)
        .replace("@ARCHITECTURE@", release.target.architecture)
        .replace("@SIZE@", &size.to_string())
        .replace("@LIBRARIES@", if program.is_static { "" } else { ", libc6, libgcc-s1" });
    let directory = root.join("DEBIAN");
    write(&directory.join("control"), &control)?;
    let conffiles = SETTINGS.map(|name| format!("/etc/trimaran/{name}\n"));
    write(&directory.join("conffiles"), &conffiles.concat())?;
    write(&directory.join("md5sums"), &inside(&format!("md5sum {}", files.join(" ")))?)?;
    let install = |script| copy(format!("deploy/debian/{script}"), &directory.join(script));
    ["postinst", "prerm", "postrm"].into_iter().try_for_each(install)
}
