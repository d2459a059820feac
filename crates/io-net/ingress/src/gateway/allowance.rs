//! Charges the memory of a call to its caller's budget, which the host keeps.

use std::sync::Arc;
use tonic::Status;

/// Memory of a budget, released on drop.
pub type Reserved = Box<dyn Send + Sync>;

/// What the caller of one call may use.
#[derive(Clone)]
pub struct Allowance {
    /// Reserves so many bytes, unless the caller has used up its share.
    pub reserve: Arc<dyn Fn(usize) -> Option<Reserved> + Send + Sync>,
    /// The limit on a request in gRPC's encoding. Its JSON may be half as large again.
    pub message_bytes_max: usize,
    /// Refuses a larger request, if that limit is low because the caller is not known.
    pub too_large: Option<Arc<dyn Fn() -> Status + Send + Sync>>,
}

impl Allowance {
    /// The host charges for each call, and that covers a small message.
    const FREE_BYTES: usize = 4 << 10;

    /// `None` if the caller has used up its share.
    pub(super) fn try_reserve(&self, bytes: usize) -> Option<Reserved> {
        if bytes <= Self::FREE_BYTES { Some(Box::new(())) } else { (self.reserve)(bytes) }
    }
}
