//! FIXME: what belongs here, and what it may use.

pub mod figures;
pub mod json;
pub mod picture;
pub mod words;
pub mod side_by_side;

