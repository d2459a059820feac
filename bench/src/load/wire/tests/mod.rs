//! Tests of the HTTP/2 client against scripted frames and against a server made with `h2`.

mod calls;
mod errors;
mod fixture;
mod fuzz;
mod headers;
mod real;
mod windows;
