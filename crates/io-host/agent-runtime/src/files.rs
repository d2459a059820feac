//! Converts the services and checks in configuration files to an agent change.

use crate::clock::wall_ms;
use agent::{Agent, Caller, Change, Options, Owner, Registry, Rejected};
use agent_config::{Config, Sources};
use api::consul::{FileRegistration, Reply, Settings, Source};
use base::Time;
use consul::{Node, Uuid};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The configuration files of an agent. Two values are equal only if one is a clone of the other.
#[derive(Clone, Default, Debug)]
pub struct Files {
    sources: Arc<Sources>,
    /// Whether a command-line flag enables script checks. The files themselves can also enable
    /// them.
    allows_scripts: bool,
}

impl PartialEq for Files {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.sources, &other.sources)
    }
}

impl Eq for Files {}

impl Files {
    /// Creates the set of files without reading them.
    #[must_use]
    pub fn new(sources: Sources, allows_scripts: bool) -> Self {
        Self { sources: sources.into(), allows_scripts }
    }

    /// Reads and parses all files. This call blocks.
    ///
    /// # Errors
    /// Returns a message that includes the file and line of the problem.
    pub fn load(&self) -> Result<Config, String> {
        self.sources.load().map_err(|why| why.to_string())
    }

    /// Checks that an agent with an open file limit of `files_max` would accept the services and
    /// checks in `config`.
    ///
    /// # Errors
    /// Returns a message that describes the invalid definition.
    pub fn check(&self, config: &Config, files_max: u64) -> Result<(), String> {
        self.agent(config, Node::default(), None, Registry::default(), files_max, Time::ZERO)
            .map(drop)
    }

    /// Creates an agent with the definitions from `config` and the saved definitions.
    pub(crate) fn agent(
        &self,
        config: &Config,
        node: Node,
        boot_id: Option<Uuid>,
        saved: Registry,
        files_max: u64,
        now: Time,
    ) -> Result<Agent, String> {
        let mut agent = Agent::new(Options {
            node: Node { meta: config.node_meta.clone(), ..node },
            started_ms: wall_ms(),
            boot_id,
            interval: Settings::default().heartbeat_interval,
            probes_max: usize::try_from(files_max / 4).unwrap_or(usize::MAX).clamp(32, 8192),
        });
        let change = change_of(config, self.allows_scripts(config))?;
        let registry = agent.plan_from(saved, &change, &Caller::default()).map_err(text_of)?;
        agent.install(registry, now);
        Ok(agent)
    }

    /// Returns true if script checks are enabled under this configuration.
    pub(crate) fn allows_scripts(&self, config: &Config) -> bool {
        self.allows_scripts || config.enable_local_script_checks == Some(true)
    }
}

/// Collects the definitions in `config`. If two have the same ID, the later one wins.
pub(crate) fn change_of(config: &Config, allows_scripts: bool) -> Result<Change, String> {
    config.notices.check()?;
    let source = Source::File { allows_scripts };
    let usual = config.acl.tokens.config_file_service_registration.as_ref();
    let usual = usual.map_or(Owner::Files, |it| Owner::Token(it.secret().into()));
    let services = config.services.iter().map(|it| (it, source.service(&it.json)));
    let checks = config.checks.iter().map(|it| (it, source.check(&it.json)));
    let mut service_ids = BTreeSet::new();
    let mut all = Vec::new();
    for (definition, found) in services.chain(checks) {
        let place = definition.place();
        let FileRegistration { registration, token } =
            found.map_err(|why| format!("{place}: {why}"))?;
        service_ids.extend(registration.service.iter().map(|it| it.id.clone()));
        let mut needed = registration.checks.iter().map(|it| &it.check.service_id);
        let is_unknown = |id: &&String| !id.is_empty() && !service_ids.contains(*id);
        if let Some(id) = needed.find(is_unknown) {
            return Err(format!(
                "{place}: service {id:?} is not defined in any configuration file"
            ));
        }
        all.push((
            registration,
            if token.is_empty() { usual.clone() } else { Owner::Token(token) },
        ));
    }
    Ok(Change::Files(all))
}

fn text_of(why: Rejected) -> String {
    String::from_utf8_lossy(&Reply::from(why).body).into_owned()
}
