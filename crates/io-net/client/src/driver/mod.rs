//! Runs the state machines of `client_core` on Tokio, for the library, the commands and the proxy. Uses no other folder.

mod clock;
mod members;
mod session;

pub use clock::{instant, now, within};
pub use members::{ServedCall, SharedMembers, random_seed};
pub use session::{SessionRepair, SessionState};

/// Why an attempt of a gRPC call failed.
pub type Failure = client_core::Failure<tonic::Status>;

/// The metadata key by which a proxy marks a list of members. The client then calls none of them directly.
pub const PROXIED: &str = "trimaran-proxied";

/// The id of the member that has refused an auth token with this status.
#[must_use]
pub fn refusing_member(status: &tonic::Status) -> Option<u64> {
    status.metadata().get(proto::metadata::MEMBER)?.to_str().ok()?.parse().ok()
}
