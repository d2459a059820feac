//! Looks up server settings by flag name, across the command line, the environment and the
//! configuration files.

pub(crate) mod variables;

use super::args::ServerArgs;
use super::etcd::{EXPERIMENTAL, Flag, boolean};
use super::urls;
use super::zoo_cfg::jvm::Launch;
use super::zoo_cfg::{self, GivenFlags, TLS_FLAGS, ZooCfg};
use super::{file, shorthands, table};
use crate::duration;
use crate::env::{Environment, blank_variable, resolve_option, variable};
use crate::program::Program;
use crate::value;
use clap::CommandFactory;
use config::Listen;
use std::collections::BTreeMap;
use std::fmt::Display;
use std::ops::RangeInclusive;
use std::str::FromStr;
use std::time::Duration;
use treatment::Notices;

/// The etcd flags that restrict who may connect.
const RESTRICTIONS: [&str; 9] = [
    "trusted-ca-file",
    "client-cert-auth",
    "client-crl-file",
    "peer-trusted-ca-file",
    "peer-client-cert-auth",
    "peer-crl-file",
    "peer-cert-allowed-cn",
    "peer-cert-allowed-hostname",
    "host-whitelist",
];

/// Listen URLs and their socket addresses.
pub(crate) struct Listening {
    pub(crate) urls: Vec<String>,
    pub(crate) places: Vec<Listen>,
}

impl Listening {
    /// Parses the listen URLs that were given for the flag `name`.
    pub(crate) fn of(name: &str, urls: Vec<String>) -> Result<Self, String> {
        let mut listen = Self { urls: Vec::new(), places: Vec::new() };
        for url in urls {
            let place = urls::listen(name, &url)?;
            // `localhost` and 127.0.0.1 are the same address, which can be bound only once.
            if !listen.places.contains(&place) {
                listen.urls.push(url);
                listen.places.push(place);
            }
        }
        Ok(listen)
    }

    /// Returns the URLs to advertise when the flag `name` is not set. These are the listen URLs,
    /// and it is an error if any of them is a wildcard. Other machines cannot use loopback URLs, so
    /// those are advertised only if there is no alternative.
    pub(crate) fn advertised(&self, name: &str) -> Result<Vec<String>, String> {
        if self
            .places
            .iter()
            .any(|place| place.address.tcp().is_some_and(|it| it.ip().is_unspecified()))
        {
            return Err(format!(
                "--{name} is required, because this member listens on all interfaces and cannot \
                 determine which address to advertise"
            ));
        }
        let all = self.urls.iter().zip(&self.places);
        let outside = all.filter(|(_, place)| !place.address.is_local());
        let outside: Vec<String> = outside.map(|(url, _)| url.clone()).collect();
        Ok(if outside.is_empty() { self.urls.clone() } else { outside })
    }
}

/// The raw server settings from all sources.
///
/// Flags take precedence, followed by `TRIMARAN_*` variables and then `ETCD_*` variables. If
/// `--config-file` is set, the file replaces the `ETCD_*` variables and becomes the only source for
/// settings that also exist in etcd. A `zoo.cfg` and Consul configuration files have the lowest
/// precedence.
pub struct Settings<'a> {
    /// The name under which the binary was invoked, which affects some defaults.
    pub program: Program,
    /// True if the command only creates a data directory and does not start a server.
    pub(crate) is_offline: bool,
    environment: &'a dyn Environment,
    pub(crate) args: &'a ServerArgs,
    file: Option<file::ConfigFile>,
    /// The values implied by `--address` and `--certs-dir`, keyed by flag name.
    implied: BTreeMap<&'static str, String>,
    pub(crate) zoo_cfg: ZooCfg,
    /// The values from the Consul configuration files, keyed by flag name.
    pub(crate) of_consul: BTreeMap<&'static str, String>,
}

impl<'a> Settings<'a> {
    /// Collects the settings, reading any configuration files that they refer to.
    pub fn new(args: &'a ServerArgs, environment: &'a dyn Environment) -> Result<Self, String> {
        Self::for_program(Program::current(), args, environment)
    }

