//! The matrix: each guarantee of docs/reference/guarantees.md, for every keyspace, way in and history of the cluster.
//!
//! A row is a function of a [`Site`], which has all keyspaces. [`rows`] makes a test of it for each [`History`]. The nodes
//! run in one thread with simulated time; the matrix of `cli` adds the proxy, the wire protocols and real processes.

mod closed;
mod damaged_disk;
mod driver;
mod encryption;
mod fairness;
mod formats;
mod full_disk;
mod health;
mod lost_disk;
mod prompt;
mod quota;
mod rebuild;
mod repair;
mod server_list;
mod serving;
mod site;
mod transitions;

use driver::{Client, Keyspace};
use site::{History, Site, WayIn};

/// Makes a module with one test for each history, for each of these rows. All histories but the first are long.
macro_rules! rows {
    ($($row:ident),* $(,)?) => {$(
        mod $row {
            use crate::matrix::{History, Site};

            #[test]
            fn as_founded() {
                super::$row(&mut Site::new(History::Founded));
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
