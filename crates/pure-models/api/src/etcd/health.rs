//! Builds responses for the gRPC health service.

use crate::etcd::error::{Code, Status};
use proto::health::HealthCheckResponse;
use proto::health::health_check_response::ServingStatus;

/// Returns the status of a service. Only the empty service name, which refers to the whole server,
/// is supported, since all services start and stop together.
fn known(service: &str, serving: bool) -> Option<ServingStatus> {
    let whole = if serving { ServingStatus::Serving } else { ServingStatus::NotServing };
    service.is_empty().then_some(whole)
}

/// Builds the response to `Check`.
pub fn check(service: &str, serving: bool) -> Result<HealthCheckResponse, Status> {
    // This message is defined by gRPC, so it has no etcd prefix.
    let unknown = Status::new(Code::NotFound, "unknown service");
    known(service, serving).map(response).ok_or(unknown)
}

/// Builds the response that `Watch` sends initially and on each change. An unknown service does not
/// end the stream, because it may be registered later.
#[must_use]
pub fn watch(service: &str, serving: bool) -> HealthCheckResponse {
    response(known(service, serving).unwrap_or(ServingStatus::ServiceUnknown))
}

fn response(status: ServingStatus) -> HealthCheckResponse {
    HealthCheckResponse { status: status.into() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn overall_health_is_serving_until_the_server_stops() {
        assert_eq!(check("", true).map(|it| it.status), Ok(1));
        assert_eq!(check("", false).map(|it| it.status), Ok(2));
        assert_eq!((watch("", true).status, watch("", false).status), (1, 2));
    }

    #[test]
    fn unknown_service_is_not_found_for_check_and_service_unknown_for_watch() {
        let rejected = check("etcdserverpb.KV", true).unwrap_err();
        assert_eq!((rejected.code, rejected.text.as_ref()), (Code::NotFound, "unknown service"));
        assert_eq!(watch("etcdserverpb.KV", true).status, 3);
    }
}
