//! FIXME: what belongs here, and what it may use.

pub(crate) mod connection;
pub(crate) mod count;
pub(crate) mod pieces;
pub(crate) mod relay;
pub(crate) mod response;
pub(crate) mod routes;
pub(crate) mod unary;

