//! The only way from a front end to the lane. Uses `lane` and the folders that it uses.
//!
//! The `gate` and its `authenticator` turn credentials into a `call`, a call builds requests, and the `dispatcher` submits no
//! others. Only this folder can act as the node or issue a token: it does so for the fixed questions of a `probe`, for
//! the logins in `users`, and to list a lease's keys for the `audit` log.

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
