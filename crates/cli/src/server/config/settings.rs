//! Looks up a server setting by flag name, in the flags and the environment.

use super::urls;
use crate::args::env::{Environment, resolve_option};
use crate::server::flags::milliseconds;
use server::config::Listen;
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
        if self.places.iter().any(|place| place.address.ip().is_unspecified()) {
            return Err(format!(
                "--{name} is needed, because this node listens on all interfaces and cannot tell which address to \
                 advertise"
            ));
        }
        let all = self.urls.iter().zip(&self.places);
        let outside = all.filter(|(_, place)| !place.address.ip().is_loopback());
        let outside: Vec<String> = outside.map(|(url, _)| url.clone()).collect();
        Ok(if outside.is_empty() { self.urls.clone() } else { outside })
    }
}

/// Looks up settings in the flags, then in the environment.
pub(crate) struct Settings<'a> {
    pub(crate) environment: &'a dyn Environment,
}

impl Settings<'_> {
    pub(crate) fn of(&self, flag: &Option<String>, name: &str) -> Option<String> {
        resolve_option(flag.as_deref(), name, "ETCD_", self.environment)
    }

    pub(crate) fn text(&self, flag: &Option<String>, name: &str, default: &str) -> String {
        self.of(flag, name).unwrap_or_else(|| default.to_owned())
    }

    /// A flag that is on or off.
    pub(crate) fn is_set(&self, flag: &Option<String>, name: &str) -> Result<bool, String> {
        match self.text(flag, name, "false").as_str() {
            "true" | "1" => Ok(true),
            "false" | "0" => Ok(false),
            other => Err(format!("--{name} is {other:?}; expected true or false")),
        }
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
