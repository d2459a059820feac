//! Stores a host's services and checks, and enforces their permissions and limits.

use crate::definition::{CheckDefinition, Owner, Registration, Runner};
use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use base::codec::{self, Codec, Reader};
use consul::{
    CHECKS_MAX, Check, Health, MEMBERS, Monitor, NODE_CHECK, NODE_MAINTENANCE, Permit, Resource,
    SERVICE_MAINTENANCE, Service, TAG_BYTES_MAX, has_space,
};

/// The memory limit for all definitions, including the space reserved for check outputs. The
/// servers can return this much in one read.
pub const REGISTRY_BYTES_MAX: usize = 32 << 20;
/// The maximum combined number of services and checks.
const ITEMS_MAX: usize = 16_384;
/// The maximum number of alias checks. Each one scans all other checks.
const ALIASES_MAX: usize = 256;
/// The space reserved for the output of one check.
const OUTPUT_BYTES: usize = 4096;

/// A change to the definitions.
#[derive(Clone, PartialEq, Eq, Debug)]
#[allow(missing_docs, reason = "the fields are documented on the variants")]
pub enum Change {
    Register(Box<Registration>),
    DeregisterService(String),
    DeregisterCheck(String),
    /// Puts a service into maintenance mode, or the node if `service` is empty. A `reason` of
    /// `None` ends maintenance mode.
    Maintenance {
        service: String,
        reason: Option<String>,
    },
    /// Replaces all definitions that came from configuration files.
    Files(Vec<(Registration, Owner)>),
    /// Removes the services that have been critical for too long.
    Reap,
}

/// The caller that requests a change.
#[derive(Default, Debug)]
pub struct Caller {
    /// The caller's permissions. The default allows everything.
    pub permit: Permit,
    /// The owner of any definitions that the caller registers.
    pub owner: Owner,
}

/// The reason the agent rejected a request. Nothing was changed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Rejected {
    /// The caller does not have the required permission.
    Denied,
    /// The agent has no service with this ID.
    UnknownService(String),
    /// The agent has no check with this ID.
    UnknownCheck(String),
    /// The request conflicts with the agent's definitions. Contains an error message.
    Invalid(String),
    /// The agent or the caller has reached a limit. Contains an error message.
    Full(String),
}

/// A definition together with its owner and origin.
#[derive(PartialEq, Eq, Debug)]
pub(crate) struct Entry<T> {
    pub(crate) value: T,
    pub(crate) owner: Owner,
    /// Whether the definition came from a configuration file. Such definitions are not saved,
    /// because they are reloaded at every start.
    is_from_file: bool,
    bytes: usize,
}

/// The service and check definitions of a host. Clones share the individual entries.
#[derive(Clone, Default, Debug)]
pub struct Registry {
    pub(crate) services: BTreeMap<String, Arc<Entry<Service>>>,
    pub(crate) checks: BTreeMap<String, Arc<Entry<CheckDefinition>>>,
}

/// A copy of the registry to which a change is being applied.
pub(crate) struct Draft<'a> {
    pub(crate) registry: Registry,
    pub(crate) node: &'a str,
    pub(crate) caller: &'a Caller,
}

/// The resources that a set of definitions counts against each limit.
#[derive(Clone, Copy, Default)]
struct Usage {
    items: usize,
    bytes: usize,
    probes: usize,
    aliases: usize,
}

impl<T: Codec> Entry<T> {
    fn new(value: T, owner: &Owner, is_from_file: bool) -> Arc<Self> {
        let bytes = value.footprint() + owner.footprint();
        Arc::new(Self { value, owner: owner.clone(), is_from_file, bytes })
    }
}

fn put_entries<T: Codec + Clone>(entries: &BTreeMap<String, Arc<Entry<T>>>, out: &mut Vec<u8>) {
    let saved = || entries.values().filter(|it| !it.is_from_file);
    (saved().count() as u64).put(out);
    for entry in saved() {
        entry.value.put(out);
        entry.owner.put(out);
    }
}

fn take_entries<T: Codec>(
    reader: &mut Reader,
    prepare: fn(&mut T) -> String,
) -> codec::Read<BTreeMap<String, Arc<Entry<T>>>> {
    let mut entries = BTreeMap::new();
    for _ in 0..u64::take(reader)? {
        let mut value = T::take(reader)?;
        entries.insert(prepare(&mut value), Entry::new(value, &Owner::take(reader)?, false));
    }
    Ok(entries)
}

/// The encoding omits definitions from configuration files. Apply [`Change::Files`] after decoding.
impl Codec for Registry {
    fn put(&self, out: &mut Vec<u8>) {
        put_entries(&self.services, out);
        put_entries(&self.checks, out);
    }

    fn take(reader: &mut Reader) -> codec::Read<Self> {
        Ok(Self {
            services: take_entries(reader, |it: &mut Service| it.id.clone())?,
            checks: take_entries(reader, |it: &mut CheckDefinition| {
                // The initial status from the registration is out of date by now.
                it.check.status = Health::Critical;
                it.check.id.clone()
            })?,
        })
    }
}

