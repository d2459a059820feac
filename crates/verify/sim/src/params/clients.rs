//! The parameters of the `clients` theme.

use core::fmt;
use core::time::Duration;

/// The cluster and the faults that the client core is tested against.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ClientsParams {
    /// The number of voters. Each voter is replaced once.
    pub members: usize,
    /// The number of times that a member hangs, crashes or is isolated.
    pub faults: u64,
    /// How long a member accepts an auth token after it last saw the token. `None` if
    /// authentication is disabled.
    pub token_ttl: Option<Duration>,
    /// If true, connecting to a machine without a running node times out. Otherwise the connection
    /// is refused.
    pub are_dead_addresses_unresponsive: bool,
    /// Whether some connections break between a write and its response.
    pub loses_responses: bool,
}

impl fmt::Display for ClientsParams {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "  script    {} members are replaced, with {} faults in between",
            self.members, self.faults
        )?;
        if let Some(ttl) = self.token_ttl {
            write!(f, ", tokens expire after {ttl:?}")?;
        }
        if self.are_dead_addresses_unresponsive {
            f.write_str(", connections to dead members time out")?;
        }
        if self.loses_responses {
            f.write_str(", some responses are lost")?;
        }
        Ok(())
    }
}
