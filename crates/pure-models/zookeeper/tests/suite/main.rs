//! The integration tests of `zookeeper`, in one program so that they are compiled and linked once.

mod model;
