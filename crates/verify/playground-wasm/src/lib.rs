//! The exports of the playground's WebAssembly module.
//!
//! Requests and responses pass through one buffer. The caller sizes it with `reserve`, writes a
//! request to it, calls `respond`, and reads `length` bytes at `address`. If `respond` traps,
//! the buffer contains the panic message instead, and the instance must be discarded.
#![cfg(target_family = "wasm")]

use std::cell::RefCell;

thread_local! {
    static BUFFER: RefCell<Vec<u8>> = const { RefCell::new(Vec::new()) };
}

/// Resizes the buffer.
#[unsafe(no_mangle)]
pub extern "C" fn reserve(length: usize) {
    BUFFER.set(vec![0; length]);
}

/// Returns the address of the buffer.
#[unsafe(no_mangle)]
pub extern "C" fn address() -> *mut u8 {
    BUFFER.with_borrow_mut(Vec::as_mut_ptr)
}

/// Returns the length of the buffer.
#[unsafe(no_mangle)]
pub extern "C" fn length() -> usize {
    BUFFER.with_borrow(Vec::len)
}

/// Replaces the request in the buffer with its response.
#[unsafe(no_mangle)]
pub extern "C" fn respond() {
    std::panic::set_hook(Box::new(|panic| {
        let payload = panic.payload();
        let owned = payload.downcast_ref::<String>().map(String::as_str);
        let message = owned.or(payload.downcast_ref::<&str>().copied());
        BUFFER.set(message.unwrap_or_default().into());
    }));
    BUFFER.set(playground::respond(&BUFFER.take()).into_bytes());
}

/// Returns how far the last run got, in nanoseconds of simulated time.
#[unsafe(no_mangle)]
pub extern "C" fn progress() -> f64 {
    sim::run::progress().0 as f64
}