impl Registry {
    /// Adds a node check defined by the agent itself. Like checks from configuration files, it is
    /// not saved.
    pub(crate) fn add_own_check(&mut self, definition: CheckDefinition) {
        self.checks
            .insert(definition.check.id.clone(), Entry::new(definition, &Owner::Agent, true));
    }

    /// Returns the number of checks per service. Node checks are counted under the empty ID, with
    /// one slot reserved for `serfHealth`.
    fn check_counts(&self) -> BTreeMap<String, u64> {
        let mut counts = BTreeMap::from([(String::new(), 1)]);
        for entry in self.checks.values() {
            *counts.entry(entry.value.check.service_id.clone()).or_default() += 1;
        }
        counts
    }

    /// Returns true if the catalog can store `count` checks for this service.
    fn has_space(&self, service: &str, count: u64) -> bool {
        has_space(
            count,
            self.services.get(service).map(|it| it.value.tags.as_slice()).unwrap_or_default(),
        )
    }

    fn require_space(&self) -> Result<(), Rejected> {
        let counts = self.check_counts();
        let Some((service, _)) = counts.iter().find(|(id, count)| !self.has_space(id, **count))
        else {
            return Ok(());
        };
        Err(Rejected::Invalid(format!(
            "Too many checks for {service:?}: a node or service can have at most {CHECKS_MAX} \
             checks, with at most {TAG_BYTES_MAX} bytes of tags across all of them"
        )))
    }

    /// Returns the ACL resource that controls access to a check of `service`, or of the node if
    /// `service` is empty.
    pub(crate) fn guard<'a>(
        &'a self,
        node: &'a str,
        service: &str,
    ) -> Result<(Resource, &'a str), Rejected> {
        match self.services.get(service) {
            Some(entry) => Ok((Resource::Service, &entry.value.name)),
            None if service.is_empty() => Ok((Resource::Node, node)),
            None => Err(Rejected::UnknownService(service.into())),
        }
    }

    pub(crate) fn remove_service(&mut self, id: &str) {
        self.services.remove(id);
        self.checks.retain(|_, it| it.value.check.service_id != id);
    }

    fn usage(&self, counts: impl Fn(&Owner, bool) -> bool) -> Usage {
        let mut usage = Usage::default();
        for entry in self.services.values().filter(|it| counts(&it.owner, it.is_from_file)) {
            usage.items += 1;
            usage.bytes += entry.bytes;
        }
        for entry in self.checks.values().filter(|it| counts(&it.owner, it.is_from_file)) {
            usage.items += 1;
            usage.bytes += entry.bytes + OUTPUT_BYTES;
            usage.probes += usize::from(matches!(entry.value.runner, Runner::Probe { .. }));
            usage.aliases += usize::from(matches!(entry.value.runner, Runner::Alias { .. }));
        }
        usage
    }

    /// Rejects a change that grows the registry beyond its limits, or a single token's share beyond
    /// half of them.
    ///
    /// Probes are never queued, so their number has to be bounded here. Definitions registered by
    /// clients do not count against those from configuration files, which must always load.
    pub(crate) fn require_limits(
        &self,
        before: &Self,
        change: &Change,
        owner: &Owner,
        probes_max: usize,
    ) -> Result<(), Rejected> {
        let has_share = matches!(owner, Owner::Token(secret) if !secret.is_empty());
        for (whose, part) in [("An agent", 1), ("A single token", 2)] {
            let counts = |it: &Owner, is_from_file| {
                (part == 1 || has_share && it == owner)
                    && (is_from_file || !matches!(change, Change::Files(_)))
            };
            let new = self.usage(counts);
            let old = before.usage(counts);
            for (new, old, most, what) in [
                (new.items, old.items, ITEMS_MAX, "services and checks"),
                (new.bytes, old.bytes, REGISTRY_BYTES_MAX, "bytes of definitions"),
                (new.probes, old.probes, probes_max, "HTTP, TCP, gRPC and script checks"),
                (new.aliases, old.aliases, ALIASES_MAX, "alias checks"),
            ] {
                if new > (most / part).max(old) {
                    return Err(Rejected::Full(format!(
                        "{whose} can have at most {} {what}",
                        most / part
                    )));
                }
            }
        }
        Ok(())
    }
}

