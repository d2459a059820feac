//! The list of services. To add one, add a line everywhere that `Counter` appears in this file, and
//! handle the new variant in `sharding`.
//!
//! Every service module exports the same names: `Data`, `Machine`, `Policy`, `Command`, `Query`,
//! `Response`, `WatchFilter`, `Change` and `Events`.

use base::codec::{Read, Reader, invalid};
use base::limits::{SHARD_BYTES_MAX, STATE_BYTES_MAX};
use model::contract::DataModel;

/// The service that a keyspace runs. The discriminant is stored in the metadata, log entries,
/// checkpoints and backups.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
#[repr(u8)]
pub enum ServiceKind {
    /// The etcd data model, which is used by the `default` keyspace.
    #[default]
    Etcd = etcd::Data::SERVICE,
    /// The example counter.
    Counter = crate::counter::Data::SERVICE,
    /// The ZooKeeper data model.
    ZooKeeper = zookeeper::Data::SERVICE,
    /// The Consul data model.
    Consul = consul::Data::SERVICE,
}

impl ServiceKind {
    /// Returns the service with this number, if any.
    #[must_use]
    pub fn from_u8(number: u8) -> Option<Self> {
        [Self::Etcd, Self::Counter, Self::ZooKeeper, Self::Consul]
            .into_iter()
            .find(|kind| *kind as u8 == number)
    }

    /// Returns the lowercase name by which the dashboard identifies the service.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Etcd => "etcd",
            Self::Counter => "counter",
            Self::ZooKeeper => "zookeeper",
            Self::Consul => "consul",
        }
    }

    /// Decodes a service from its number.
    pub fn take(reader: &mut Reader) -> Read<Self> {
        let number = reader.u8()?;
        Self::from_u8(number).map_or_else(|| invalid("service", number), Ok)
    }
}

/// Declares an enum with one variant per service. Each variant holds either the service's `$name`
/// type or its `Data` wrapped in `$wrapper`.
macro_rules! per_service {
    ($(#[$attribute:meta])* $enum:ident: $name:ident) => {
        $crate::list::per_service!(@ $(#[$attribute])* $enum, Etcd(etcd::$name), Counter($crate::counter::$name), ZooKeeper(zookeeper::$name), Consul(consul::$name),);
    };
    ($(#[$attribute:meta])* $enum:ident: $wrapper:ident<Data>) => {
        $crate::list::per_service!(@ $(#[$attribute])* $enum, Etcd($wrapper<etcd::Data>), Counter($wrapper<$crate::counter::Data>), ZooKeeper($wrapper<zookeeper::Data>), Consul($wrapper<consul::Data>),);
    };
    (@ $(#[$attribute:meta])* $enum:ident, $($service:ident($type:ty),)*) => {
        $(#[$attribute])*
        #[allow(missing_docs, clippy::large_enum_variant, reason = "one variant for each service")]
        pub enum $enum {
            $($service($type),)*
        }

        impl $enum {
            /// Returns the service that this value belongs to.
            #[must_use]
            pub const fn service(&self) -> $crate::list::ServiceKind {
                match self {
                    $(Self::$service(_) => $crate::list::ServiceKind::$service,)*
                }
            }
        }

        $(impl From<$type> for $enum {
            fn from(value: $type) -> Self {
                Self::$service(value)
            }
        }

        impl<'a> TryFrom<&'a $enum> for &'a $type {
            type Error = ();

            fn try_from(value: &'a $enum) -> Result<Self, ()> {
                if let $enum::$service(value) = value { Ok(value) } else { Err(()) }
            }
        })*
    };
}

/// Evaluates `$body` for the service that the first value belongs to. If any other value belongs to
/// a different service, the result is `$mismatch`. Within `$body`, `own` refers to the service's
/// module.
macro_rules! each {
    ($enum:ident($it:pat) = $value:expr $(, $other:ident($more:pat) = $values:expr)* => $body:expr $(, else $mismatch:expr)?) => {
        match ($value, $($values,)*) {
            ($enum::Etcd($it), $($other::Etcd($more),)*) => $crate::list::each!(@ etcd, $body),
            ($enum::Counter($it), $($other::Counter($more),)*) => $crate::list::each!(@ $crate::counter, $body),
            ($enum::ZooKeeper($it), $($other::ZooKeeper($more),)*) => $crate::list::each!(@ zookeeper, $body),
            ($enum::Consul($it), $($other::Consul($more),)*) => $crate::list::each!(@ consul, $body),
            $(($enum::Etcd(_) | $enum::Counter(_) | $enum::ZooKeeper(_) | $enum::Consul(_), ..) => $mismatch,)?
        }
    };
    ($kind:expr => $body:expr) => {
        match $kind {
            $crate::list::ServiceKind::Etcd => $crate::list::each!(@ etcd, $body),
            $crate::list::ServiceKind::Counter => $crate::list::each!(@ $crate::counter, $body),
            $crate::list::ServiceKind::ZooKeeper => $crate::list::each!(@ zookeeper, $body),
            $crate::list::ServiceKind::Consul => $crate::list::each!(@ consul, $body),
        }
    };
    (@ $module:path, $body:expr) => {{
        #[allow(unused_imports, reason = "not every body needs it")]
        use $module as own;
        $body
    }};
}

pub(crate) use {each, per_service};

impl ServiceKind {
    /// Returns true if the service stores its own tokens and checks their permissions.
    #[must_use]
    pub const fn has_tokens(self) -> bool {
        matches!(self, Self::Consul)
    }

    /// Returns true if the service's data model has its own ACLs.
    #[must_use]
    pub const fn has_acls(self) -> bool {
        each!(self => own::Data::HAS_ACLS)
    }

    /// Returns the maximum size of one shard in bytes, regardless of its quota.
    #[must_use]
    pub const fn shard_bytes_max(self) -> u64 {
        if each!(self => own::Data::HAS_LARGE_VALUES) { SHARD_BYTES_MAX } else { STATE_BYTES_MAX }
    }

    /// Returns true if the service's keyspaces can have more than one shard.
    #[must_use]
    pub const fn is_sharded(self) -> bool {
        each!(self => own::Data::SHARDED)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A keyspace whose kind cannot be decoded would crash every node.
    #[test]
    fn every_service_kind_round_trips_through_its_byte() {
        for kind in
            [ServiceKind::Etcd, ServiceKind::Counter, ServiceKind::ZooKeeper, ServiceKind::Consul]
        {
            // This pattern fails to compile if a kind is missing. When you add one here, add it to
            // the list above too.
            let (ServiceKind::Etcd
            | ServiceKind::Counter
            | ServiceKind::ZooKeeper
            | ServiceKind::Consul) = kind;
            assert_eq!(ServiceKind::from_u8(kind as u8), Some(kind));
        }
    }
}
