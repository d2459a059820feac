//! Presents simulation results as the playground page, diagrams, protocol comparisons and JSON.
//! Nothing in this crate affects a run.

pub mod figures;
pub mod json;
pub mod page;
pub mod picture;
pub mod recording;
pub mod side_by_side;
pub mod words;
