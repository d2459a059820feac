//! Integration tests for `explore`. They share one binary so that they are only compiled and linked
//! once.

mod installs;
mod mutants;
mod short;