    /// Like [`Self::new`], but for a command line that may invoke the binary under a different name
    /// than the current process.
    pub fn for_program(
        program: Program,
        args: &'a ServerArgs,
        environment: &'a dyn Environment,
    ) -> Result<Self, String> {
        Self::read(program, args, environment, false)
    }

    /// Loads only the settings needed to set up logging for a node that uses a `zoo.cfg`, even if
    /// that file is invalid. Returns `None` if the node does not use a `zoo.cfg`.
    pub fn for_zookeeper_log(
        program: Program,
        args: &'a ServerArgs,
        environment: &'a dyn Environment,
    ) -> Option<Self> {
        let plain = Self::without_files(program, args, environment);
        let path = plain.of("zookeeper-config")?;
        let launch = Launch { args: &args.jvm, environment };
        Some(Self { zoo_cfg: zoo_cfg::read_logging(path.as_ref(), &launch), ..plain })
    }

    fn without_files(
        program: Program,
        args: &'a ServerArgs,
        environment: &'a dyn Environment,
    ) -> Self {
        Self {
            program,
            is_offline: false,
            environment,
            args,
            file: None,
            implied: BTreeMap::new(),
            zoo_cfg: ZooCfg::default(),
            of_consul: BTreeMap::new(),
        }
    }

    pub(crate) fn read(
        program: Program,
        args: &'a ServerArgs,
        environment: &'a dyn Environment,
        is_offline: bool,
    ) -> Result<Self, String> {
        let plain = Self::without_files(program, args, environment);
        let file = plain.of("config-file").map(|path| file::read(&path)).transpose()?;
        let mut settings = Self { file, is_offline, ..plain };
        for name in shorthands::FLAGS {
            settings.reject_empty(name)?;
        }
        settings.implied = shorthands::expand(&|name| settings.of(name), is_offline)?;
        if let Some(path) = settings.of("zookeeper-config") {
            let mut given = GivenFlags {
                tls: TLS_FLAGS.into_iter().filter(|it| settings.of(it).is_some()).collect(),
                peer_url: settings.of("initial-advertise-peer-urls"),
                is_offline,
                has_log_outputs: settings.of("log-outputs").is_some(),
            };
            if settings.is_set("peer-auto-tls")? {
                given.tls.extend(["peer-cert-file", "peer-trusted-ca-file"]);
            }
            let launch = Launch { args: &args.jvm, environment };
            settings.zoo_cfg = zoo_cfg::read(path.as_ref(), &given, &launch)?;
        } else if !args.jvm.properties.is_empty() || !args.jvm.jvm_option.is_empty() {
            return Err("-D and other Java options require --zookeeper-config".into());
        }
        Ok(settings)
    }

    /// Returns the value of a setting, or `None` if it is not set. An empty value is treated as
    /// unset.
    pub fn of(&self, name: &str) -> Option<String> {
        let old_name = format!("{EXPERIMENTAL}{name}");
        assert!(table::is_declared(name), "unknown flag --{name}");
        self.find(name)
            .or_else(|| self.find(&old_name))
            .filter(|it| !it.is_empty())
            .or_else(|| self.implied.get(name).cloned())
            .or_else(|| self.zoo_cfg.values.get(name).cloned())
            .or_else(|| self.of_consul.get(name).cloned())
    }

    /// Returns an error if a setting is present but empty, and no other source provides a value.
    pub(crate) fn reject_empty(&self, name: &str) -> Result<(), String> {
        let value = self.find(name);
        // The Consul configuration yields `allow` even when it does not specify a policy.
        let selects_allow = value.as_ref().is_none_or(String::is_empty)
            && self.of_consul.get(name).is_some_and(|it| it == "allow");
        let given = value.map(|_| format!("--{name}"));
        let is_read = |variable: &String| {
            self.file.is_none() && !shorthands::FLAGS.contains(&name)
                || Flag::named(name).is_none() && variable.starts_with("TRIMARAN_")
        };
        match given.or_else(|| blank_variable(name, self.environment).filter(is_read)) {
            Some(origin) if selects_allow || self.list(name).is_empty() => Err(format!(
                "{origin} cannot be empty, because the server would fall back to a default that \
                 may be insecure\n  \
                 try: give it a value, or remove it"
            )),
            _ => Ok(()),
        }
    }

