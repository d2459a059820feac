//! The binary `trimaran`. Its code is a library, because Cargo compiles a library together with its dependencies, and
//! a binary only after them.

/// Several threads allocate and free requests at once, which is slow with the system allocator.
/// `.cargo/config.toml` configures it.
#[cfg(feature = "jemalloc")]
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

fn main() -> std::process::ExitCode {
    trimaran::main()
}
