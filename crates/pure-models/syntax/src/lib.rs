//! Parses HCL and JSON into one syntax tree, for Consul's configuration files and ACL policies.
//! This crate is independent of any particular setting.
#![cfg_attr(not(test), no_std)]

extern crate alloc;

mod hcl;
mod json;
mod token;
mod tree;

pub use hcl::parse as parse_hcl;
pub use json::parse as parse_json;
pub use tree::{DEPTH_MAX, Entry, Node, SyntaxError, Value};

/// Returns true if a text that may be in either format is JSON.
#[must_use]
pub fn is_json(text: &str) -> bool {
    text.trim_start().starts_with('{')
}
