//! The error categories that the load generator counts.

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum CallError {
    Connect,
    Connection,
    /// The server reset the stream.
    Reset,
    /// An HTTP status other than 200.
    Http(u16),
    /// A gRPC status other than OK.
    Status(u16),
    BadResponse,
    NoKey,
    /// No response arrived before the deadline.
    Unfinished,
    MissedEvent,
    /// A watch delivered events out of order, or was cancelled.
    Watch,
}

impl std::error::Error for CallError {}

impl From<h2::Error> for CallError {
    fn from(error: h2::Error) -> Self {
        if error.is_reset() { Self::Reset } else { Self::Connection }
    }
}

/// The names of gRPC's status codes.
const CODES: [&str; 17] = [
    "ok",
    "cancelled",
    "unknown",
    "invalid argument",
    "deadline exceeded",
    "not found",
    "already exists",
    "permission denied",
    "resource exhausted",
    "failed precondition",
    "aborted",
    "out of range",
    "unimplemented",
    "internal",
    "unavailable",
    "data loss",
    "unauthenticated",
];

impl std::fmt::Display for CallError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Connect => f.write_str("connection failed"),
            Self::Connection => f.write_str("connection lost"),
            Self::Reset => f.write_str("stream reset"),
            Self::Http(status) => write!(f, "http {status}"),
            Self::Status(code) => match CODES.get(usize::from(*code)) {
                Some(name) => f.write_str(name),
                None => write!(f, "grpc-status {code}"),
            },
            Self::BadResponse => f.write_str("invalid response"),
            Self::NoKey => f.write_str("no such key"),
            Self::Unfinished => f.write_str("unfinished"),
            Self::MissedEvent => f.write_str("missed events"),
            Self::Watch => f.write_str("watch failed"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::CallError;

    #[test]
    fn grpc_status_codes_are_displayed_by_name() {
        assert_eq!(CallError::Status(14).to_string(), "unavailable");
        assert_eq!(CallError::Status(16).to_string(), "unauthenticated");
        assert_eq!(CallError::Status(99).to_string(), "grpc-status 99");
    }
}
