//! Reads JSON and HCL into one tree whose values know their lines. Nothing here knows a setting.

mod hcl;
mod json;
mod token;
mod tree;

pub(crate) use hcl::parse as parse_hcl;
pub(crate) use json::parse as parse_json;
pub(crate) use tree::{Entry, Node, Value};