    /// Returns the raw value from a flag, an environment variable or `--config-file`.
    pub(crate) fn find(&self, name: &str) -> Option<String> {
        let flag = self.args.given.0.get(name).map(String::as_str);
        match &self.file {
            // Wrapper scripts for etcd use variables such as ETCD_CERTS_DIR for their own purposes.
            None if shorthands::FLAGS.contains(&name) => {
                resolve_option(flag, name, "TRIMARAN_", self.environment)
            }
            None => resolve_option(flag, name, "ETCD_", self.environment),
            Some(file) if Flag::named(name).is_some() => file.values.get(name).cloned(),
            Some(file) => resolve_option(flag, name, "TRIMARAN_", self.environment)
                .or_else(|| file.values.get(name).cloned()),
        }
    }

    /// Returns the flag or environment variable that provides a setting, such as `--wal-dir` or
    /// `ETCD_WAL_DIR`. The configuration file is not considered.
    fn origin(&self, name: &str) -> Option<String> {
        let mut variables = ["TRIMARAN_", "ETCD_"].into_iter().map(|prefix| variable(prefix, name));
        let flag = self.args.given.0.contains_key(name).then(|| format!("--{name}"));
        flag.or_else(|| variables.find(|it| self.environment.get(it).is_some()))
    }

    /// Returns notices for all flags, environment variables and configuration keys that are ignored
    /// or unsupported.
    pub fn notices(&self) -> Notices {
        for name in self.zoo_cfg.values.keys().chain(self.of_consul.keys()) {
            assert!(
                table::is_declared(name),
                "a configuration key was translated to the unknown flag --{name}"
            );
        }
        let mut notices = self.zoo_cfg.notices.clone();
        if let Some(file) = &self.file {
            notices.extend(file.notices.clone());
        }
        let has_data = self.of("data-dir").is_some_and(|it| data_dir::has_node(it.as_ref()));
        let command = ServerArgs::command();
        let names: Vec<&str> = command.get_arguments().filter_map(clap::Arg::get_long).collect();
        for (name, flag) in names.iter().filter_map(|name| Some((*name, Flag::named(name)?))) {
            let mut origin = self.origin(name);
            if let Some(origin) =
                origin.take_if(|_| self.file.is_some()).filter(|_| name != "config-file")
            {
                let why =
                    "etcd flags and environment variables are ignored when --config-file is set";
                let hint = "move the setting into the configuration file, or remove it";
                if self.loses_protection(name) {
                    notices.reject(origin, why, hint);
                } else {
                    notices.warn(origin, why, hint);
                }
            }
            let origin = origin.unwrap_or_else(|| format!("{name} in --config-file"));
            if let Some(value) = self.find(name).filter(|it| !it.is_empty()) {
                flag.note(&origin, &value, has_data, &mut notices);
            }
        }
        for name in names.iter().filter(|it| table::is_about_a_secret(it)) {
            let theirs = variable("ETCD_", name);
            if self.environment.get(&theirs).is_some() && self.find(name).is_none() {
                let why = "ETCD_ variables are ignored when --config-file is set";
                notices.reject(
                    theirs,
                    why,
                    &format!("rename it to {}", variable("TRIMARAN_", name)),
                );
            }
        }
        notices.extend(variables::check(self.environment, self.program));
        notices
    }

    /// Returns true if a flag or environment variable restricts who may connect, but is overridden
    /// by a configuration file that does not include the same restriction.
    fn loses_protection(&self, name: &str) -> bool {
        let is_on = |value: String| !value.is_empty() && boolean(&value) != Some(false);
        let flag = self.args.given.0.get(name).map(String::as_str);
        RESTRICTIONS.contains(&name)
            && resolve_option(flag, name, "ETCD_", self.environment).is_some_and(is_on)
            && !self.find(name).is_some_and(is_on)
    }

    /// Returns the items of a comma-separated setting.
    pub fn list(&self, name: &str) -> Vec<String> {
        let all = self.text(name, "");
        all.split(',').map(str::trim).filter(|one| !one.is_empty()).map(str::to_owned).collect()
    }

