//! The platform-specific ways to detect how much memory is available.

#[cfg(all(target_os = "linux", not(feature = "portable")))]
pub(crate) use linux::*;
#[cfg(any(not(target_os = "linux"), feature = "portable"))]
pub(crate) use portable::*;

#[cfg(all(target_os = "linux", not(feature = "portable")))]
mod linux {
    use std::fs;
    use std::path::Path;

    pub(crate) fn memory_limit() -> Option<u64> {
        limit_under(Path::new("/"))
    }

    fn limit_under(root: &Path) -> Option<u64> {
        let read = |path: &Path| fs::read_to_string(root.join(path)).ok();
        let machine = read("proc/meminfo".as_ref())?;
        let kibibytes = machine.lines().find_map(|line| line.strip_prefix("MemTotal:"))?;
        let mut lowest =
            kibibytes.trim().strip_suffix(" kB")?.parse::<u64>().ok()?.checked_mul(1024)?;
        // Lines look like `0::/system.slice/trimaran.service` in cgroup v2, and `4:memory:/docker/4f1c`
        // in cgroup v1.
        for line in read("proc/self/cgroup".as_ref()).unwrap_or_default().lines() {
            let mut fields = line.splitn(3, ':').skip(1);
            let (mount, file) = match fields.next() {
                Some("") => ("sys/fs/cgroup", "memory.max"),
                Some(controllers) if controllers.split(',').any(|it| it == "memory") => {
                    ("sys/fs/cgroup/memory", "memory.limit_in_bytes")
                }
                _ => continue,
            };
            // The limits of all ancestor cgroups apply. A container sees its own cgroup at the root of
            // the mount.
            for group in
                Path::new(fields.next().unwrap_or_default().trim_start_matches('/')).ancestors()
            {
                let text = read(&Path::new(mount).join(group).join(file));
                lowest = text
                    .and_then(|text| text.trim().parse().ok())
                    .map_or(lowest, |it: u64| it.min(lowest));
            }
        }
        Some(lowest)
    }

    #[cfg(test)]
    mod tests {
        use super::*;

        #[test]
        fn memory_limit_is_the_minimum_of_the_machine_and_enclosing_cgroups() {
            let root = std::env::temp_dir().join(format!("trimaran-cgroup-{}", std::process::id()));
            let write = |path: &str, text: &str| {
                fs::create_dir_all(root.join(path).parent().unwrap()).unwrap();
                fs::write(root.join(path), text).unwrap();
            };
            assert_eq!(limit_under(&root), None);
            write("proc/meminfo", "MemTotal:       8 kB\n");
            assert_eq!(limit_under(&root), Some(8192));
            write("proc/self/cgroup", "0::/slice/unit\n");
            write("sys/fs/cgroup/slice/unit/memory.max", "max\n");
            write("sys/fs/cgroup/slice/memory.max", "5000\n");
            assert_eq!(limit_under(&root), Some(5000));
            write("proc/self/cgroup", "5:cpu:/\n4:memory:/docker/4f1c\n");
            write("sys/fs/cgroup/memory/memory.limit_in_bytes", "3000\n");
            assert_eq!(limit_under(&root), Some(3000));
            fs::remove_dir_all(&root).unwrap();
        }
    }
}

#[cfg(any(not(target_os = "linux"), feature = "portable"))]
mod portable {
    use sysinfo::{MemoryRefreshKind, System};

    pub(crate) fn memory_limit() -> Option<u64> {
        let mut system = System::new().ok()?;
        system.refresh_memory_specifics(MemoryRefreshKind::nothing().with_ram());
        Some(system.total_memory()).filter(|bytes| *bytes > 0)
    }
}
