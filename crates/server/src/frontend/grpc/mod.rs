//! FIXME: what belongs here, and what it may use.

pub(crate) mod body;
pub(crate) mod content;
pub(crate) mod deadline;
pub(crate) mod frame;
pub(crate) mod status;
pub(crate) mod leader;
pub(crate) mod trailers;

