//! Reads large values from a surviving directory when they are needed, so that a store need not fit in memory.

use alloc::boxed::Box;

use alloc::string::String;
use core::cell::RefCell;
use core::fmt;
use journal::checkpoint::ValueFiles;
use journal::disk::Disk;
use model::value::ValueNeeds;

/// The large values in one directory. It is only read.
pub(super) struct SurvivingValues {
    pub(super) node: String,
    pub(super) disk: RefCell<Box<dyn Disk>>,
    pub(super) files: ValueFiles,
}

impl SurvivingValues {
    /// Reads the missing values. They stay in memory while the result is held. `None` if one cannot be read.
    pub(super) fn load(&self, needs: ValueNeeds) -> Option<ValueNeeds> {
        node::job::read_values(&mut **self.disk.borrow_mut(), &self.files, needs)
    }
}

impl fmt::Debug for SurvivingValues {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SurvivingValues").field("node", &self.node).finish_non_exhaustive()
    }
}
