//! Selects the program's allocator, and exports its count of live bytes. Unlike the resident size, that count tells a
//! leak from memory that is kept for reuse.

use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::registry::Registry;
#[cfg(not(feature = "jemalloc"))]
pub use std::alloc::System as Allocator;
#[cfg(feature = "jemalloc")]
pub use tikv_jemallocator::Jemalloc as Allocator;

/// Whether [`Allocator`] is jemalloc.
pub const IS_JEMALLOC: bool = cfg!(feature = "jemalloc");

/// Adds the present count to the metrics of one scrape. The system's allocator has none.
pub fn register(to: &mut Registry) {
    if let Some(bytes) = allocated_bytes() {
        to.register(
            "allocated_bytes",
            "Memory that is allocated and not freed",
            ConstGauge::new(bytes as u64),
        );
    }
}

#[cfg(feature = "jemalloc")]
fn allocated_bytes() -> Option<usize> {
    // The counts are those of the last epoch.
    tikv_jemalloc_ctl::epoch::advance().ok()?;
    tikv_jemalloc_ctl::stats::allocated::read().ok()
}

#[cfg(not(feature = "jemalloc"))]
const fn allocated_bytes() -> Option<usize> {
    None
}
