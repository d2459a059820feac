//! The integration tests of `server`, in one program so that they are compiled and linked once.

#[path = "../world/mod.rs"]
mod world;

mod backup;
mod callers;
mod disk;
mod faults;
mod full_disk;
mod keyspaces;
mod links;
mod locks;
mod one;
mod rights;
mod service;
mod three;
mod upkeep;
