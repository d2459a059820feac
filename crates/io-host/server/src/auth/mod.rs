//! Authentication and auditing. This module is the only path from a front end to the lane. Uses
//! `lane` and the folders that it uses.
//!
//! The `gate` and its `authenticator` turn credentials into a `call`, which builds requests. The
//! `dispatcher` only submits requests that were built this way. No other module can act with the
//! node's own permissions or issue a token. This module does so for the fixed queries in `probe`,
//! for logins in `users`, and to list a lease's keys for the `audit` log.

pub(crate) mod audit;
pub(crate) mod authenticator;
pub(crate) mod call;
pub(crate) mod dispatcher;
pub(crate) mod gate;
pub(crate) mod ordered;
pub(crate) mod probe;
pub(crate) mod service;
pub(crate) mod settings;
pub(crate) mod status;
pub(crate) mod users;
