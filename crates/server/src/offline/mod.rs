//! Tools that work on data directories while no server runs. Uses `os` and `config`.

pub mod backup;
pub mod rescue;
