//! The integration tests of `explore`, in one program so that they are compiled and linked once.

mod installs;
mod mutants;
mod short;
