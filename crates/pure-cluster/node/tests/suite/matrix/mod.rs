//! The guarantee matrix. It tests each guarantee in docs/reference/guarantees.md for every
//! keyspace, entry point and cluster history.
//!
//! A row is a function that takes a [`Site`], which contains all keyspaces. [`rows`] generates one
//! test per row and [`History`]. The nodes run on one thread with simulated time. The matrix in the
//! `cli` crate adds the proxy, the wire protocols and real processes.

mod closed;
mod damaged_disk;
mod driver;
mod encryption;
mod fairness;
mod formats;
mod full_disk;
mod health;
mod lost_disk;
mod online_rebuild;
mod prompt;
mod quota;
mod rebuild;
mod repair;
mod server_list;
mod serving;
mod site;
mod transitions;

use driver::{Client, Keyspace};
use site::{EntryPoint, History, Site};

/// Generates a module for each row, with one test per history. All histories except the first are
/// long-running tests.
macro_rules! rows {
    ($($row:ident),* $(,)?) => {$(
        mod $row {
            use crate::matrix::{History, Site};

            #[test]
            fn bootstrapped() {
                super::$row(&mut Site::new(History::Bootstrapped));
            }

            #[test]
            #[ignore = "long"]
            fn grown() {
                super::$row(&mut Site::new(History::Grown));
            }

            #[test]
            #[ignore = "long"]
            fn shrunk() {
                super::$row(&mut Site::new(History::Shrunk));
            }

            #[test]
            #[ignore = "long"]
            fn restored() {
                super::$row(&mut Site::new(History::Restored));
            }

            #[test]
            #[ignore = "long"]
            fn encrypted() {
                super::$row(&mut Site::new(History::Encrypted));
            }

            #[test]
            #[ignore = "long"]
            fn rebuilt() {
                super::$row(&mut Site::new(History::Rebuilt));
            }
        }
    )*};
}
use rows;
