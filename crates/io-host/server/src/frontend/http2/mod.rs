//! Serves HTTP/2 connections: passes the frequent calls to the lane, and all others to `etcd`, `admin` and `http`.

pub(crate) mod connection;
pub(crate) mod encoder;
mod health;
mod pieces;
pub(crate) mod relay;
pub(crate) mod response;
pub(crate) mod routes;
pub(crate) mod unary;
