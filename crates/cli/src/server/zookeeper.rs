//! Runs the verbs of `zkServer.sh` and `zookeeper-server-start.sh`. Scripts read their output and their exit codes.

use crate::failure::Failure;
use crate::os::process::Process;
use crate::{os, output};
use flags::env::ProcessEnv;
use flags::{Program, Settings, ZooKeeperLink, ZooKeeperVerb};
use rustix::process::Signal;
use std::ffi::OsString;
use std::fs::{self, File};
use std::io;
use std::net::TcpStream;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::time::Duration;
use tls::{Options, Role, Security};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

/// As in ZooKeeper.
const PROBE_TIMEOUT: Duration = Duration::from_secs(5);
const PROBE_BYTES_MAX: u64 = 64 << 10;
/// A node that neither listens nor ends within this time is still reading its data, and counts as started.
const START_SECONDS_MAX: usize = 30;
const STOP_TIMEOUT: Duration = Duration::from_secs(60);

pub(crate) fn run(words: &[OsString]) -> Result<(), Failure> {
    let name = PathBuf::from(std::env::args_os().next().unwrap_or_default());
    let link = ZooKeeperLink::parse(&name, words, &ProcessEnv).map_err(Failure::error)?;
    match link.verb {
        ZooKeeperVerb::Foreground => super::run(&link.server_words(), |_, _| Ok(())),
        ZooKeeperVerb::Start => start(&name, &link),
        ZooKeeperVerb::Stop => stop(&link),
        ZooKeeperVerb::Restart => stop(&link).and_then(|()| start(&name, &link)),
        ZooKeeperVerb::Status => status(&link),
        ZooKeeperVerb::Version => output::write(link.program.version()),
    }
}

/// Checks the files that a start in the background writes. It has no effects.
pub(super) fn check_files(link: &ZooKeeperLink<'_>) -> Result<(), Failure> {
    for path in [link.pid_file(), link.output_file()] {
        let path = path.map_err(Failure::error)?;
        let outcome = match path.parent() {
            Some(dir) if !path.exists() => data_dir::can_create(dir),
            _ => data_dir::can_append(&path),
        };
        outcome.map_err(|why| Failure::file("write to", &path, &why))?;
    }
    Ok(())
}

/// Starts the node in the background, and waits until it listens. It may not have a quorum yet.
fn start(name: &Path, link: &ZooKeeperLink<'_>) -> Result<(), Failure> {
    check_files(link)?;
    let pid_file = link.pid_file().map_err(Failure::error)?;
    let output_file = link.output_file().map_err(Failure::error)?;
    let url = link.probe_url().map_err(Failure::error)?;
    let address = url.rsplit('/').next().unwrap_or_default();
    if let Some(pid) = running(&pid_file)?.map(Process::pid) {
        output::write(format!("Starting zookeeper ... already running as process {pid}.\n"))?;
        return Err(Failure::reported());
    }
    if TcpStream::connect(address).is_ok() {
        return Err(Failure::error(format!("another process listens at {address}; stop it first")));
    }
    let node = spawn(name, link, &pid_file, &output_file);
    let node = node.map_err(|why| Failure::io("start the node", &why))?;
    for _ in 0..START_SECONDS_MAX {
        if node.is_none_or(|it| it.wait_gone(Duration::from_secs(1))) {
            let _ = fs::remove_file(&pid_file);
            output::write("Starting zookeeper ... FAILED TO START\n")?;
            let text = fs::read_to_string(&output_file).unwrap_or_default();
            let why = text.rsplit_once("Error: ").map_or("the node has ended", |it| it.1.trim());
            return Err(Failure::error(format!("{why}\n  see {}", output_file.display())));
        }
        if TcpStream::connect(address).is_ok() {
            break;
        }
    }
    if link.program == Program::ZkServer {
        output::write("Starting zookeeper ... STARTED\n")?;
    }
    Ok(())
}

