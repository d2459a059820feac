//! Routes a call to a member, and retries it where that is safe. Uses `balance` and `members`.

pub(crate) mod call;
pub(crate) mod read;
pub(crate) mod routing;
