//! Runs the `client_core` state machines on Tokio, for the client library, the CLI and the proxy.
//! Uses no other folder.

mod clock;
mod members;
mod session;

pub use clock::{instant, now, within};
pub use members::{ServedCall, SharedMembers, random_seed};
pub use session::{SessionRepair, SessionState};

/// The reason an attempt of a gRPC call failed.
pub type Failure = client_core::Failure<tonic::Status>;

/// The metadata key that a proxy sets on a member list. It tells the client not to connect to the
/// listed members directly.
pub const PROXIED: &str = "trimaran-proxied";

/// Returns the ID of the member that rejected an auth token, if `status` contains one.
#[must_use]
pub fn rejecting_member(status: &tonic::Status) -> Option<u64> {
    status.metadata().get(proto::metadata::MEMBER)?.to_str().ok()?.parse().ok()
}