fn spawn(
    name: &Path,
    link: &ZooKeeperLink<'_>,
    pid_file: &Path,
    output_file: &Path,
) -> io::Result<Option<Process>> {
    for dir in [pid_file, output_file].into_iter().filter_map(Path::parent) {
        fs::create_dir_all(dir)?;
    }
    let output = File::create(output_file)?;
    let mut command = Command::new(std::env::current_exe()?);
    command.arg0(name).args(link.foreground_words()).arg("--own-session");
    let pid = command.stdin(Stdio::null()).stdout(output.try_clone()?).stderr(output).spawn()?.id();
    fs::write(pid_file, pid.to_string())?;
    Ok(Process::of(pid))
}

/// The node or the ZooKeeper that the file names. After a reboot its id may be that of another program.
fn running(pid_file: &Path) -> Result<Option<Process>, Failure> {
    let text = match fs::read_to_string(pid_file) {
        Err(why) if why.kind() == io::ErrorKind::NotFound => return Ok(None),
        text => text.map_err(|why| Failure::file("read", pid_file, &why))?,
    };
    let Ok(pid) = text.trim().parse() else { return Ok(None) };
    let line = fs::read_to_string(format!("/proc/{pid}/cmdline")).unwrap_or_default();
    let is_server = ["--own-session", "QuorumPeerMain", "ZooKeeperServerMain"]
        .iter()
        .any(|it| line.contains(it));
    Ok(Process::of(pid).filter(|_| is_server))
}

/// Succeeds without a process too: units call it for a node in the foreground, before they send their own signal.
fn stop(link: &ZooKeeperLink<'_>) -> Result<(), Failure> {
    let pid_file = link.pid_file().map_err(Failure::error)?;
    let Some(node) = running(&pid_file)? else {
        let file = pid_file.display();
        return output::write(format!(
            "Stopping zookeeper ... no zookeeper to stop (none is named in {file})\n"
        ));
    };
    if node.signal(Signal::TERM) {
        node.wait_gone(STOP_TIMEOUT);
    }
    if node.alive() {
        let pid = node.pid();
        return Err(Failure::error(format!(
            "the node still runs\n  try: `kill {pid}` as its user"
        )));
    }
    // A service manager may have removed it.
    let _ = fs::remove_file(&pid_file);
    output::write("Stopping zookeeper ... STOPPED\n")
}

/// Succeeds if the node reports a mode, which it does only while it serves.
fn status(link: &ZooKeeperLink<'_>) -> Result<(), Failure> {
    output::note!("Using config: {}", link.file.display());
    let target = tls::Target::new(&link.probe_url().map_err(Failure::error)?);
    let host = target.host();
    let port = target.url().rsplit(':').next().unwrap_or_default();
    let is_secure = target.is_secure();
    output::write(format!(
        "Client port found: {port}. Client address: {host}. Client SSL: {is_secure}.\n"
    ))?;
    let security = if is_secure { Some(probe_security(link)?) } else { None };
    let mut response = String::new();
    let ask = async {
        let mut stream = tls::dial_target(security.as_deref(), &target).await?;
        stream.write_all(b"srvr").await?;
        stream.flush().await?;
        let mut bytes = Vec::new();
        // The connection may end with an error after a complete response.
        let _ = stream.take(PROBE_BYTES_MAX).read_to_end(&mut bytes).await;
        response = String::from_utf8_lossy(&bytes).into();
        io::Result::Ok(())
    };
    let _ = os::block_on(async { Ok(tokio::time::timeout(PROBE_TIMEOUT, ask).await) })?;
    if let Some(mode) = response.lines().find(|it| it.starts_with("Mode: ")) {
        return output::write(format!("{mode}\n"));
    }
    output::write("Error contacting service. It is probably not running.\n")?;
    Err(Failure::reported())
}

/// The probe presents the node's own certificate. It verifies none: it sends no secret, and few certificates name `localhost`.
fn probe_security(link: &ZooKeeperLink<'_>) -> Result<Arc<Security>, Failure> {
    let mut args = super::parse(&link.server_words())?;
    args.set("insecure", Some("true".into()));
    let resolved = Settings::new(&args, &ProcessEnv).and_then(|it| flags::resolve(&it));
    let options = resolved.map_err(Failure::error)?.config.client_tls.unwrap_or_default();
    Security::new(Options { role: Role::Client { verify: false }, ..options })
        .map_err(|why| Failure::error(why.to_string()))
}
