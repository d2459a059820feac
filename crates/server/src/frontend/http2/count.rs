//! Counts completed calls by method and status code.

use super::unary::Method;
use crate::frontend::grpc::trailers::code_name;
use crate::metrics::{Handled, Metrics};
use api::etcd::error::Code;
use prometheus_client::metrics::counter::Counter;
use proto::CALLS;
use std::sync::Arc;

/// The labels of all unknown calls. Labels are kept for ever, so they must not come from the client's path.
const UNKNOWN: (&str, &str, &str) = ("unknown", "unknown", "unary");

/// The path prefix of the KV service.
pub(super) const KV: &str = "/etcdserverpb.KV/";

/// Counts calls as they end.
#[derive(Clone, Debug)]
pub(crate) struct CallCounter {
    metrics: Arc<Metrics>,
    /// Cached counters for successful hot calls.
    succeeded: [Counter; Method::ALL.len()],
}

impl CallCounter {
    pub(crate) fn new(metrics: Arc<Metrics>) -> Self {
        let succeeded = Method::ALL.map(|method| metrics.handled(&hot(method, Code::Ok)));
        Self { metrics, succeeded }
    }

    /// Counts a hot call.
    pub(super) fn hot(&self, method: Method, code: Code) {
        match (code, self.succeeded.get(method as usize)) {
            (Code::Ok, Some(counter)) => drop(counter.inc()),
            _ => drop(self.metrics.handled(&hot(method, code)).inc()),
        }
    }

    /// Counts any other call, with its numeric gRPC code.
    pub(super) fn other(&self, path: &str, code: i32) {
        self.metrics.handled(&handled(named(path), code)).inc();
    }
}

/// Whether the call with this path is `unary`, a `server_stream` or a `bidi_stream`; `None` if there is no such call.
pub(super) fn kind(path: &str) -> Option<&'static str> {
    Some(named(path)).filter(|labels| *labels != UNKNOWN).map(|(_, _, kind)| kind)
}

/// The labels of the call with this path.
fn named(path: &str) -> (&'static str, &'static str, &'static str) {
    let parts = path.strip_prefix('/').and_then(|path| path.split_once('/'));
    let known = |(service, method)| {
        CALLS
            .iter()
            .find(|(its_service, its_method, _)| (*its_service, *its_method) == (service, method))
    };
    parts.and_then(known).copied().unwrap_or(UNKNOWN)
}

fn handled(
    (service, method, kind): (&'static str, &'static str, &'static str),
    code: i32,
) -> Handled {
    let (grpc_type, grpc_service, grpc_method) = (kind, service, method);
    Handled { grpc_type, grpc_service, grpc_method, grpc_code: code_name(code) }
}

fn hot(method: Method, code: Code) -> Handled {
    handled(("etcdserverpb.KV", method.name(), "unary"), code as i32)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_calls_that_there_are_have_labels_of_their_own() {
        assert_eq!(
            named("/etcdserverpb.Watch/Watch"),
            ("etcdserverpb.Watch", "Watch", "bidi_stream")
        );
        let snapshot = ("etcdserverpb.Maintenance", "Snapshot", "server_stream");
        assert_eq!(named("/etcdserverpb.Maintenance/Snapshot"), snapshot);
        for method in Method::ALL {
            let path = format!("/etcdserverpb.KV/{}", method.name());
            assert_eq!(named(&path), ("etcdserverpb.KV", method.name(), "unary"));
        }
        for path in ["", "/", "/etcdserverpb.KV/Nothing", "/no.such.Service/Range", "x/y/z"] {
            assert_eq!(named(path), UNKNOWN, "{path}");
        }
    }
}
