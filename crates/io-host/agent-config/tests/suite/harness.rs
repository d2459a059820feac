//! Provides temporary directories and helpers for loading a configuration from a string.

#![allow(clippy::unwrap_used, reason = "a panic is a test's message")]

use std::fs;
use std::path::PathBuf;
use std::sync::atomic::{AtomicUsize, Ordering};

use agent_config::{Config, Sources};

/// A temporary directory that is deleted on drop.
pub(crate) struct Directory(pub(crate) PathBuf);

impl Directory {
    pub(crate) fn with(files: &[(&str, &str)]) -> Self {
        static COUNT: AtomicUsize = AtomicUsize::new(0);
        let number = COUNT.fetch_add(1, Ordering::Relaxed);
        let name = format!("trimaran-agent-config-{}-{number}", std::process::id());
        let directory = Self(std::env::temp_dir().join(name));
        fs::create_dir_all(&directory.0).unwrap();
        for (name, text) in files {
            directory.write(name, text);
        }
        directory
    }

    pub(crate) fn write(&self, name: &str, text: impl AsRef<[u8]>) {
        let path = self.0.join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }

    /// Loads the directory with additional flags. The directory is stripped from file paths in
    /// error messages.
    pub(crate) fn load(&self, flags: &[&str]) -> Result<Config, String> {
        let path = self.0.to_str().unwrap();
        let loaded = from_flags(&[flags, &["-config-dir", path]].concat());
        loaded.map_err(|error| error.replace(&format!("{path}/"), ""))
    }
}

impl Drop for Directory {
    fn drop(&mut self) {
        fs::remove_dir_all(&self.0).ok();
    }
}

pub(crate) fn from_flags(flags: &[&str]) -> Result<Config, String> {
    Sources::from_args(flags).and_then(|it| it.load()).map_err(|error| error.to_string())
}

pub(crate) fn hcl(text: &str) -> Result<Config, String> {
    Directory::with(&[("a.hcl", text)]).load(&[])
}

pub(crate) fn json(text: &str) -> Result<Config, String> {
    Directory::with(&[("a.json", text)]).load(&[])
}

#[track_caller]
pub(crate) fn assert_error(loaded: Result<Config, String>, start: &str) {
    let error = loaded.unwrap_err();
    assert!(error.starts_with(start), "expected `{start}`, got `{error}`");
}
