//! Turns the services and checks in configuration files into a change of an agent.

use agent::{Change, Owner};
use agent_config::{Config, Definition, Sources};
use api::consul::{FileRegistration, Source};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The configuration files of an agent. Two are equal if one is a clone of the other.
#[derive(Clone, Default, Debug)]
pub struct Files {
    sources: Arc<Sources>,
    /// Whether a flag allows scripts. The files can allow them too.
    allows_scripts: bool,
}

impl PartialEq for Files {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.sources, &other.sources)
    }
}

impl Eq for Files {}

impl Files {
    /// Reads nothing yet.
    #[must_use]
    pub fn new(sources: Sources, allows_scripts: bool) -> Self {
        Self { sources: sources.into(), allows_scripts }
    }

    /// Reads all files. It blocks.
    ///
    /// # Errors
    /// What is wrong, with file and line.
    pub fn load(&self) -> Result<Config, String> {
        self.sources.load().map_err(|why| why.to_string())
    }

    /// Whether checks may be scripts under this configuration.
    pub(crate) fn allows_scripts(&self, config: &Config) -> bool {
        self.allows_scripts || config.enable_local_script_checks == Some(true)
    }
}

/// The definitions of a configuration. Two with one id are refused, where Consul would keep the last one.
pub(crate) fn change_of(config: &Config, allows_scripts: bool) -> Result<Change, String> {
    let source = Source::File { allows_scripts };
    let usual = config.acl.tokens.config_file_service_registration.as_ref();
    let usual = usual.map_or(Owner::Files, |it| Owner::Token(it.secret().into()));
    let services = config.services.iter().map(|it| (it, source.service(&it.json)));
    let checks = config.checks.iter().map(|it| (it, source.check(&it.json)));
    let mut places = BTreeMap::new();
    let mut all = Vec::new();
    for (definition, found) in services.chain(checks) {
        let place = place_of(definition);
        let FileRegistration { registration, token } =
            found.map_err(|why| format!("{place}: {why}"))?;
        let service = registration.service.iter().map(|it| ("service", it.id.clone()));
        for id in service.chain(registration.checks.iter().map(|it| ("check", it.check.id.clone())))
        {
            if let Some(first) = places.insert(id.clone(), place.clone()) {
                return Err(format!("{place}: the {} ID {:?} is used at {first} too", id.0, id.1));
            }
        }
        let mut needed = registration.checks.iter().map(|it| &it.check.service_id);
        let is_unknown =
            |id: &&String| !id.is_empty() && !places.contains_key(&("service", (*id).clone()));
        if let Some(id) = needed.find(is_unknown) {
            return Err(format!("{place}: no file defines the service {id:?}"));
        }
        all.push((
            registration,
            if token.is_empty() { usual.clone() } else { Owner::Token(token) },
        ));
    }
    Ok(Change::Files(all))
}

fn place_of(definition: &Definition) -> String {
    format!("{}:{}", definition.file.display(), definition.line)
}
