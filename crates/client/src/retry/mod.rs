//! Routes a call to a member, and runs its retries. Uses `balance` and `members`.

pub(crate) mod call;
pub(crate) mod driver;
pub(crate) mod read;
pub(crate) mod routing;
