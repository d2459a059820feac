//! Selects the binary's allocator, and exports the number of allocated bytes as a metric. Unlike
//! the resident set size, this distinguishes a leak from memory that the allocator retains for
//! reuse.

use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::registry::Registry;
#[cfg(not(feature = "jemalloc"))]
pub use std::alloc::System as Allocator;
#[cfg(feature = "jemalloc")]
pub use tikv_jemallocator::Jemalloc as Allocator;

/// True if [`Allocator`] is jemalloc.
pub const IS_JEMALLOC: bool = cfg!(feature = "jemalloc");

/// Adds the number of allocated bytes to a scrape. Does nothing with the system allocator, which
/// has no such statistic.
pub fn register(to: &mut Registry) {
    if let Some(bytes) = allocated_bytes() {
        to.register(
            "allocated_bytes",
            "Number of bytes currently allocated on the heap",
            ConstGauge::new(bytes as u64),
        );
    }
}

#[cfg(feature = "jemalloc")]
fn allocated_bytes() -> Option<usize> {
    // jemalloc only refreshes its statistics when the epoch is advanced.
    tikv_jemalloc_ctl::epoch::advance().ok()?;
    tikv_jemalloc_ctl::stats::allocated::read().ok()
}

#[cfg(not(feature = "jemalloc"))]
const fn allocated_bytes() -> Option<usize> {
    None
}
