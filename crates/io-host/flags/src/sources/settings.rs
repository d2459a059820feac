//! Looks up a server setting by flag name, in the flags, the environment and the configuration file.

use super::urls;
use crate::env::{Environment, blank_variable, resolve_option, variable};
use crate::program::Program;
use crate::sources::etcd::{EXPERIMENTAL, Flag, Treatment, boolean};
use crate::sources::zoo_cfg::{self, GivenFlags, TLS_FLAGS, ZooCfg};
use crate::sources::{ServerArgs, file, milliseconds};
use clap::CommandFactory;
use config::Listen;
use std::collections::BTreeMap;
use std::time::Duration;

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
    environment: &'a dyn Environment,
    /// etcd's flags on the command line.
    given: &'a BTreeMap<String, String>,
    file: Option<BTreeMap<String, String>>,
    pub(crate) zoo_cfg: ZooCfg,
    /// What Consul's files say, by the names of the flags.
    pub(crate) of_consul: BTreeMap<&'static str, String>,
}

/// What must be said about the settings that have no effect.
#[derive(Debug, Default)]
pub struct Unused {
    /// The node must not start.
    pub refusals: Vec<String>,
    /// A setting as it was given, and why it is ignored.
    pub ignored: Vec<(String, &'static str)>,
    /// The same, for those that are probably mistakes.
    pub suspect: Vec<(String, &'static str)>,
}

impl<'a> Settings<'a> {
    /// Reads the configuration files that are named.
    pub fn new(args: &'a ServerArgs, environment: &'a dyn Environment) -> Result<Self, String> {
        Self::read(args, environment, false)
    }

    /// Like [`Self::new`], for a command that makes a data directory.
    pub(crate) fn offline(
        args: &'a ServerArgs,
        environment: &'a dyn Environment,
    ) -> Result<Self, String> {
        Self::read(args, environment, true)
    }

    fn read(
        args: &'a ServerArgs,
        environment: &'a dyn Environment,
        is_offline: bool,
    ) -> Result<Self, String> {
        let program = Program::current();
        let given = &args.etcd.0;
        let plain = Self {
            program,
            environment,
            given,
            file: None,
            zoo_cfg: ZooCfg::default(),
            of_consul: BTreeMap::new(),
        };
        let file =
            plain.of(&args.config_file, "config-file").map(|path| file::read(&path)).transpose()?;
        let mut settings = Self { file, ..plain };
        if let Some(path) = settings.of(&args.zookeeper.zookeeper_config, "zookeeper-config") {
            let tls = &args.tls;
            let flags = [
                &tls.cert_file,
                &tls.trusted_ca_file,
                &tls.peer_cert_file,
                &tls.peer_trusted_ca_file,
            ];
            let is_given = |(name, flag): (&'static str, &Option<String>)| {
                settings.of(flag, name).map(|_| name)
            };
            let mut given = GivenFlags {
                tls: TLS_FLAGS.into_iter().zip(flags).filter_map(is_given).collect(),
                peer_url: settings
                    .of(&args.initial_advertise_peer_urls, "initial-advertise-peer-urls"),
                is_offline,
            };
            if settings.is_set(&tls.peer_auto_tls, "peer-auto-tls")? {
                given.tls.extend(["peer-cert-file", "peer-trusted-ca-file"]);
            }
            settings.zoo_cfg = zoo_cfg::read(&path, &given, environment)?;
        }
        Ok(settings)
    }

    /// An empty value selects the default.
    pub fn of(&self, flag: &Option<String>, name: &str) -> Option<String> {
        let old_name = format!("{EXPERIMENTAL}{name}");
        let old_flag = self.given.get(&old_name).map(String::as_str);
        self.find(flag.as_deref(), name)
            .or_else(|| self.find(old_flag, &old_name))
            .filter(|it| !it.is_empty())
            .or_else(|| self.zoo_cfg.values.get(name).cloned())
            .or_else(|| self.of_consul.get(name).cloned())
    }

    /// Fails if a setting is given, but no source has a value for it.
    pub(crate) fn refuse_empty(&self, flag: &Option<String>, name: &str) -> Result<(), String> {
        let value = self.find(flag.as_deref(), name);
        // Consul's files yield `allow` also where they name no policy.
        let selects_allow = value.as_ref().is_none_or(String::is_empty)
            && self.of_consul.get(name).is_some_and(|it| it == "allow");
        let given = value.map(|_| format!("--{name}"));
        let is_read = |variable: &String| {
            self.file.is_none() || Flag::named(name).is_none() && variable.starts_with("TRIMARAN_")
        };
        match given.or_else(|| blank_variable(name, self.environment).filter(is_read)) {
            Some(origin) if selects_allow || self.list(flag, name).is_empty() => Err(format!(
                "{origin} cannot be empty: the node would run without the protection that it sets\n  \
                 try: give it a value, or remove it"
            )),
            _ => Ok(()),
        }
    }

    fn find(&self, flag: Option<&str>, name: &str) -> Option<String> {
        match &self.file {
            None => resolve_option(flag, name, "ETCD_", self.environment),
            Some(file) if Flag::named(name).is_some() => file.get(name).cloned(),
            Some(file) => resolve_option(flag, name, "TRIMARAN_", self.environment)
                .or_else(|| file.get(name).cloned()),
        }
    }

    /// How a setting was given outside the file: `--wal-dir` or `ETCD_WAL_DIR`.
    fn origin(&self, name: &str) -> Option<String> {
        let mut variables = ["TRIMARAN_", "ETCD_"].into_iter().map(|prefix| variable(prefix, name));
        let flag = self.given.contains_key(name).then(|| format!("--{name}"));
        flag.or_else(|| variables.find(|it| self.environment.get(it).is_some()))
    }

    /// Sorts out the settings that have no effect. Values are left out, because some are passwords.
    pub fn unused(&self) -> Unused {
        let mut unused = Unused::default();
        let command = ServerArgs::command();
        let names: Vec<&str> = command.get_arguments().filter_map(clap::Arg::get_long).collect();
        for (name, flag) in names.iter().filter_map(|name| Some((*name, Flag::named(name)?))) {
            let mut origin = self.origin(name);
            if let Some(origin) =
                origin.take_if(|_| self.file.is_some()).filter(|_| name != "config-file")
            {
                unused.suspect.push((origin, "--config-file replaces etcd's flags and variables"));
            }
            let origin = origin.unwrap_or_else(|| format!("{name} in --config-file"));
            let value = self
                .find(self.given.get(name).map(String::as_str), name)
                .filter(|it| !it.is_empty());
            match value.map(|value| flag.with(&value)) {
                Some(Treatment::Refused(why)) => {
                    unused.refusals.push(format!("{origin} is refused: {why}"))
                }
                Some(Treatment::Ignored(why)) => unused.ignored.push((origin, why)),
                Some(Treatment::Done(_)) | None => {}
            }
        }
        let is_unknown = |it: &String| {
            it.starts_with("ETCD_") && !names.iter().any(|name| variable("ETCD_", name) == *it)
        };
        let unknown = self.environment.names().into_iter().filter(is_unknown);
        unused.suspect.extend(unknown.map(|name| (name, "this variable matches no flag")));
        unused
    }

    /// A list, separated by commas.
    pub fn list(&self, flag: &Option<String>, name: &str) -> Vec<String> {
        let all = self.text(flag, name, "");
        all.split(',').map(str::trim).filter(|one| !one.is_empty()).map(str::to_owned).collect()
    }

    /// The value of a setting, or `default`.
    pub fn text(&self, flag: &Option<String>, name: &str, default: &str) -> String {
        self.of(flag, name).unwrap_or_else(|| default.to_owned())
    }

    /// A flag that is on or off; `None` if it is not given.
    pub(crate) fn switch(&self, flag: &Option<String>, name: &str) -> Result<Option<bool>, String> {
        let parse = |text: String| {
            boolean(&text).ok_or(format!("--{name} is {text:?}; expected true or false"))
        };
        self.of(flag, name).map(parse).transpose()
    }

    /// A flag that is off by default.
    pub(crate) fn is_set(&self, flag: &Option<String>, name: &str) -> Result<bool, String> {
        Ok(self.switch(flag, name)?.unwrap_or(false))
    }

    /// Listeners that do not exist by default.
    pub(crate) fn optional_listen(
        &self,
        flag: &Option<String>,
        name: &str,
    ) -> Result<Vec<Listen>, String> {
        let urls = self.of(flag, name).map_or(Ok(Vec::new()), |text| urls::parse(name, &text))?;
        Ok(Listening::of(name, urls)?.places)
    }

    pub(crate) fn listen(
        &self,
        flag: &Option<String>,
        name: &str,
        port: u16,
    ) -> Result<Listening, String> {
        let text = self.text(flag, name, &format!("http://localhost:{port}"));
        Listening::of(name, urls::parse(name, &text)?)
    }

    /// The URLs to advertise; by default those that follow from the listen URLs.
    pub(crate) fn advertise(
        &self,
        flag: &Option<String>,
        name: &str,
        listen: &Listening,
    ) -> Result<Vec<String>, String> {
        self.of(flag, name).map_or_else(|| listen.advertised(name), |text| urls::parse(name, &text))
    }

    pub(crate) fn milliseconds(
        &self,
        flag: &Option<String>,
        name: &str,
        default: Duration,
    ) -> Result<Duration, String> {
        self.of(flag, name).map_or(Ok(default), |text| milliseconds(name, &text))
    }
}
