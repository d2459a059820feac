//! Looks up a server setting by flag name, in the flags, the environment and the configuration file.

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
use treatment::{Notices, Treatment};

/// The flags of etcd that restrict who may connect.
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
    /// From the URLs of the flag `name`.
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

    /// The URLs to advertise without the flag `name`: the listen URLs, unless one is a wildcard. Loopback URLs are
    /// useless to other machines, so they are used only if there are no others.
    pub(crate) fn advertised(&self, name: &str) -> Result<Vec<String>, String> {
        if self
            .places
            .iter()
            .any(|place| place.address.tcp().is_some_and(|it| it.ip().is_unspecified()))
        {
            return Err(format!(
                "--{name} is needed, because this node listens on all interfaces and cannot tell which address to \
                 advertise"
            ));
        }
        let all = self.urls.iter().zip(&self.places);
        let outside = all.filter(|(_, place)| !place.address.is_local());
        let outside: Vec<String> = outside.map(|(url, _)| url.clone()).collect();
        Ok(if outside.is_empty() { self.urls.clone() } else { outside })
    }
}

/// Looks up settings: in the flags, then in `TRIMARAN_…`, then in `ETCD_…`. A configuration file takes the place of
/// `ETCD_…`, and is the only source of the settings that etcd has too. A `zoo.cfg` and Consul's files come last.
pub struct Settings<'a> {
    /// The name of the program selects some defaults.
    pub program: Program,
    /// Whether the command only creates a data directory.
    pub(crate) is_offline: bool,
    environment: &'a dyn Environment,
    pub(crate) args: &'a ServerArgs,
    file: Option<file::ConfigFile>,
    /// What `--address` and `--certs-dir` stand for, by the names of the flags.
    implied: BTreeMap<&'static str, String>,
    pub(crate) zoo_cfg: ZooCfg,
    /// What Consul's files say, by the names of the flags.
    pub(crate) of_consul: BTreeMap<&'static str, String>,
}

impl<'a> Settings<'a> {
    /// Reads the configuration files that are named.
    pub fn new(args: &'a ServerArgs, environment: &'a dyn Environment) -> Result<Self, String> {
        Self::for_program(Program::current(), args, environment)
    }

    /// The same for a start line, whose program may have another name than this process.
    pub fn for_program(
        program: Program,
        args: &'a ServerArgs,
        environment: &'a dyn Environment,
    ) -> Result<Self, String> {
        Self::read(program, args, environment, false)
    }

