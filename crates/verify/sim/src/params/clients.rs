//! The parameters of the theme `clients`.

use core::fmt;
use core::time::Duration;

/// The cluster that the client core has to follow.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ClientsParams {
    /// The voters. Each is replaced once.
    pub members: usize,
    /// How often a member hangs, crashes or is cut off.
    pub faults: u64,
    /// For how long a member accepts an auth token that it does not see; `None` if clients need none.
    pub token_ttl: Option<Duration>,
    /// Whether a connection to a machine without a process times out. Otherwise it is refused.
    pub are_dead_addresses_silent: bool,
    /// Whether some connections break between a write and its response.
    pub loses_responses: bool,
}

impl fmt::Display for ClientsParams {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "  script {} members are replaced among {} faults", self.members, self.faults)?;
        if let Some(ttl) = self.token_ttl {
            write!(f, ", tokens last {ttl:?}")?;
        }
        if self.are_dead_addresses_silent {
            f.write_str(", dead addresses are silent")?;
        }
        if self.loses_responses {
            f.write_str(", responses are lost")?;
        }
        Ok(())
    }
}
