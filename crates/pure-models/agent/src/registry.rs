//! The services and checks of a host, who may change them, and their limits.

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
    SERVICE_MAINTENANCE, Service, TAG_BYTES_MAX, has_room,
};

/// The limit on the memory of all definitions, with room for the outputs of their checks. The servers can list that much.
pub const REGISTRY_BYTES_MAX: usize = 32 << 20;
/// The limit on the number of services and checks together.
const ITEMS_MAX: usize = 16_384;
/// The limit on aliases, each of which looks at all checks.
const ALIASES_MAX: usize = 256;
/// The room for the output of a check.
const OUTPUT_BYTES: usize = 4096;

/// A change of the definitions.
#[derive(Clone, PartialEq, Eq, Debug)]
#[allow(missing_docs, reason = "the variants describe their fields")]
pub enum Change {
    Register(Box<Registration>),
    DeregisterService(String),
    DeregisterCheck(String),
    /// Begins the maintenance of a service, or with an empty id of the node. Without a reason it ends it.
    Maintenance {
        service: String,
        reason: Option<String>,
    },
    /// Replaces all that files have defined.
    Files(Vec<(Registration, Owner)>),
    /// Removes the services that have been critical for too long.
    Reap,
}

/// Who asks for a change.
#[derive(Default, Debug)]
pub struct Caller {
    /// What it may do. The default is everything.
    pub permit: Permit,
    /// The owner of what it registers.
    pub owner: Owner,
}

/// Why the agent refuses a request. Nothing was changed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Refused {
    /// The caller lacks a right.
    Denied,
    /// The agent has no service with this id.
    UnknownService(String),
    /// The same for a check.
    UnknownCheck(String),
    /// The request contradicts what the agent holds, in the way that the text says.
    Invalid(String),
    /// The agent or the caller has reached the limit that the text names.
    Full(String),
}

/// A definition with its origin.
#[derive(PartialEq, Eq, Debug)]
pub(crate) struct Entry<T> {
    pub(crate) value: T,
    pub(crate) owner: Owner,
    /// It is not saved: the files define it again at each start.
    is_from_file: bool,
    bytes: usize,
}

/// The definitions of a host. A clone shares them.
#[derive(Clone, Default, Debug)]
pub struct Registry {
    pub(crate) services: BTreeMap<String, Arc<Entry<Service>>>,
    pub(crate) checks: BTreeMap<String, Arc<Entry<CheckDefinition>>>,
}

/// A change that is being made on a copy.
pub(crate) struct Draft<'a> {
    pub(crate) registry: Registry,
    pub(crate) node: &'a str,
    pub(crate) caller: &'a Caller,
}

/// What some definitions take of each limit.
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

/// It leaves out what files have defined. Apply [`Change::Files`] to a decoded one.
impl Codec for Registry {
    fn put(&self, out: &mut Vec<u8>) {
        put_entries(&self.services, out);
        put_entries(&self.checks, out);
    }

    fn take(reader: &mut Reader) -> codec::Read<Self> {
        Ok(Self {
            services: take_entries(reader, |it: &mut Service| it.id.clone())?,
            checks: take_entries(reader, |it: &mut CheckDefinition| {
                // The status of its registration says nothing about now.
                it.check.status = Health::Critical;
                it.check.id.clone()
            })?,
        })
    }
}

impl Registry {
    /// Adds a check of the node that the agent itself defines. Like the checks in files, it is not saved.
    pub(crate) fn add_own_check(&mut self, definition: CheckDefinition) {
        self.checks
            .insert(definition.check.id.clone(), Entry::new(definition, &Owner::Agent, true));
    }

    /// How many checks each service has, and under the empty id the node. One place is kept for `serfHealth`.
    fn check_counts(&self) -> BTreeMap<String, u64> {
        let mut counts = BTreeMap::from([(String::new(), 1)]);
        for entry in self.checks.values() {
            *counts.entry(entry.value.check.service_id.clone()).or_default() += 1;
        }
        counts
    }

    /// Whether the catalog can store so many checks of a service.
    fn has_room(&self, service: &str, count: u64) -> bool {
        has_room(
            count,
            self.services.get(service).map(|it| it.value.tags.as_slice()).unwrap_or_default(),
        )
    }