    /// Enough to find the log of a node with a `zoo.cfg`, even an invalid one. `None` for any other node.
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
            settings.refuse_empty(name)?;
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
            return Err("-D and Java's other options need --zookeeper-config".into());
        }
        Ok(settings)
    }

    /// An empty value selects the default.
    pub fn of(&self, name: &str) -> Option<String> {
        let old_name = format!("{EXPERIMENTAL}{name}");
        assert!(table::is_declared(name), "--{name} is no flag");
        self.find(name)
            .or_else(|| self.find(&old_name))
            .filter(|it| !it.is_empty())
            .or_else(|| self.implied.get(name).cloned())
            .or_else(|| self.zoo_cfg.values.get(name).cloned())
            .or_else(|| self.of_consul.get(name).cloned())
    }

    /// Fails if a setting is given, but no source has a value for it.
    pub(crate) fn refuse_empty(&self, name: &str) -> Result<(), String> {
        let value = self.find(name);
        // Consul's files yield `allow` also where they name no policy.
        let selects_allow = value.as_ref().is_none_or(String::is_empty)
            && self.of_consul.get(name).is_some_and(|it| it == "allow");
        let given = value.map(|_| format!("--{name}"));
        let is_read = |variable: &String| {
            self.file.is_none() && !shorthands::FLAGS.contains(&name)
                || Flag::named(name).is_none() && variable.starts_with("TRIMARAN_")
        };
        match given.or_else(|| blank_variable(name, self.environment).filter(is_read)) {
            Some(origin) if selects_allow || self.list(name).is_empty() => Err(format!(
                "{origin} cannot be empty: the node would fall back to a default that may be unsafe\n  \
                 try: give it a value, or remove it"
            )),
            _ => Ok(()),
        }
    }

    /// The value from a flag, a variable or `--config-file`.
    pub(crate) fn find(&self, name: &str) -> Option<String> {
        let flag = self.args.given.0.get(name).map(String::as_str);
        match &self.file {
            // Scripts around etcd use variables such as ETCD_CERTS_DIR for their own purposes.
            None if shorthands::FLAGS.contains(&name) => {
                resolve_option(flag, name, "TRIMARAN_", self.environment)
            }
            None => resolve_option(flag, name, "ETCD_", self.environment),
            Some(file) if Flag::named(name).is_some() => file.values.get(name).cloned(),
            Some(file) => resolve_option(flag, name, "TRIMARAN_", self.environment)
                .or_else(|| file.values.get(name).cloned()),
        }
    }

    /// How a setting was given outside the file: `--wal-dir` or `ETCD_WAL_DIR`.
    fn origin(&self, name: &str) -> Option<String> {
        let mut variables = ["TRIMARAN_", "ETCD_"].into_iter().map(|prefix| variable(prefix, name));
        let flag = self.args.given.0.contains_key(name).then(|| format!("--{name}"));
        flag.or_else(|| variables.find(|it| self.environment.get(it).is_some()))
    }

    /// Sorts out the flags, the variables and the keys of both files that are not obeyed.
    pub fn notices(&self) -> Notices {
        for name in self.zoo_cfg.values.keys().chain(self.of_consul.keys()) {
            assert!(table::is_declared(name), "a key was translated to --{name}, which is no flag");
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
                let why = "--config-file replaces etcd's flags and variables";
                let remedy = "move it into the file, or remove it";
                if self.loses_protection(name) {
                    notices.refuse(origin, why, remedy);
                } else {
                    notices.warn(origin, why, remedy);
                }
            }
            let origin = origin.unwrap_or_else(|| format!("{name} in --config-file"));
            if let Some(value) = self.find(name).filter(|it| !it.is_empty()) {
                flag.note(&origin, &value, has_data, &mut notices);
            }
        }
        self.note_unknown_variables(&names, &mut notices);
        notices
    }

    /// Whether a flag or variable restricts who may connect, and the file that replaces it leaves that restriction out.
    fn loses_protection(&self, name: &str) -> bool {
        let is_on = |value: String| !value.is_empty() && boolean(&value) != Some(false);
        let flag = self.args.given.0.get(name).map(String::as_str);
        RESTRICTIONS.contains(&name)
            && resolve_option(flag, name, "ETCD_", self.environment).is_some_and(is_on)
            && !self.find(name).is_some_and(is_on)
    }

    /// Images and Kubernetes set many variables with these prefixes, so only one that resembles a flag gets a warning.
    fn note_unknown_variables(&self, flags: &[&str], notices: &mut Notices) {
        for name in self.environment.names() {
            let mut prefixes = ["TRIMARAN_", "ETCD_"].into_iter();
            let Some(prefix) = prefixes.find(|it| name.starts_with(it)) else { continue };
            let as_flag = name.trim_start_matches(prefix).replace('_', "-").to_lowercase();
            match table::nearest(&as_flag, flags).map(|it| variable(prefix, it)) {
                Some(meant) if meant == name => {}
                Some(meant) => notices.warn(name, "this variable matches no flag", &meant),
                None if prefix == "ETCD_" => {
                    notices
                        .add(name, Treatment::Ignored("etcd does not read this variable either"));
                }
                None => {}
            }
        }
    }

    /// A list, separated by commas.
    pub fn list(&self, name: &str) -> Vec<String> {
        let all = self.text(name, "");
        all.split(',').map(str::trim).filter(|one| !one.is_empty()).map(str::to_owned).collect()
    }

    /// The value of a setting, or `default`.
    pub fn text(&self, name: &str, default: &str) -> String {
        self.of(name).unwrap_or_else(|| default.to_owned())
    }

    /// Converts a setting, if it is given. If `convert` refuses its text, the error says what is `expected`.
    pub(crate) fn parse<T>(
        &self,
        name: &str,
        expected: &str,
        convert: impl FnOnce(&str) -> Option<T>,
    ) -> Result<Option<T>, String> {
        let Some(text) = self.of(name) else { return Ok(None) };
        convert(&text).map(Some).ok_or_else(|| format!("--{name} is {text:?}; expected {expected}"))
    }

    /// A flag that is on or off; `None` if it is not given.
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

    /// A limit on requests. Many start lines ask for more than any client sends, so one above `most` is lowered.
    pub(crate) fn limit(&self, name: &str, most: usize, default: usize) -> Result<usize, String> {
        Ok(self.size(name, 1..=usize::MAX >> 1)?.unwrap_or(default).min(most))
    }

    /// A number that may have a unit.
    pub(crate) fn size(
        &self,
        name: &str,
        range: RangeInclusive<usize>,
    ) -> Result<Option<usize>, String> {
        let expected = format!("a number from {} to {}", range.start(), range.end());
        self.parse(name, &expected, |text| value::size(text).ok().filter(|it| range.contains(it)))
    }

    pub(crate) fn bytes(&self, name: &str, least: u64) -> Result<Option<u64>, String> {
        let expected = format!("a number of bytes such as 64MiB, at least {least}");
        self.parse(name, &expected, |text| value::size(text).ok().filter(|it| *it >= least))
    }

    /// A duration; 0 needs no unit.
    pub(crate) fn duration(&self, name: &str) -> Result<Option<Duration>, String> {
        match self.of(name).as_deref() {
            None => Ok(None),
            Some("0") => Ok(Some(Duration::ZERO)),
            Some(text) => duration::parse(text).map(Some).map_err(|why| format!("--{name}: {why}")),
        }
    }

    /// A flag that is off by default.
    pub(crate) fn is_set(&self, name: &str) -> Result<bool, String> {
        Ok(self.switch(name)?.unwrap_or(false))
    }

    /// Listeners that do not exist by default.
    pub(crate) fn optional_listen(&self, name: &str) -> Result<Vec<Listen>, String> {
        let urls = self.of(name).map_or(Ok(Vec::new()), |text| urls::parse(name, &text))?;
        Ok(Listening::of(name, urls)?.places)
    }

    pub(crate) fn listen(&self, name: &str, port: u16) -> Result<Listening, String> {
        let text = self.text(name, &format!("http://localhost:{port}"));
        Listening::of(name, urls::parse(name, &text)?)
    }

    /// The URLs to advertise; by default those that follow from the listen URLs.
    pub(crate) fn advertise(&self, name: &str, listen: &Listening) -> Result<Vec<String>, String> {
        self.of(name).map_or_else(|| listen.advertised(name), |text| urls::parse(name, &text))
    }

    /// A bare number, as in etcd, or a duration with a unit.
    pub(crate) fn milliseconds(&self, name: &str, default: Duration) -> Result<Duration, String> {
        let expected = format!("milliseconds, for example --{name} 100");
        let bare = |text: &str| text.parse().map(Duration::from_millis).ok();
        let time = self.parse(name, &expected, |it| bare(it).or(duration::parse(it).ok()))?;
        Ok(time.unwrap_or(default))
    }
}
