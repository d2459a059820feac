//! The platform that the packages are built for, and the tools needed to cross-compile for it.

use crate::check::platforms::require_target;
use std::env::consts::ARCH;
use xtask::Result;

pub(super) struct Target {
    /// The Rust target triple, such as `aarch64-unknown-linux-gnu`.
    pub(super) triple: String,
    /// The processor, using the Rust and GNU name (such as `x86_64`).
    processor: &'static str,
    /// The processor, using the Debian and OCI name (such as `amd64`).
    pub(super) architecture: &'static str,
}

impl Target {
    pub(super) fn parse(triple: &str) -> Result<Self> {
        let (processor, architecture) = match triple.split_once("-unknown-linux-") {
            Some(("x86_64", "gnu" | "musl")) => ("x86_64", "amd64"),
            Some(("aarch64", "gnu" | "musl")) => ("aarch64", "arm64"),
            _ => return Err(format!("packaging is not supported for {triple}").into()),
        };
        let target = Self { triple: triple.to_owned(), processor, architecture };
        if target.is_cross() && target.is_musl() {
            return Err(format!(
                "cross-compiling with musl is not supported\n  \
                 try: --target {processor}-unknown-linux-gnu"
            )
            .into());
        }
        Ok(target)
    }

    /// Returns the target for this machine. Prefers musl if it is installed, because even a static
    /// glibc dynamically loads the modules listed in `/etc/nsswitch.conf`.
    pub(super) fn host() -> Result<Self> {
        let musl = Self::parse(&format!("{ARCH}-unknown-linux-musl"))?;
        if require_target(&musl.triple).is_ok() {
            return Ok(musl);
        }
        Self::parse(&format!("{ARCH}-unknown-linux-gnu"))
    }

    pub(super) fn is_cross(&self) -> bool {
        self.processor != ARCH
    }

    pub(super) fn is_musl(&self) -> bool {
        self.triple.ends_with("musl")
    }

    /// Returns the name of a GNU tool, such as `strip`, that handles this target's binaries.
    pub(super) fn tool(&self, name: &str) -> String {
        if self.is_cross() { format!("{}-linux-gnu-{name}", self.processor) } else { name.into() }
    }

    /// Returns the emulator that runs this target's binaries, unless they run natively.
    pub(super) fn emulator(&self) -> Option<String> {
        self.is_cross().then(|| format!("qemu-{}", self.processor))
    }

    /// Returns the additional tools needed to cross-compile, with their installation commands.
    pub(super) fn cross_tools(&self) -> Vec<(String, String)> {
        let Some(emulator) = self.emulator() else { return Vec::new() };
        let compiler = format!(
            "apt-get install gcc-{}-linux-gnu libc6-dev-{}-cross",
            self.processor.replace('_', "-"),
            self.architecture
        );
        vec![(self.tool("gcc"), compiler), (emulator, "apt-get install qemu-user".into())]
    }
}
