//! The way from a front end to the lane: authentication, the audit log and the dispatcher. Uses `lane` and the folders
//! that it uses.

pub(crate) mod audit;
pub(crate) mod authenticator;
pub(crate) mod call;
pub(crate) mod dispatcher;
pub(crate) mod failure;
mod keys;
pub(crate) mod keyspace;
pub(crate) mod logins;
pub(crate) mod status;
