//! The selectors and their types for each kind of entry. Filters are validated against this schema
//! before any rows are read.

use Type::{Bool, List, Map, Number, Object, Text};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

/// The type of the entries in a list.
#[derive(Clone, Copy, Debug)]
pub(in crate::consul) enum Entry {
    Node,
    /// A service registered on a node or agent.
    Service,
    /// A service combined with its node's fields, as in `/v1/catalog/service`.
    ServiceOnNode,
    Check,
    /// An object with `Node`, `Service` and `Checks` fields, as in `/v1/health/service`.
    Instance,
}

/// The type of a value.
#[derive(Clone, Copy)]
pub(super) enum Type {
    Text,
    Number,
    Bool,
    List(&'static Type),
    /// A map with client-defined keys.
    Map(&'static Type),
    Object(&'static [(&'static str, Type)]),
}

/// One step in the path from an entry to a selected value.
pub(super) enum Step {
    /// Selects an object field. A missing field has its type's zero value.
    Field(&'static str),
    /// Selects a map key, which may be missing.
    Key(String),
    /// Selects every item in a list.
    Items,
}

const TEXTS: Type = List(&Text);
const META: Type = Map(&Text);
const ENDPOINTS: Type = Map(&Object(&[("Address", Text), ("Port", Number)]));
const WEIGHTS: Type = Object(&[("Passing", Number), ("Warning", Number)]);

// Service mesh fields. They are never set here, but clients use them to exclude mesh services.
const CONNECT: Type = Object(&[("Native", Bool)]);
const GATEWAY: Type = Object(&[("Mode", Text)]);
const UPSTREAM: Type = Object(&[
    ("Datacenter", Text),
    ("DestinationName", Text),
    ("DestinationNamespace", Text),
    ("DestinationType", Text),
    ("LocalBindAddress", Text),
    ("LocalBindPort", Number),
    ("MeshGateway", GATEWAY),
]);
const PROXY: Type = Object(&[
    ("DestinationServiceID", Text),
    ("DestinationServiceName", Text),
    ("LocalServiceAddress", Text),
    ("LocalServicePort", Number),
    ("MeshGateway", GATEWAY),
    ("Mode", Text),
    ("TransparentProxy", Object(&[("OutboundListenerPort", Number)])),
    ("Upstreams", List(&UPSTREAM)),
]);

const NODE: Type = Object(&[
    ("Address", Text),
    ("Datacenter", Text),
    ("ID", Text),
    ("Meta", META),
    ("Node", Text),
    ("TaggedAddresses", META),
]);

const SERVICE: Type = Object(&[
    ("Address", Text),
    ("Connect", CONNECT),
    ("EnableTagOverride", Bool),
    ("ID", Text),
    ("Kind", Text),
    ("Meta", META),
    ("Port", Number),
    ("Proxy", PROXY),
    ("Service", Text),
    ("TaggedAddresses", ENDPOINTS),
    ("Tags", TEXTS),
    ("Weights", WEIGHTS),
]);

const SERVICE_ON_NODE: Type = Object(&[
    ("Address", Text),
    ("Datacenter", Text),
    ("ID", Text),
    ("Node", Text),
    ("NodeMeta", META),
    ("ServiceAddress", Text),
    ("ServiceConnect", CONNECT),
    ("ServiceEnableTagOverride", Bool),
    ("ServiceID", Text),
    ("ServiceKind", Text),
    ("ServiceMeta", META),
    ("ServiceName", Text),
    ("ServicePort", Number),
    ("ServiceProxy", PROXY),
    ("ServiceTaggedAddresses", ENDPOINTS),
    ("ServiceTags", TEXTS),
    ("ServiceWeights", WEIGHTS),
    ("TaggedAddresses", META),
]);

const CHECK: Type = Object(&[
    ("CheckID", Text),
    ("Interval", Text),
    ("Name", Text),
    ("Node", Text),
    ("Notes", Text),
    ("Output", Text),
    ("ServiceID", Text),
    ("ServiceName", Text),
    ("ServiceTags", TEXTS),
    ("Status", Text),
    ("Timeout", Text),
    ("Type", Text),
]);

const INSTANCE: Type = Object(&[("Checks", List(&CHECK)), ("Node", NODE), ("Service", SERVICE)]);

impl Entry {
    /// Resolves a selector into the steps that lead to its value, and the value's type.
    pub(super) fn select(self, names: &[String]) -> Result<(Vec<Step>, Type), String> {
        let mut current = match self {
            Self::Node => NODE,
            Self::Service => SERVICE,
            Self::ServiceOnNode => SERVICE_ON_NODE,
            Self::Check => CHECK,
            Self::Instance => INSTANCE,
        };
        let unknown =
            |hint: &str| format!("the selector {:?} is not valid: {hint}", names.join("."));
        let mut steps = Vec::new();
        for name in names {
            if let List(item) = current {
                steps.push(Step::Items);
                current = *item;
            }
            let (step, next) = match current {
                Map(value) => (Step::Key(name.clone()), *value),
                Object(fields) => {
                    let Some(field) = fields.iter().find(|it| it.0 == name) else {
                        let known: Vec<_> = fields.iter().map(|it| it.0).collect();
                        return Err(unknown(&format!(
                            "unknown field {name:?}, expected one of {}",
                            known.join(", ")
                        )));
                    };
                    (Step::Field(field.0), field.1)
                }
                _ => return Err(unknown(&format!("{} has no fields", current.name()))),
            };
            steps.push(step);
            current = next;
        }
        Ok((steps, current))
    }
}

impl Type {
    /// Returns the type's name for use in error messages.
    pub(super) const fn name(self) -> &'static str {
        match self {
            Text => "a string",
            Number => "a number",
            Bool => "a boolean",
            List(Text) => "a list of strings",
            List(_) => "a list of objects",
            Map(_) => "a map",
            Object(_) => "an object",
        }
    }
}
