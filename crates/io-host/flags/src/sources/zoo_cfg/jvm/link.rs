//! Translates the command lines of `zkServer.sh`, `zookeeper-server-start.sh` and Java into that of `server`.

use super::Launch;
use super::script::{Shell, UNKNOWN};
use crate::env::Environment;
use crate::program::Program;
use crate::sources::args::JvmArgs;
use crate::sources::zoo_cfg::properties::{self, Keys};
use crate::sources::zoo_cfg::{address, servers};
use std::ffi::OsString;
use std::path::{Path, PathBuf};

pub(super) const MAIN_CLASS: &str = "org.apache.zookeeper.server.quorum.QuorumPeerMain";
pub(super) const STANDALONE_CLASS: &str = "org.apache.zookeeper.server.ZooKeeperServerMain";

/// Java's options whose value is the next word.
const WITH_VALUE: [&str; 6] =
    ["-cp", "-classpath", "--class-path", "--add-opens", "--add-exports", "--add-modules"];

pub(super) fn is_main_class(word: &str) -> bool {
    word == MAIN_CLASS || word == STANDALONE_CLASS
}

/// Whether `words` are those with which Java starts ZooKeeper.
pub fn is_java_line(words: &[OsString]) -> bool {
    let is_java_word = |word: &str| {
        let starts = ["-D", "-X", "-server", "-ea", "-javaagent", "-agent", "-verbose"];
        is_main_class(word) || starts.iter().chain(&WITH_VALUE).any(|it| word.starts_with(it))
    };
    words.iter().any(|it| is_main_class(&it.to_string_lossy()))
        && words.first().is_some_and(|it| is_java_word(&it.to_string_lossy()))
}

/// Turns Java's options and ZooKeeper's main class into flags, so that `server $JVMFLAGS` works.
pub fn with_jvm_options(words: &[OsString]) -> Vec<OsString> {
    let mut is_before_class = is_java_line(words);
    let mut result = Vec::new();
    let mut words = words.iter();
    while let Some(word) = words.next() {
        let text = word.to_string_lossy();
        let starts = ["-X", "-server", "-javaagent:", "-agent", "-verbose:", "--add-"];
        if WITH_VALUE.contains(&&*text) {
            words.next();
        } else if is_main_class(&text) {
            is_before_class = false;
            result.extend([format!("--jvm-option={text}").into(), "--zookeeper-config".into()]);
        } else if is_before_class && !text.starts_with("--")
            || starts.iter().any(|it| text.starts_with(it))
        {
            result.push(format!("--jvm-option={text}").into());
        } else {
            result.push(word.clone());
        }
    }
    result
}

/// What a start script is asked to do.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ZooKeeperVerb {
    /// Runs the node in this process.
    Foreground,
    /// Runs it in the background.
    Start,
    /// Stops the node that `Start` has started.
    Stop,
    /// Stops and starts.
    Restart,
    /// Prints the node's mode.
    Status,
    /// Prints the version.
    Version,
}

/// A call of a link that is named like one of ZooKeeper's start scripts.
pub struct ZooKeeperLink<'a> {
    /// Which script it stands in for.
    pub program: Program,
    /// What it is asked to do.
    pub verb: ZooKeeperVerb,
    /// The configuration file.
    pub file: PathBuf,
    bin_dir: PathBuf,
    conf_dir: Option<PathBuf>,
    /// The words after the file, which are flags of `server`.
    flags: &'a [OsString],
    environment: &'a dyn Environment,
}