    fn require_room(&self) -> Result<(), Refused> {
        let counts = self.check_counts();
        let Some((service, _)) = counts.iter().find(|(id, count)| !self.has_room(id, **count))
        else {
            return Ok(());
        };
        Err(Refused::Invalid(format!(
            "A node or a service can have at most {CHECKS_MAX} checks, and {TAG_BYTES_MAX} bytes of tags in all its checks; \
             {service:?} would have more"
        )))
    }

    /// What the rules must allow for a check of this service, or with an empty id of this node.
    pub(crate) fn guard<'a>(
        &'a self,
        node: &'a str,
        service: &str,
    ) -> Result<(Resource, &'a str), Refused> {
        match self.services.get(service) {
            Some(entry) => Ok((Resource::Service, &entry.value.name)),
            None if service.is_empty() => Ok((Resource::Node, node)),
            None => Err(Refused::UnknownService(service.into())),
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

    /// Refuses growth beyond the limits, or beyond half of them for one token. No probe ever waits for another, so
    /// their number is bounded here. What clients have registered does not count against files: those must always load.
    pub(crate) fn require_limits(
        &self,
        before: &Self,
        change: &Change,
        owner: &Owner,
        probes_max: usize,
    ) -> Result<(), Refused> {
        let has_share = matches!(owner, Owner::Token(secret) if !secret.is_empty());
        for (whose, part) in [("An agent", 1), ("One token", 2)] {
            let counts = |it: &Owner, is_from_file| {
                (part == 1 || has_share && it == owner)
                    && (is_from_file || !matches!(change, Change::Files(_)))
            };
            let new = self.usage(counts);
            let old = before.usage(counts);
            for (new, old, most, what) in [
                (new.items, old.items, ITEMS_MAX, "services and checks"),
                (new.bytes, old.bytes, REGISTRY_BYTES_MAX, "bytes of definitions"),
                (new.probes, old.probes, probes_max, "checks that the agent runs"),
                (new.aliases, old.aliases, ALIASES_MAX, "alias checks"),
            ] {
                if new > (most / part).max(old) {
                    return Err(Refused::Full(format!(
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
    /// [`Change::Reap`] needs the status of the checks, and does nothing here.
    pub(crate) fn apply(&mut self, change: &Change) -> Result<(), Refused> {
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
                let entry = entry.ok_or_else(|| Refused::UnknownCheck(id.clone()))?;
                self.require_right(&entry.value.check.service_id)?;
                self.registry.checks.remove(id);
            }
            Change::Maintenance { service, reason } => {
                self.set_maintenance(service, reason.as_deref())?
            }
            Change::Files(all) => self.replace_files(all)?,
            Change::Reap => {}
        }
        self.registry.require_room()
    }

    fn require_right(&self, service: &str) -> Result<(), Refused> {
        let (resource, name) = self.registry.guard(self.node, service)?;
        self.caller.permit.writes(resource, name).then_some(()).ok_or(Refused::Denied)
    }

    fn register(
        &mut self,
        registration: &Registration,
        owner: &Owner,
        is_from_file: bool,
    ) -> Result<(), Refused> {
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
    ) -> Result<(), Refused> {
        let Check { id, service_id, .. } = definition.check.clone();
        self.require_right(&service_id)?;
        if let Some(old) = self.registry.checks.get(&id) {
            self.require_right(&old.value.check.service_id)?;
        }
        definition.check.node = self.node.into();
        self.registry.checks.insert(id, Entry::new(definition, owner, is_from_file));
        Ok(())
    }

    /// Maintenance is a critical check. It keeps its first reason.
    fn set_maintenance(&mut self, service: &str, reason: Option<&str>) -> Result<(), Refused> {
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

    /// A check that a client has added to the service of a file stays for as long as that service does, and has room for it.
    fn replace_files(&mut self, all: &[(Registration, Owner)]) -> Result<(), Refused> {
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
                && self.registry.has_room(service, *count + 1);
            if fits && !self.registry.checks.contains_key(id) {
                self.registry.checks.insert(id.clone(), Arc::clone(entry));
                *count += 1;
            }
        }
        Ok(())
    }
}

/// A definition that a reload has not changed does not count as registered again.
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

fn reserved(what: &str, id: &str) -> Refused {
    Refused::Invalid(format!("The {what} ID {id:?} is reserved"))
}
