//! Reads the boot ID and the default route, which are only known on Linux.

#[cfg(all(target_os = "linux", not(feature = "portable")))]
pub(crate) use linux::*;
#[cfg(any(not(target_os = "linux"), feature = "portable"))]
pub(crate) use portable::*;

#[cfg(all(target_os = "linux", not(feature = "portable")))]
mod linux {
    pub(crate) fn boot_id() -> std::io::Result<String> {
        let text = std::fs::read_to_string("/proc/sys/kernel/random/boot_id")?;
        Ok(text.trim().to_owned())
    }

    /// Returns the name of the interface used by the default route. Linux sorts routes to the same
    /// destination by metric, so the first match is the preferred route.
    pub(crate) fn default_route() -> Option<String> {
        let routes = std::fs::read_to_string("/proc/net/route").ok()?;
        routes.lines().find_map(|line| {
            match line.split_whitespace().collect::<Vec<_>>().as_slice() {
                [name, "00000000", _, _, _, _, _, "00000000", ..] => Some((*name).to_owned()),
                _ => None,
            }
        })
    }
}

#[cfg(any(not(target_os = "linux"), feature = "portable"))]
mod portable {
    use std::io;

    pub(crate) fn boot_id() -> io::Result<String> {
        Err(io::Error::new(io::ErrorKind::Unsupported, "the boot ID is only available on Linux"))
    }

    pub(crate) fn default_route() -> Option<String> {
        None
    }
}
