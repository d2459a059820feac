//! Builds the static playground, which runs the simulator in the browser as WebAssembly.

use super::book::{OUTPUT, PLAYGROUND};
use super::platforms::oldest_toolchain;
use std::fs;
use std::path::Path;
use xtask::{Result, shell};

const TARGET: &str = "wasm32-unknown-unknown";

/// Writes the page and its module into the book.
pub(crate) fn build() -> Result {
    // A simulation needs more than the default stack of 1 MiB. By default, the linker also pads every
    // address to five bytes.
    let line = format!(
        "cargo rustc --locked --package playground-wasm --features mutants --crate-type cdylib \
         --profile wasm --target {TARGET} -- -C link-arg=-zstack-size=8388608 \
         -C link-arg=--compress-relocations"
    );
    let mut cargo = shell::command(&line);
    if !Path::new(shell::output(&format!("rustc --print target-libdir --target {TARGET}"))?.trim())
        .is_dir()
    {
        // The toolchain that `.ci/install` provides has this target.
        let hint =
            |_| format!("Rust's {TARGET} target is missing\n  try: rustup target add {TARGET}");
        cargo.env("RUSTC", oldest_toolchain().map_err(hint)?.join("rustc"));
    }
    println!("$ {line}");
    shell::execute(&mut cargo)?;

    let page = shell::root().join(OUTPUT).join(PLAYGROUND);
    fs::create_dir_all(page.parent().ok_or("the page has no directory")?)?;
    let module = shell::target()?.join(TARGET).join("wasm/playground_wasm.wasm");
    fs::copy(module, page.with_file_name("playground.wasm"))?;
    fs::write(&page, shell::output("cargo playground --static-page")?)?;
    println!("playground: wrote {OUTPUT}/{PLAYGROUND}; open it through a web server");
    Ok(())
}
