//! The integration tests of `api`, in one program so that they are compiled and linked once.

mod answer;
mod claim;
mod election;
mod kv;
mod lease;
mod strangers;
mod upkeep;
mod watch;
mod wire;
