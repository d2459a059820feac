//! The gRPC protocol: headers, frames, deadlines and status. Knows no service.

pub(crate) mod body;
pub(crate) mod consistency;
pub(crate) mod content;
pub(crate) mod deadline;
pub(crate) mod frame;
pub(crate) mod leader;
pub(crate) mod lists;
pub(crate) mod trailers;