    /// Returns the value of a setting, or `default` if it is not set.
    pub fn text(&self, name: &str, default: &str) -> String {
        self.of(name).unwrap_or_else(|| default.to_owned())
    }

    /// Parses a setting with `convert`, or returns `None` if it is not set. If the value is
    /// invalid, the error message includes `expected`.
    pub(crate) fn parse<T>(
        &self,
        name: &str,
        expected: &str,
        convert: impl FnOnce(&str) -> Option<T>,
    ) -> Result<Option<T>, String> {
        let Some(text) = self.of(name) else { return Ok(None) };
        convert(&text)
            .map(Some)
            .ok_or_else(|| format!("invalid value {text:?} for --{name}; expected {expected}"))
    }

    /// Parses a boolean flag. Returns `None` if it is not set.
    pub(crate) fn switch(&self, name: &str) -> Result<Option<bool>, String> {
        self.parse(name, "true or false", boolean)
    }

    pub(crate) fn number<T: FromStr + Display + PartialOrd>(
        &self,
        name: &str,
        range: RangeInclusive<T>,
    ) -> Result<Option<T>, String> {
        let expected = format!("a number from {} to {}", range.start(), range.end());
        self.parse(name, &expected, |text| text.parse().ok().filter(|it| range.contains(it)))
    }

    /// Parses a request limit. A value above `most` is capped instead of rejected, because many
    /// deployments configure a far higher limit than their clients need.
    pub(crate) fn limit(&self, name: &str, most: usize, default: usize) -> Result<usize, String> {
        Ok(self.size(name, 1..=usize::MAX >> 1)?.unwrap_or(default).min(most))
    }

    /// Parses a size with an optional unit, and checks that it is within `range`.
    pub(crate) fn size(
        &self,
        name: &str,
        range: RangeInclusive<usize>,
    ) -> Result<Option<usize>, String> {
        let expected = format!("a number from {} to {}", range.start(), range.end());
        self.parse(name, &expected, |text| value::size(text).ok().filter(|it| range.contains(it)))
    }

    pub(crate) fn bytes(&self, name: &str, least: u64) -> Result<Option<u64>, String> {
        let expected = format!("a size of at least {least} bytes, for example 64MiB");
        self.parse(name, &expected, |text| value::size(text).ok().filter(|it| *it >= least))
    }

    /// Parses a duration. The unit may be omitted for 0.
    pub(crate) fn duration(&self, name: &str) -> Result<Option<Duration>, String> {
        match self.of(name).as_deref() {
            None => Ok(None),
            Some("0") => Ok(Some(Duration::ZERO)),
            Some(text) => duration::parse(text).map(Some).map_err(|why| format!("--{name}: {why}")),
        }
    }

    /// Returns true if a boolean flag is enabled. The default is false.
    pub(crate) fn is_set(&self, name: &str) -> Result<bool, String> {
        Ok(self.switch(name)?.unwrap_or(false))
    }

    /// Parses a listen flag that has no default. Returns an empty list if it is not set.
    pub(crate) fn optional_listen(&self, name: &str) -> Result<Vec<Listen>, String> {
        let urls = self.of(name).map_or(Ok(Vec::new()), |text| urls::parse(name, &text))?;
        Ok(Listening::of(name, urls)?.places)
    }

    pub(crate) fn listen(&self, name: &str, port: u16) -> Result<Listening, String> {
        let text = self.text(name, &format!("http://localhost:{port}"));
        Listening::of(name, urls::parse(name, &text)?)
    }

    /// Returns the URLs to advertise. By default, they are derived from the listen URLs.
    pub(crate) fn advertise(&self, name: &str, listen: &Listening) -> Result<Vec<String>, String> {
        self.of(name).map_or_else(|| listen.advertised(name), |text| urls::parse(name, &text))
    }

    /// Parses a duration. As in etcd, a number without a unit is a number of milliseconds.
    pub(crate) fn milliseconds(&self, name: &str, default: Duration) -> Result<Duration, String> {
        let expected = format!("milliseconds, for example --{name} 100");
        let bare = |text: &str| text.parse().map(Duration::from_millis).ok();
        let time = self.parse(name, &expected, |it| bare(it).or(duration::parse(it).ok()))?;
        Ok(time.unwrap_or(default))
    }
}
