//! Request types shared by all data models. It uses only `chunk`.

pub mod acl_memory;
pub(crate) mod envelope;
pub(crate) mod error;
pub(crate) mod key_range;
pub(crate) mod meter;
pub(crate) mod rights;
pub mod servers;
pub(crate) mod shards;
pub mod transfer;
pub(crate) mod version;

use key_range::KeyRange;
use servers::{Leaving, Reconfiguration, Server};

base::variants! { KeyRange { 1 => One(key), 2 => Span { start, end }, 3 => From(start) } }
base::record!(Server { number, peer_url, is_observer, details });
base::record!(Reconfiguration { version, joining, leaving });
base::variants! { Leaving { 1 => These(numbers), 2 => All } }
