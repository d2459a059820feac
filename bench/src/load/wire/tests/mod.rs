//! Tests the HTTP/2 client against scripted frames and against a real `h2` server.

mod calls;
mod errors;
mod fixture;
mod fuzz;
mod headers;
mod real;
mod windows;
