//! The integration tests of `placement`, in one program so that they are compiled and linked once.

mod plan;
