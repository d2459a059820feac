//! Reads large values from a surviving data directory on demand, so that the whole store does not
//! have to fit in memory.

use alloc::boxed::Box;

use alloc::string::String;
use core::cell::RefCell;
use core::fmt;
use journal::checkpoint::ValueFiles;
use journal::disk::Disk;
use model::value::ValueNeeds;

/// Read-only access to the large values in one data directory.
pub(super) struct SurvivingValues {
    pub(super) node: String,
    pub(super) disk: RefCell<Box<dyn Disk>>,
    pub(super) files: ValueFiles,
}

impl SurvivingValues {
    /// Loads the missing values, which stay in memory until the result is dropped. Returns `None`
    /// if any of them cannot be read.
    pub(super) fn load(&self, needs: ValueNeeds) -> Option<ValueNeeds> {
        node::job::read_values(&mut **self.disk.borrow_mut(), &self.files, needs)
    }
}

impl fmt::Debug for SurvivingValues {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SurvivingValues").field("node", &self.node).finish_non_exhaustive()
    }
}
