//! Integration tests for `zookeeper`. They form a single binary, so that they are compiled and
//! linked only once.

mod model;
