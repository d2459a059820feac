//! Integration tests for `placement`, combined into one binary so that they are only compiled and
//! linked once.

mod plan;
