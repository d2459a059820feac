//! The integration tests for `client`, combined into one binary so that they are compiled and
//! linked only once.

mod member;
mod outcome;
mod readme;
