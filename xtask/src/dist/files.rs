//! Lays out the files to install under `/usr/local` or `/usr`, and builds the tar archive from
//! them.

use super::program::Program;
use super::release::{Release, VERSION, copy, write};
use std::path::{Path, PathBuf};
use std::process::Command;
use xtask::{Result, shell};

/// Pairs of a source path in the repository and an installation path.
const FILES: &[(&str, &str)] = &[
    ("LICENSE", "share/doc/trimaran/LICENSE"),
    ("deploy/trimaran.yaml", "share/doc/trimaran/trimaran.yaml"),
    ("deploy/agent.env", "share/doc/trimaran/agent.env"),
    // Installing this shim in `bin` would shadow the real `java`. With this layout, `lib/trimaran`
    // can be used as `JAVA_HOME`.
    ("deploy/zookeeper/bin/java", "lib/trimaran/bin/java"),
    ("deploy/completions/trimaran.bash", "share/bash-completion/completions/trimaran"),
    ("deploy/completions/trimaran.fish", "share/fish/vendor_completions.d/trimaran.fish"),
    ("deploy/completions/trimaran.zsh", "share/zsh/site-functions/_trimaran"),
];

pub(super) const UNITS: [&str; 4] = [
    "trimaran.service",
    "trimaran-agent.service",
    "trimaran-backup.service",
    "trimaran-backup.timer",
];

/// Installs all files into a staging directory that corresponds to `/usr/local`, and returns that
/// directory.
pub(super) fn install(release: &Release, program: &Program, bom: &Path) -> Result<PathBuf> {
    let prefix = release.scratch.join(format!("trimaran-{VERSION}"));
    copy(&program.path, &prefix.join("bin/trimaran"))?;
    copy(bom, &prefix.join("share/doc/trimaran/bom.cdx.json"))?;
    for (from, to) in FILES {
        copy(from, &prefix.join(to))?;
    }
    for unit in UNITS {
        copy(format!("deploy/systemd/{unit}"), &prefix.join("lib/systemd/system").join(unit))?;
    }
    // Take the list of subcommands from the reference headings, which a test keeps in sync with the
    // binary.
    for page in std::fs::read_dir(shell::root().join("docs/reference/commands"))? {
        let page = std::fs::read_to_string(page?.path())?;
        let headings = page.lines().filter(|line| line.starts_with('#'));
        for (_, words) in headings.filter_map(|line| line.split_once("# trimaran")) {
            write_man_page(release, &program.launcher, &prefix, words)?;
        }
    }
    Ok(prefix)
}

/// Writes the man page for a subcommand. `words` is the subcommand with a leading space. For
/// example, ` member add` produces `trimaran-member-add.1`.
fn write_man_page(release: &Release, program: &Path, prefix: &Path, words: &str) -> Result {
    let name = format!("trimaran{words}").replace(' ', "-");
    let help = shell::capture(Command::new(program).args(words.split_whitespace()).arg("--help"))?;
    let mut help2man = release.command("help2man --no-info --source=Trimaran");
    help2man.arg(format!("--name={}", help.lines().next().unwrap_or_default()));
    help2man
        .arg(format!("--version-string={VERSION}"))
        .arg(format!("--help-option={words} --help"));
    // A large `COLUMNS` avoids wrapping lines twice. help2man names every page after the binary, so
    // the name is replaced afterwards.
    let page = shell::capture(help2man.env("COLUMNS", "1000").arg(program))?
        .replacen(".TH TRIMARAN ", &format!(".TH {} ", name.to_uppercase()), 1)
        .replacen("\ntrimaran \\- ", &format!("\n{name} \\- "), 1)
        // help2man turns the three bytes of `…` into question marks.
        .replace("???", "...");
    let path = prefix.join(format!("share/man/man1/{name}.1"));
    // Most `ctl` commands have no examples.
    let Some((_, examples)) = help.split_once("\nExamples:\n") else { return write(&path, &page) };
    // Format the examples ourselves, since help2man would reflow them into paragraphs.
    let (page, _) = page
        .split_once(".SH EXAMPLES")
        .ok_or(format!("the help for {name} has no examples section"))?;
    let examples = examples.replace('\\', "\\e").replace('-', "\\-").replace('\'', "\\(aq");
    let page = format!("{page}.SH EXAMPLES\n.nf\n{examples}.fi\n");
    write(&path, &page)
}

pub(super) fn archive(release: &Release, prefix: &Path) -> Result<PathBuf> {
    let archive = release.package(".tar.gz");
    let mut tar = release.tar(&archive, &release.scratch);
    shell::execute(tar.args(["--create", "--gzip"]).arg(prefix.strip_prefix(&release.scratch)?))?;
    Ok(archive)
}
