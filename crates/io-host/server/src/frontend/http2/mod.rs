//! Serves HTTP/2 connections. The hot KV calls go directly to the lane, and all other requests are
//! routed to `etcd`, `admin` and `http`.

pub(crate) mod connection;
pub(crate) mod encoder;
mod health;
mod pieces;
pub(crate) mod relay;
pub(crate) mod response;
pub(crate) mod routes;
pub(crate) mod unary;
