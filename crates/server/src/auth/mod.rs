//! FIXME: what belongs here, and what it may use.

pub(crate) mod audit;
pub(crate) mod keys;
pub(crate) mod authenticator;
pub(crate) mod dispatcher;
pub(crate) mod failure;
pub(crate) mod keyspace;
pub(crate) mod call;
pub(crate) mod logins;

