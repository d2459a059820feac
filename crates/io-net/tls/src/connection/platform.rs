//! The platform-specific way to give a directory a path that fits in a Unix socket address.

#[cfg(all(target_os = "linux", not(feature = "portable")))]
pub(crate) use linux::*;
#[cfg(any(not(target_os = "linux"), feature = "portable"))]
pub(crate) use portable::*;

#[cfg(all(target_os = "linux", not(feature = "portable")))]
mod linux {
    use std::fs::{File, read_link};
    use std::io;
    use std::os::fd::AsRawFd;
    use std::path::{Path, PathBuf};

    /// The maximum length of a path in a Unix socket address (see unix(7)).
    pub(crate) const PATH_BYTES_MAX: usize = 107;

    /// A path to a directory that leads through an open file descriptor.
    #[derive(Debug)]
    pub(crate) struct Alias {
        pub(crate) path: PathBuf,
        folder: File,
    }

    impl Alias {
        pub(crate) fn of(folder: &Path) -> io::Result<Self> {
            let folder = File::open(folder)?;
            // Use the process ID instead of `self`, so that other processes can also follow the path.
            let process = Path::new("/proc").join(read_link("/proc/self")?);
            Ok(Self { path: process.join(format!("fd/{}", folder.as_raw_fd())), folder })
        }

        pub(crate) fn into_descriptor(self) -> Option<File> {
            Some(self.folder)
        }
    }
}

#[cfg(any(not(target_os = "linux"), feature = "portable"))]
mod portable {
    use std::fs::{File, remove_file};
    use std::hash::{BuildHasher, RandomState};
    use std::io;
    use std::os::unix::fs::symlink;
    use std::path::{Path, PathBuf};

    /// The maximum length of a path in a Unix socket address on macOS and the BSDs.
    pub(crate) const PATH_BYTES_MAX: usize = 103;

    /// A temporary symlink to a directory, which is removed on drop.
    #[derive(Debug)]
    pub(crate) struct Alias {
        pub(crate) path: PathBuf,
    }

    impl Alias {
        pub(crate) fn of(folder: &Path) -> io::Result<Self> {
            // Do not use TMPDIR, which may itself be too long. Other users cannot redirect the symlink:
            // creating it fails if the name exists, and the sticky bit on /tmp protects it afterwards.
            let path =
                PathBuf::from(format!("/tmp/trimaran-{:x}", RandomState::new().hash_one(())));
            symlink(folder.canonicalize()?, &path)?;
            Ok(Self { path })
        }

        /// Removes the symlink. Nothing searches for sockets on these systems, and a symlink that
        /// lived as long as the listener would be left behind whenever a node is killed.
        pub(crate) fn into_descriptor(self) -> Option<File> {
            None
        }
    }

    impl Drop for Alias {
        fn drop(&mut self) {
            _ = remove_file(&self.path);
        }
    }
}
