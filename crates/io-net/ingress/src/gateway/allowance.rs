//! Charges a gateway call's memory to the caller's budget, which is managed by the host (the server
//! or the proxy).

use std::sync::Arc;
use tonic::Status;

/// Memory reserved from a budget, which is released on drop.
pub type Reserved = Box<dyn Send + Sync>;

/// The resources that the caller of a gateway call may use.
#[derive(Clone)]
pub struct Allowance {
    /// Reserves the given number of bytes, or returns `None` if the caller has exhausted its share.
    pub reserve: Arc<dyn Fn(usize) -> Option<Reserved> + Send + Sync>,
    /// Maximum size of a request in protobuf encoding. Its JSON may be up to 50% larger.
    pub message_bytes_max: usize,
    /// Builds the error for an oversized request. Only set if the limit is low because the caller
    /// is unauthenticated.
    pub too_large: Option<Arc<dyn Fn() -> Status + Send + Sync>>,
}

impl Allowance {
    /// Messages up to this size are covered by the host's per-call charge.
    const FREE_BYTES: usize = 4 << 10;

    /// Reserves `bytes`, or returns `None` if the caller has exhausted its share.
    pub(super) fn try_reserve(&self, bytes: usize) -> Option<Reserved> {
        if bytes <= Self::FREE_BYTES { Some(Box::new(())) } else { (self.reserve)(bytes) }
    }
}