impl<'a> ZooKeeperLink<'a> {
    /// `link` is the name by which the program was called.
    pub fn parse(
        link: &Path,
        words: &'a [OsString],
        environment: &'a dyn Environment,
    ) -> Result<Self, String> {
        let mut call = Self {
            program: Program::named(link.as_os_str()),
            verb: ZooKeeperVerb::Foreground,
            file: PathBuf::new(),
            bin_dir: directory_of(link, environment),
            conf_dir: None,
            flags: words,
            environment,
        };
        if call.program == Program::ZkServer {
            call.parse_zk_server()?;
        } else {
            if call.take(|it| it == "-daemon").is_some() {
                call.verb = ZooKeeperVerb::Start;
            }
            let usage = format!("usage: {} [-daemon] FILE [FLAG…]", link.display());
            call.file = call.take(|it| !it.starts_with('-')).ok_or(usage)?.into();
        }
        Ok(call)
    }

    /// Takes the next word if it is wanted.
    fn take(&mut self, is_wanted: impl Fn(&str) -> bool) -> Option<&'a OsString> {
        let word = self.flags.first().filter(|it| is_wanted(&it.to_string_lossy()))?;
        self.flags = self.flags.get(1..)?;
        Some(word)
    }

    fn parse_zk_server(&mut self) -> Result<(), String> {
        let given = match self.take(|it| it == "--config") {
            Some(_) => self.take(|_| true).map(PathBuf::from),
            None => self.environment.get("ZOOCFGDIR").map(PathBuf::from),
        };
        self.verb = match self.take(|_| true).and_then(|it| it.to_str()) {
            Some("start-foreground") => ZooKeeperVerb::Foreground,
            Some("start") => ZooKeeperVerb::Start,
            Some("stop") => ZooKeeperVerb::Stop,
            Some("restart") => ZooKeeperVerb::Restart,
            Some("status") => ZooKeeperVerb::Status,
            Some("version") => ZooKeeperVerb::Version,
            _ => {
                return Err("this `zkServer.sh` is Trimaran\n  usage: zkServer.sh [--config DIR] \
                    start|start-foreground|stop|restart|status|version [FILE] [FLAG…]"
                    .into());
            }
        };
        // Debian's `/etc/zookeeper` has the files one level deeper.
        let usual = ["../conf", "../etc/zookeeper/conf", "../etc/zookeeper"];
        let found = usual.iter().map(|it| self.bin_dir.join(it)).find(|it| it.is_dir());
        let dir = given.clone().or(found).unwrap_or_else(|| "/etc/zookeeper/conf".into());
        let mut shell = Shell::new(self.environment);
        shell.inherit("ZOOCFGDIR", &dir.to_string_lossy());
        shell.inherit("ZOOBINDIR", &self.bin_dir.to_string_lossy());
        // Debian's `zkEnv.sh` is a link to its `environment`, which names the file.
        let script = self.bin_dir.join("zkEnv.sh");
        if given.is_none() && script.read_link().is_ok_and(|it| it.ends_with("environment")) {
            shell.source(&script)?;
        }
        shell.source(&dir.join("zookeeper-env.sh"))?;
        let final_dir = path_in(&shell, "ZOOCFGDIR")?.unwrap_or_default();
        self.file = match self.take(|it| !it.starts_with('-')) {
            Some(path) if path.as_encoded_bytes().contains(&b'/') => path.into(),
            Some(name) => final_dir.join(name),
            None => final_dir.join(path_in(&shell, "ZOOCFG")?.unwrap_or_else(|| "zoo.cfg".into())),
        };
        self.conf_dir = Some(dir);
        Ok(())
    }

    /// The words of `server` that start the node.
    pub fn server_words(&self) -> Vec<OsString> {
        let mut words = vec!["--zookeeper-config".into(), self.file.clone().into()];
        if let Some(dir) = &self.conf_dir {
            words.extend(["--zookeeper-conf-dir".into(), dir.into()]);
            words.extend(["--zookeeper-bin-dir".into(), self.bin_dir.clone().into()]);
        }
        words.extend_from_slice(self.flags);
        words
    }

    /// The words of this link that start the node in the foreground.
    pub fn foreground_words(&self) -> Vec<OsString> {
        let mut words = Vec::new();
        if let Some(dir) = &self.conf_dir {
            words.extend(["--config".into(), dir.into(), "start-foreground".into()]);
        }
        words.push(self.file.clone().into());
        words.extend_from_slice(self.flags);
        words
    }

    fn variable(&self, name: &str) -> Result<Option<PathBuf>, String> {
        let args = JvmArgs {
            zookeeper_conf_dir: self.conf_dir.clone(),
            zookeeper_bin_dir: Some(self.bin_dir.clone()),
            ..JvmArgs::default()
        };
        let launch = Launch { program: self.program, args: &args, environment: self.environment };
        path_in(&launch.shell(&self.file)?, name)
    }

    /// Where a node in the background has its process id.
    pub fn pid_file(&self) -> Result<PathBuf, String> {
        match self.variable("ZOOPIDFILE")? {
            Some(path) => Ok(path),
            None => Ok(data_dir(&properties::read(&self.file)?)?.join("zookeeper_server.pid")),
        }
    }

    /// Where the output of a node in the background goes.
    pub fn output_file(&self) -> Result<PathBuf, String> {
        let usual = self.bin_dir.join("../logs");
        if self.program != Program::ZkServer {
            return Ok(self.variable("LOG_DIR")?.unwrap_or(usual).join("zookeeper.out"));
        }
        let dir = self.variable("ZOO_LOG_DIR")?.unwrap_or(usual);
        // Bitnami's scripts name the file in this way, and fail without it.
        if let Some(name) = self.environment.get("ZOO_LOG_FILE").filter(|it| it.ends_with(".out")) {
            return Ok(dir.join(name));
        }
        let user = self.environment.get("USER").unwrap_or_default();
        let host = std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
        Ok(dir.join(format!("zookeeper-{user}-server-{}.out", host.trim())))
    }

    /// Where a probe reaches the node: an `http` URL for the plain port, or else an `https` URL. A probe may run as a user
    /// that can read nothing but the configuration.
    pub fn probe_url(&self) -> Result<String, String> {
        let mut keys = properties::read(&self.file)?;
        properties::drop_empty(&mut keys)?;
        let myid = std::fs::read_to_string(data_dir(&keys)?.join("myid")).unwrap_or_default();
        let servers = servers(&mut keys, "http")?;
        let own =
            servers.iter().find(|it| servers.len() == 1 || myid.trim().parse() == Ok(it.number));
        let of_key = |key: &str| {
            let host = keys.get(&format!("{key}Address")).map_or("0.0.0.0", String::as_str);
            Some(address(host, keys.get(key)?))
        };
        let url =
            match own.and_then(config::client_address).map(Into::into).or(of_key("clientPort")) {
                Some(plain) => format!("http://{plain}"),
                None => format!(
                    "https://{}",
                    of_key("secureClientPort").ok_or("clientPort is missing")?
                ),
            };
        Ok(url.replace("//0.0.0.0:", "//localhost:"))
    }
}

fn data_dir(keys: &Keys) -> Result<&Path, String> {
    Ok(Path::new(keys.get("dataDir").ok_or("dataDir is missing")?))
}

fn path_in(shell: &Shell, name: &str) -> Result<Option<PathBuf>, String> {
    match shell.get(name) {
        Some(value) if value.contains(UNKNOWN) => Err(format!(
            "{name} depends on a condition or a command, and scripts are read, not run\n  try: write its value out"
        )),
        value => Ok(value.map(PathBuf::from)),
    }
}

/// The directory that holds the link itself, and not its target.
fn directory_of(link: &Path, environment: &dyn Environment) -> PathBuf {
    if let Some(dir) = link.parent().filter(|it| !it.as_os_str().is_empty()) {
        return dir.into();
    }
    let path = environment.get("PATH").unwrap_or_default();
    std::env::split_paths(&path).find(|dir| dir.join(link).exists()).unwrap_or_else(|| ".".into())
}
