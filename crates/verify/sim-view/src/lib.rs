//! Presents simulation results as diagrams, protocol comparisons and JSON. Nothing in this crate
//! affects a run.

pub mod figures;
pub mod json;
pub mod picture;
pub mod side_by_side;
pub mod words;
