//! Builds the static playground, which runs the simulator in the browser as WebAssembly.

use super::book::{OUTPUT, PLAYGROUND};
use super::platforms::require_target;
use std::fs;
use xtask::{Result, shell};

const TARGET: &str = "wasm32-unknown-unknown";

/// Writes the page and its module into the book.
pub(crate) fn build() -> Result {
    require_target(TARGET)?;
    // A simulation needs more than the default stack of 1 MiB. By default, the linker also pads every
    // address to five bytes.
    let line = format!(
        "cargo rustc --locked --package playground-wasm --features mutants --crate-type cdylib \
         --profile wasm --target {TARGET} -- -C link-arg=-zstack-size=8388608 \
         -C link-arg=--compress-relocations"
    );
    shell::run(&[], &line)?;

    let page = shell::root().join(OUTPUT).join(PLAYGROUND);
    fs::create_dir_all(page.parent().ok_or("the page has no directory")?)?;
    let module = shell::target()?.join(TARGET).join("wasm/playground_wasm.wasm");
    fs::copy(module, page.with_file_name("playground.wasm"))?;
    fs::write(&page, shell::output("cargo playground --static-page")?)?;
    println!("playground: wrote {OUTPUT}/{PLAYGROUND}; open it through a web server");
    Ok(())
}
