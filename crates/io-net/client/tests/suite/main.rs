//! The integration tests of `client`, in one program so that they are compiled and linked once.

mod member;
mod outcome;
mod readme;
