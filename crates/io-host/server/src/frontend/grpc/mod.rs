//! The gRPC protocol layer: headers, frames, deadlines and statuses. It is independent of any
//! service.

pub(crate) mod body;
pub(crate) mod consistency;
pub(crate) mod content;
pub(crate) mod deadline;
pub(crate) mod frame;
pub(crate) mod leader;
pub(crate) mod lists;
pub(crate) mod trailers;
