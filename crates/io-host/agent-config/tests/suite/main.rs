//! The integration tests of `agent-config`, in one program so that they are compiled and linked once.

mod addresses;
mod files;
mod flags;
mod harness;
mod settings;
mod syntax;
