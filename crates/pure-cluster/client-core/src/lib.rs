//! Decides for the library, the commands, the proxy and the agent where a call goes, and what follows a failure
//! (docs/decisions/0096-client-core.md).
//!
//! While a majority serves, no lease, lock or watch may end. That depends on timers, failures and changes of members in
//! every order, so nothing here has a socket, a clock or a lock, and the simulator can run it.
//!
//! [`Members`], [`Login`] and [`Writers`] are what the activities of one client share. Each activity is a state machine
//! that borrows them for one `step`: a [`Call`], a [`Discovery`], a [`NumberedWrite`], a [`ResumingWatch`] or a
//! [`Renewal`]. A machine with a `deadline` must get a tick at that time.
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
pub use call::outage::{RETRY_PAUSE, repetition_time};
pub use call::plan::{CallPlan, Placement, Repeat};
pub use call::{Attempt, Call, CallAction, CallEvent, RETRY_TIME};
pub use copy::{CopyAttempt, CopySearch};
pub use discovery::identity::IdentitySurvey;
pub use discovery::{Credentials, Discovery, DiscoveryAction, DiscoveryEvent, Interest};
pub use lease::{LeaseValidity, Renewal, RenewalAction, RenewalEvent};
pub use login::{Login, LoginAction, LoginTurn, Relogin};
pub use members::balancer::ExtraAttempts;
pub use members::cache::{DEFAULT_KEYSPACE, DISCOVERY_INTERVAL};
pub use members::listing::{MemberListing, MemberProbe, ProbeAnswer};
pub use members::load::LoadReport;
pub use members::member::{Link, MemberKey, Target};
pub use members::policy::{Policy, UnknownPolicy};
pub use members::shards::{ShardChoice, ShardLayout};
pub use members::table::{Members, Profile};
pub use revert::{KeyOutcome, KeyRevert, Mistake};
pub use watch::{ResumingWatch, WatchAction, WatchCursor, WatchInput};
pub use writer::{NumberedWrite, WriteAction, WriteEvent, Writers, no_op_write};
