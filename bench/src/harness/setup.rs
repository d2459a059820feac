//! Locates the binaries under test, and defines the flags shared by the scenarios.

use std::cell::OnceCell;
use std::ffi::OsString;
use std::path::{self, Path, PathBuf};
use std::process::Command;
use xtask::{Result, shell};

/// The binaries under test, which are built or installed on first use.
#[derive(clap::Args)]
pub(crate) struct Setup {
    /// Benchmark this Trimaran binary instead of building one with the `dist` profile
    #[arg(long, global = true, value_name = "PROGRAM")]
    trimaran: Option<PathBuf>,
    /// Benchmark this etcd binary instead of building the version in interop/etcd/go.mod
    #[arg(long, global = true, value_name = "PROGRAM")]
    etcd: Option<PathBuf>,
    /// Benchmark the ZooKeeper jars in this directory instead of downloading them from Maven
    #[arg(long, global = true, value_name = "FOLDER")]
    zookeeper: Option<PathBuf>,
    /// Benchmark this Consul binary instead of installing one from conda-forge
    #[arg(long, global = true, value_name = "PROGRAM")]
    consul: Option<PathBuf>,
    #[arg(skip)]
    built: OnceCell<()>,
    #[arg(skip)]
    built_etcd: OnceCell<()>,
}

impl Setup {
    pub(crate) fn trimaran(&self) -> Result<PathBuf> {
        if let Some(program) = &self.trimaran {
            return Ok(path::absolute(program)?);
        }
        if self.built.set(()).is_ok() {
            shell::run(&[], xtask::BUILD_DIST)?;
        }
        Ok(shell::target()?.join("dist/trimaran"))
    }

    /// Returns the etcd binary, building it with Go if necessary. The build is shared with
    /// `cargo xtask interop etcd`.
    pub(crate) fn etcd(&self) -> Result<PathBuf> {
        if let Some(program) = &self.etcd {
            return Ok(path::absolute(program)?);
        }
        let program = shell::target()?.join("interop/etcd/etcd");
        if self.built_etcd.set(()).is_ok() {
            eprintln!("building {}", program.display());
            let mut go = shell::command("go build -C interop/etcd -o");
            shell::execute(go.arg(&program).arg("go.etcd.io/etcd/server/v3"))?;
        }
        Ok(program)
    }

    /// Returns the directory of ZooKeeper jars, which is shared with
    /// `cargo xtask interop zookeeper`.
    pub(crate) fn zookeeper(&self) -> Result<PathBuf> {
        if let Some(jars) = &self.zookeeper {
            return Ok(path::absolute(jars)?);
        }
        let script = "import harness, zookeeper_checks.tools; print(zookeeper_checks.tools.jars(harness.INSTALLED / 'zookeeper', 'zookeeper'))";
        let mut python = shell::command("python3 -B -c");
        python.arg(script).current_dir(shell::root().join("interop/programs"));
        Ok(shell::capture(&mut python)?.lines().last().ok_or("failed to install ZooKeeper")?.into())
    }

    pub(crate) fn consul(&self) -> Result<PathBuf> {
        if let Some(program) = &self.consul {
            return Ok(path::absolute(program)?);
        }
        let prefix = work_dir()?.join("conda");
        if !prefix.join("bin/consul").exists() {
            let install = "micromamba create --yes --channel conda-forge consul=1.7.3 --prefix";
            shell::capture(shell::command(install).arg(&prefix))?;
        }
        Ok(prefix.join("bin/consul"))
    }

    /// Builds Trimaran and installs Consul, unless the user supplied them. Returns the flags that
    /// point to the newly provided binaries.
    pub(crate) fn missing_for_consul(&self) -> Result<Vec<OsString>> {
        let mut flags = Vec::new();
        if self.trimaran.is_none() {
            flags.extend(["--trimaran".into(), self.trimaran()?.into()]);
        }
        if self.consul.is_none() {
            flags.extend(["--consul".into(), self.consul()?.into()]);
        }
        Ok(flags)
    }
}

/// Returns the version of a binary, taken from the last word of the first line of its `--version`
/// output.
pub(crate) fn version(program: &Path) -> Result<String> {
    let output = shell::capture(Command::new(program).arg("--version"))?;
    let word = output.lines().next().and_then(|line| line.rsplit(' ').next());
    Ok(word.ok_or("`--version` produced no output")?.trim_start_matches('v').into())
}

/// One of the two systems being compared.
#[derive(clap::ValueEnum, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Subject {
    Trimaran,
    Peer,
}

impl Subject {
    /// Returns the system specified by `only`, or both systems if it is `None`.
    pub(crate) fn selected(only: Option<Self>) -> Vec<Self> {
        only.map_or(vec![Self::Trimaran, Self::Peer], |only| vec![only])
    }

    /// Selects this system's element from a `[trimaran, peer]` pair.
    pub(crate) fn pick<T>(self, [ours, theirs]: [T; 2]) -> T {
        if self == Self::Trimaran { ours } else { theirs }
    }
}

/// Returns the working directory for cluster data and results, creating it if needed.
pub(crate) fn work_dir() -> Result<PathBuf> {
    let dir = shell::target()?.join("bench");
    std::fs::create_dir_all(&dir)?;
    Ok(dir)
}

/// The `bench load` flags that can be overridden in a scenario.
#[derive(clap::Args)]
#[command(next_help_heading = "Load (see `bench load --help`)")]
pub(crate) struct LoadFlags {
    /// Duration of each run, in seconds
    #[arg(long)]
    pub(crate) seconds: Option<u64>,
    /// Maximum number of operations in flight
    #[arg(long)]
    clients: Option<u64>,
    /// Number of connections
    #[arg(long)]
    conns: Option<u64>,
    /// Size of each value
    #[arg(long, value_name = "BYTES")]
    val_size: Option<u64>,
    /// Number of keys
    #[arg(long)]
    keys: Option<u64>,
    /// Number of watches that the clients also hold, on keys that are never written
    #[arg(long)]
    idle_watches: Option<u64>,
}

impl LoadFlags {
    /// Returns the scenario's default flags, followed by the user's overrides.
    pub(crate) fn over(&self, defaults: &str) -> String {
        let flags = [
            ("seconds", self.seconds),
            ("clients", self.clients),
            ("conns", self.conns),
            ("val-size", self.val_size),
            ("keys", self.keys),
            ("idle-watches", self.idle_watches),
        ];
        let given = flags.iter().filter_map(|&(name, value)| Some(format!(" --{name} {}", value?)));
        given.fold(defaults.to_string(), |all, flag| all + &flag)
    }
}
