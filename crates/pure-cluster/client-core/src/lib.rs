//! Routing, retry and failover logic shared by the client library, the CLI, the proxy and the agent
//! (docs/design/clients.md).
//!
//! A client must not lose a lease, lock or watch as long as the cluster has a quorum. This has to
//! hold for every interleaving of timers, failures and membership changes. The crate therefore uses
//! no sockets, clocks or locks, which lets the simulator run it deterministically. A *driver*
//! performs the I/O and feeds the results back in as events.
//!
//! [`Members`], [`Login`] and [`Writers`] hold the state that is shared across a client. Each
//! activity is a state machine that borrows this state for the duration of one `step`: a [`Call`],
//! a [`Discovery`], an [`IdempotentWrite`], a [`ResumingWatch`] or a [`Renewal`]. If a state machine
//! has a `deadline`, the driver must deliver a tick at that time.
#![cfg_attr(not(test), no_std)]

extern crate alloc;

mod call;
mod copy;
mod discovery;
mod lease;
mod login;
mod members;
mod revert;
mod watch;
mod writer;

pub use call::failure::{AttemptError, CallFailure, Failure, NO_LEADER, UNREACHABLE};
pub use call::outage::{RETRY_PAUSE, next_retry_at};
pub use call::plan::{CallPlan, Placement, Repeat};
pub use call::{Attempt, Call, CallAction, CallEvent, RETRY_TIME};
pub use copy::{CopyAttempt, CopySearch};
pub use discovery::identity::IdentitySurvey;
pub use discovery::{Credentials, Discovery, DiscoveryAction, DiscoveryEvent, Interest};
pub use lease::{LeaseValidity, Renewal, RenewalAction, RenewalEvent};
pub use login::{Login, LoginAction, LoginTurn, Relogin};
pub use members::balancer::ExtraAttempts;
pub use members::cache::{DEFAULT_KEYSPACE, DISCOVERY_INTERVAL};
pub use members::listing::{MemberListing, MemberProbe, ProbeResponse};
pub use members::load::LoadReport;
pub use members::member::{Link, MemberKey, Target};
pub use members::policy::{Policy, UnknownPolicy};
pub use members::shards::{ShardChoice, ShardLayout};
pub use members::table::{Members, Profile};
pub use revert::{KeyOutcome, KeyRevert, Mistake};
pub use watch::{ResumingWatch, WatchAction, WatchCursor, WatchInput};
pub use writer::{IdempotentWrite, WriteAction, WriteEvent, Writers, no_op_write};