impl Draft<'_> {
    /// Applies a change to the draft. [`Change::Reap`] has no effect here, because it depends on
    /// the check statuses.
    pub(crate) fn apply(&mut self, change: &Change) -> Result<(), Rejected> {
        match change {
            Change::Register(registration) => {
                self.register(registration, &self.caller.owner, false)?
            }
            Change::DeregisterService(id) => {
                self.require_right(id)?;
                self.registry.remove_service(id);
            }
            Change::DeregisterCheck(id) => {
                let entry = self.registry.checks.get(id);
                let entry = entry.ok_or_else(|| Rejected::UnknownCheck(id.clone()))?;
                self.require_right(&entry.value.check.service_id)?;
                self.registry.checks.remove(id);
            }
            Change::Maintenance { service, reason } => {
                self.set_maintenance(service, reason.as_deref())?
            }
            Change::Files(all) => self.replace_files(all)?,
            Change::Reap => {}
        }
        self.registry.require_space()
    }

    fn require_right(&self, service: &str) -> Result<(), Rejected> {
        let (resource, name) = self.registry.guard(self.node, service)?;
        self.caller.permit.writes(resource, name).then_some(()).ok_or(Rejected::Denied)
    }

    fn register(
        &mut self,
        registration: &Registration,
        owner: &Owner,
        is_from_file: bool,
    ) -> Result<(), Rejected> {
        let Registration { service, checks, replaces_checks } = registration;
        if let Some(service) = service {
            if service.id == MEMBERS {
                return Err(reserved("service", MEMBERS));
            }
            if self.registry.services.contains_key(&service.id) {
                self.require_right(&service.id)?;
            }
            let own = Service { node: self.node.into(), ..service.clone() };
            self.registry.services.insert(own.id.clone(), Entry::new(own, owner, is_from_file));
            self.require_right(&service.id)?;
            if *replaces_checks {
                self.registry.checks.retain(|_, it| {
                    it.value.check.service_id != service.id || it.value.check.is_maintenance()
                });
            }
        }
        for definition in checks {
            let id = &definition.check.id;
            if id == NODE_CHECK || id == NODE_MAINTENANCE || id.starts_with(SERVICE_MAINTENANCE) {
                return Err(reserved("check", id));
            }
            self.add_check(definition.clone(), owner, is_from_file)?;
        }
        Ok(())
    }

    fn add_check(
        &mut self,
        mut definition: CheckDefinition,
        owner: &Owner,
        is_from_file: bool,
    ) -> Result<(), Rejected> {
        let Check { id, service_id, .. } = definition.check.clone();
        self.require_right(&service_id)?;
        if let Some(old) = self.registry.checks.get(&id) {
            self.require_right(&old.value.check.service_id)?;
        }
        definition.check.node = self.node.into();
        self.registry.checks.insert(id, Entry::new(definition, owner, is_from_file));
        Ok(())
    }

    /// Enables or disables maintenance mode, which is represented by a critical check. Enabling it
    /// again keeps the original reason.
    fn set_maintenance(&mut self, service: &str, reason: Option<&str>) -> Result<(), Rejected> {
        self.require_right(service)?;
        let (id, name) = match service {
            "" => (NODE_MAINTENANCE.into(), "Node Maintenance Mode"),
            _ => (format!("{SERVICE_MAINTENANCE}{service}"), "Service Maintenance Mode"),
        };
        let Some(reason) = reason else {
            self.registry.checks.remove(&id);
            return Ok(());
        };
        if self.registry.checks.contains_key(&id) {
            return Ok(());
        }
        let check = Check {
            id,
            name: name.into(),
            notes: reason.into(),
            service_id: service.into(),
            monitor: Monitor { kind: "maintenance".into(), ..Monitor::default() },
            ..Check::default()
        };
        let definition = CheckDefinition { check, runner: Runner::Fixed, deregister_after_ms: 0 };
        self.add_check(definition, &self.caller.owner, false)
    }

    /// Replaces the definitions from configuration files. A check that a client added to such a
    /// service is kept as long as the service still exists and has capacity for it.
    fn replace_files(&mut self, all: &[(Registration, Owner)]) -> Result<(), Rejected> {
        let old = self.registry.clone();
        self.registry.services.retain(|_, it| !it.is_from_file);
        self.registry.checks.clear();
        for (registration, owner) in all {
            self.register(registration, owner, true)?;
        }
        keep_unchanged(&mut self.registry.services, &old.services);
        keep_unchanged(&mut self.registry.checks, &old.checks);
        let mut counts = self.registry.check_counts();
        for (id, entry) in old.checks.iter().filter(|(_, it)| !it.is_from_file) {
            let service = &entry.value.check.service_id;
            let count = counts.entry(service.clone()).or_default();
            let fits = self.registry.guard(self.node, service).is_ok()
                && self.registry.has_space(service, *count + 1);
            if fits && !self.registry.checks.contains_key(id) {
                self.registry.checks.insert(id.clone(), Arc::clone(entry));
                *count += 1;
            }
        }
        Ok(())
    }
}

/// Reuses the old entries for unchanged definitions, so that a reload does not count as registering
/// them again.
fn keep_unchanged<T: PartialEq>(
    new: &mut BTreeMap<String, Arc<Entry<T>>>,
    old: &BTreeMap<String, Arc<Entry<T>>>,
) {
    for (id, entry) in new {
        if let Some(same) = old.get(id).filter(|it| *it == entry) {
            *entry = Arc::clone(same);
        }
    }
}

fn reserved(what: &str, id: &str) -> Rejected {
    Rejected::Invalid(format!("The {what} ID {id:?} is reserved"))
}
