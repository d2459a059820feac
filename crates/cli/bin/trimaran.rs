//! The binary `trimaran`. Its code is a library, because Cargo compiles a library together with its dependencies, and
//! a binary only after them.

use ingress::allocator::Allocator;

/// Optimised builds use jemalloc, because several threads allocate and free requests at once, which is slow with the
/// system allocator. The workspace's `.cargo/config.toml` configures it.
#[global_allocator]
static ALLOCATOR: Allocator = Allocator;

fn main() -> std::process::ExitCode {
    trimaran::main()
}
