//! The services. A new one needs a line wherever `Counter` stands in this file, and its cases in `sharding`.
//!
//! The module of every service exports the same names: `Data`, `Machine`, `Policy`, `Command`, `Query`, `Response`,
//! `WatchFilter`, `Change` and `Events`.

use base::codec::{Read, Reader, invalid};
use base::limits::{SHARD_BYTES_MAX, STATE_BYTES_MAX};
use model::contract::DataModel;

/// The service that a keyspace runs. Its number is stored in the metadata, in log entries, checkpoints and backups.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
#[repr(u8)]
pub enum ServiceKind {
    /// etcd's data model. The keyspace `default` has it.
    #[default]
    Etcd = etcd::Data::SERVICE,
    /// A counter.
    Counter = crate::counter::Data::SERVICE,
    /// ZooKeeper's data model.
    ZooKeeper = zookeeper::Data::SERVICE,
    /// Consul's data model.
    Consul = consul::Data::SERVICE,
}

impl ServiceKind {
    /// The kind with this number.
    #[must_use]
    pub fn from_u8(number: u8) -> Option<Self> {
        [Self::Etcd, Self::Counter, Self::ZooKeeper, Self::Consul]
            .into_iter()
            .find(|kind| *kind as u8 == number)
    }

    /// Decodes its number.
    pub fn take(reader: &mut Reader) -> Read<Self> {
        let number = reader.u8()?;
        Self::from_u8(number).map_or_else(|| invalid("service", number), Ok)
    }
}

/// Declares an enum with a variant for each service, which holds that service's `$name`, or a `$wrapper` of its
/// `Data`.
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
            /// The service that it belongs to.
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

/// Evaluates `$body` for whichever service the first value belongs to. Further values must belong to the same one, or
/// the result is `$mismatch`. In `$body`, `own` is the module of the service.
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
    /// Whether its state has tokens of its own, and checks their rights.
    #[must_use]
    pub const fn has_tokens(self) -> bool {
        matches!(self, Self::Consul)
    }

    /// Whether its data model has ACLs of its own.
    #[must_use]
    pub const fn has_acls(self) -> bool {
        each!(self => own::Data::HAS_ACLS)
    }

    /// The most that one shard may hold, whatever its quota.
    #[must_use]
    pub const fn shard_bytes_max(self) -> u64 {
        if each!(self => own::Data::HAS_LARGE_VALUES) { SHARD_BYTES_MAX } else { STATE_BYTES_MAX }
    }

    /// Whether its keyspaces may have more than one shard.
    #[must_use]
    pub const fn is_sharded(self) -> bool {
        each!(self => own::Data::SHARDED)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A keyspace of a kind that cannot be read back would stop every node.
    #[test]
    fn every_service_kind_round_trips_through_its_byte() {
        for kind in
            [ServiceKind::Etcd, ServiceKind::Counter, ServiceKind::ZooKeeper, ServiceKind::Consul]
        {
            // Does not compile if a kind is missing here: add it above as well.
            let (ServiceKind::Etcd
            | ServiceKind::Counter
            | ServiceKind::ZooKeeper
            | ServiceKind::Consul) = kind;
            assert_eq!(ServiceKind::from_u8(kind as u8), Some(kind));
        }
    }
}
