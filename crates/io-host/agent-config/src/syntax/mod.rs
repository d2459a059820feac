//! Parses JSON and HCL into a common syntax tree with line numbers. This module is independent of
//! any particular setting.

mod hcl;
mod json;
mod token;
mod tree;

pub(crate) use hcl::parse as parse_hcl;
pub(crate) use json::parse as parse_json;
pub(crate) use tree::{Entry, Node, Value};
