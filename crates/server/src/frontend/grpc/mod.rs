//! The gRPC protocol: headers, frames, deadlines and status. Knows no service.

pub(crate) mod body;
pub(crate) mod consistency;
pub(crate) mod content;
pub(crate) mod deadline;
pub(crate) mod frame;
pub(crate) mod leader;
pub(crate) mod lists;
pub(crate) mod trailers;

use crate::auth::call::Call;
use crate::auth::status::mismatch;

/// The call that the connection has authenticated for this request.
pub(crate) fn call_of<T>(request: &tonic::Request<T>) -> Result<Call, tonic::Status> {
    request.extensions().get().cloned().ok_or_else(mismatch)
}
