//! The integration tests for `agent-config`. They share one binary so that they are compiled and
//! linked only once.

mod addresses;
mod files;
mod flags;
mod harness;
mod settings;
mod syntax;
