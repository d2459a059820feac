//! Routes a call to a member, and retries it where that is safe. Uses `members`.

pub(crate) mod call;
pub(crate) mod routing;
