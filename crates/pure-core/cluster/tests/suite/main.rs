//! The integration tests of `cluster`, in one program so that they are compiled and linked once.

mod plan;
