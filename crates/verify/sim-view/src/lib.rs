//! Presents the simulator's results: diagrams, protocol comparisons and JSON. Nothing here affects a run.

pub mod figures;
pub mod json;
pub mod picture;
pub mod side_by_side;
pub mod words;
