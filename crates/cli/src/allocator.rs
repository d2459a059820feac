//! The program's memory allocator.

use tikv_jemalloc_ctl::{Access, AsName, arenas};

/// Requests are made and dropped by several threads at once, which the system's allocator is slow at.
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

/// jemalloc's default for the time over which it returns free pages to the operating system.
const DECAY_MS: isize = 10_000;

/// Sets whether free pages are returned at once, including those that are free already.
pub(crate) fn set_eager(eager: bool) {
    let usual = b"opt.dirty_decay_ms\0".name().read().unwrap_or(DECAY_MS);
    let decay_ms = if eager { 0 } else { usual };
    for arena in 0..arenas::narenas::read().unwrap_or_default() {
        // It fails for an arena that no thread has used.
        let _ = format!("arena.{arena}.dirty_decay_ms\0").as_bytes().name().write(decay_ms);
    }
}
