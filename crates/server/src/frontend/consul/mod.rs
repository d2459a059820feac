//! Serves Consul's clients. `http` is the API below `/v1/`, with `blocking` for its long reads; `checks` runs health checks,
//! and `dns` answers queries. `service` has what they share.

mod blocking;
mod checks;
mod dns;
mod http;
mod service;

pub(super) use service::ConsulService;
