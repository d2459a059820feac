//! Counts and times gRPC calls by method and status code. All labels are constants, because series
//! are kept forever and must not be created from client-supplied paths.

use super::recent::RecentLoad;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::Registry;
use proto::CALLS;
use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};
use std::time::Instant;

/// The labels that identify a gRPC method.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct CallName {
    service: &'static str,
    method: &'static str,
    kind: &'static str,
}

const UNKNOWN: CallName = CallName { service: "unknown", method: "unknown", kind: "unary" };

/// The names of the gRPC status codes, indexed by code.
const CODES: [&str; 17] = [
    "OK",
    "Canceled",
    "Unknown",
    "InvalidArgument",
    "DeadlineExceeded",
    "NotFound",
    "AlreadyExists",
    "PermissionDenied",
    "ResourceExhausted",
    "FailedPrecondition",
    "Aborted",
    "OutOfRange",
    "Unimplemented",
    "Internal",
    "Unavailable",
    "DataLoss",
    "Unauthenticated",
];
const OK: i32 = 0;
const CANCELED: i32 = 1;
const FAILED_PRECONDITION: i32 = 9;

/// The status codes that alerts treat as server failures. Their series are created up front,
/// because Prometheus does not detect an increase in a series that starts at 1.
const FAILURES: [i32; 7] = [2, 4, 8, 9, 13, 14, 15];

type Labels<const N: usize> = [(&'static str, &'static str); N];

/// The metrics of all methods.
#[derive(Debug)]
pub(crate) struct CallMeters {
    families: Arc<Families>,
    known: Vec<Arc<CallMeter>>,
    unknown: Arc<CallMeter>,
}

#[derive(Debug)]
struct Families {
    started: Family<Labels<3>, Counter>,
    handled: Family<Labels<4>, Counter>,
    seconds: Family<Labels<3>, Histogram>,
}

/// The metrics of one method.
#[derive(Debug)]
pub(crate) struct CallMeter {
    name: CallName,
    families: Arc<Families>,
    started: Counter,
    succeeded: Counter,
    /// The dashboard's load statistics. Only set for KV and Lease calls.
    recent: Option<Arc<RecentLoad>>,
    /// The latency histogram. It has many series, so it is only created on the first call.
    seconds: OnceLock<Histogram>,
}

/// A call in progress. It is counted as handled when dropped, including when its connection closes.
#[derive(Debug)]
pub(crate) struct CountedCall {
    meter: Arc<CallMeter>,
    began: Instant,
    /// The call's gRPC status code, which is `Canceled` until it is set.
    pub(crate) code: i32,
}

impl CallMeters {
    pub(super) fn new(recent: &Arc<RecentLoad>) -> Self {
        // 0.25 ms, doubled 15 times.
        let seconds = Family::<_, _>::new_with_constructor(|| {
            Histogram::new(exponential_buckets(0.00025, 2.0, 16))
        });
        let families =
            Arc::new(Families { started: Family::default(), handled: Family::default(), seconds });
        let meter = |name: CallName| {
            FAILURES.into_iter().for_each(|code| drop(families.handled(name, code)));
            let started = families.started.get_or_create(&labels(name)).clone();
            let succeeded = families.handled(name, OK);
            let families = Arc::clone(&families);
            Arc::new(CallMeter {
                name,
                families,
                started,
                succeeded,
                recent: ["etcdserverpb.KV", "etcdserverpb.Lease"]
                    .contains(&name.service)
                    .then(|| Arc::clone(recent)),
                seconds: OnceLock::new(),
            })
        };
        let known =
            CALLS.iter().map(|&(service, method, kind)| meter(CallName { service, method, kind }));
        Self { known: known.collect(), unknown: meter(UNKNOWN), families }
    }

    pub(super) fn register(&self, to: &mut Registry) {
        let Families { started, handled, seconds } = &*self.families;
        to.register(
            "grpc_server_started",
            "Total number of RPCs started on the server",
            started.clone(),
        );
        to.register(
            "grpc_server_handled",
            "Total number of RPCs completed on the server, regardless of success or failure",
            handled.clone(),
        );
        to.register(
            "grpc_server_handling_seconds",
            "Latency of unary RPCs handled by the server, in seconds",
            seconds.clone(),
        );
    }

    /// Returns the metrics for the method with this path.
    pub(crate) fn of(&self, path: &str) -> &Arc<CallMeter> {
        let Some((service, method)) = path.strip_prefix('/').and_then(|it| it.split_once('/'))
        else {
            return &self.unknown;
        };
        let found =
            self.known.iter().find(|it| it.name.method == method && it.name.service == service);
        found.unwrap_or(&self.unknown)
    }
}

impl Families {
    fn handled(&self, name: CallName, code: i32) -> Counter {
        let code =
            usize::try_from(code).ok().and_then(|code| CODES.get(code)).unwrap_or(&"Unknown");
        let [kind, service, method] = labels(name);
        self.handled.get_or_create(&[kind, service, method, ("grpc_code", code)]).clone()
    }
}

const fn labels(CallName { service, method, kind }: CallName) -> Labels<3> {
    [("grpc_type", kind), ("grpc_service", service), ("grpc_method", method)]
}

impl CallMeter {
    pub(crate) fn begin(self: &Arc<Self>) -> CountedCall {
        self.started.inc();
        CountedCall { meter: Arc::clone(self), began: Instant::now(), code: CANCELED }
    }
}

impl CountedCall {
    /// Returns `unary`, `server_stream` or `bidi_stream`, or `None` for an unknown method.
    pub(crate) fn kind(&self) -> Option<&'static str> {
        (self.meter.name != UNKNOWN).then_some(self.meter.name.kind)
    }
}

impl Drop for CountedCall {
    fn drop(&mut self) {
        let CallMeter { name, families, succeeded, recent, seconds, .. } = &*self.meter;
        match self.code {
            OK => succeeded.inc(),
            code => families.handled(*name, code).inc(),
        };
        if name.kind == "unary" {
            let seconds =
                seconds.get_or_init(|| families.seconds.get_or_create(&labels(*name)).clone());
            let took = self.began.elapsed();
            seconds.observe(took.as_secs_f64());
            if let Some(recent) = recent {
                recent.requests.observe(took);
                if FAILURES.contains(&self.code) && self.code != FAILED_PRECONDITION {
                    recent.errors.fetch_add(1, Ordering::Relaxed);
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_known_grpc_methods_get_their_own_labels() {
        let meters = CallMeters::new(&Arc::default());
        assert_eq!(
            meters.of("/etcdserverpb.Watch/Watch").name,
            CallName { service: "etcdserverpb.Watch", method: "Watch", kind: "bidi_stream" }
        );
        for path in ["", "/", "/etcdserverpb.KV/Nothing", "/no.such.Service/Range", "x/y/z"] {
            assert_eq!(meters.of(path).begin().kind(), None, "{path}");
        }
    }
}
