//! Lays out the files that are installed under `/usr/local` or `/usr`, and makes the archive of them.

use super::program::Program;
use super::release::{Release, VERSION, copy, write};
use std::path::{Path, PathBuf};
use std::process::Command;
use xtask::{Result, shell};

/// Files of the repository, and where they are installed.
const FILES: &[(&str, &str)] = &[
    ("LICENSE", "share/doc/trimaran/LICENSE"),
    ("deploy/trimaran.yaml", "share/doc/trimaran/trimaran.yaml"),
    ("deploy/agent.env", "share/doc/trimaran/agent.env"),
    // In `bin` it would hide the real Java. Here, `lib/trimaran` can serve as `JAVA_HOME`.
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

/// Returns the directory that stands for `/usr/local`.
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
    // A test keeps the headings of the reference equal to the program's commands.
    for page in std::fs::read_dir(shell::root().join("docs/reference/commands"))? {
        let page = std::fs::read_to_string(page?.path())?;
        let headings = page.lines().filter(|line| line.starts_with('#'));
        for (_, words) in headings.filter_map(|line| line.split_once("# trimaran")) {
            write_man_page(release, &prefix, words)?;
        }
    }
    Ok(prefix)
}

/// `words` follow the program's name, and begin with a space: ` member add` gives `trimaran-member-add.1`.
fn write_man_page(release: &Release, prefix: &Path, words: &str) -> Result {
    let program = prefix.join("bin/trimaran");
    let name = format!("trimaran{words}").replace(' ', "-");
    let help = shell::capture(Command::new(&program).args(words.split_whitespace()).arg("--help"))?;
    let mut help2man = release.command("help2man --no-info --source=Trimaran");
    help2man.arg(format!("--name={}", help.lines().next().unwrap_or_default()));
    help2man
        .arg(format!("--version-string={VERSION}"))
        .arg(format!("--help-option={words} --help"));
    // It takes the name of the page from the program, and would wrap lines that are wrapped already.
    let page = shell::capture(help2man.env("COLUMNS", "1000").arg(&program))?
        .replacen(".TH TRIMARAN ", &format!(".TH {} ", name.to_uppercase()), 1)
        .replacen("\ntrimaran \\- ", &format!("\n{name} \\- "), 1)
        // What it makes of the three bytes of `…`.
        .replace("???", "...");
    // It would join the lines of the examples into paragraphs.
    let (page, _) = page.split_once(".SH EXAMPLES").ok_or(format!("{name} has no examples"))?;
    let (_, examples) = help.split_once("\nExamples:\n").unwrap_or_default();
    let examples = examples.replace('\\', "\\e").replace('-', "\\-").replace('\'', "\\(aq");
    let page = format!("{page}.SH EXAMPLES\n.nf\n{examples}.fi\n");
    write(&prefix.join(format!("share/man/man1/{name}.1")), &page)
}

pub(super) fn archive(release: &Release, prefix: &Path) -> Result<PathBuf> {
    let archive = release.package(".tar.gz");
    let mut tar = release.tar(&archive, &release.scratch, 0);
    shell::execute(tar.args(["--create", "--gzip"]).arg(prefix.strip_prefix(&release.scratch)?))?;
    Ok(archive)
}
