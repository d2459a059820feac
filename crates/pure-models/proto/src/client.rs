//! Client stubs for all gRPC services. `generated/client.rs` invokes `stub!` once per service.

use crate::codec::{AnyCodec, Outgoing, decode_response, outgoing};
use prost::bytes::Bytes;
use tonic::body::Body;
use tonic::client::{Grpc, GrpcService};
use tonic::codec::CompressionEncoding;
use tonic::codegen::StdError;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::{IntoRequest, IntoStreamingRequest, Request, Response, Status, Streaming};
use tonic_prost::ProstCodec;

/// The transport that a stub sends calls over: a channel, optionally wrapped in an interceptor.
pub trait Transport:
    GrpcService<
        Body,
        ResponseBody: tonic::codegen::Body<Data = Bytes, Error: Into<StdError> + Send>
                          + Send
                          + 'static,
    >
{
}

impl<T> Transport for T where
    T: GrpcService<
            Body,
            ResponseBody: tonic::codegen::Body<Data = Bytes, Error: Into<StdError> + Send>
                              + Send
                              + 'static,
        >
{
}

async fn ready(grpc: &mut Grpc<impl Transport>) -> Result<(), Status> {
    let not_ready = |why: StdError| Status::unknown(format!("Service was not ready: {why}"));
    grpc.ready().await.map_err(|why| not_ready(why.into()))
}

/// Makes a unary call. This function is deliberately not generic over the message types; see
/// [`crate::codec`].
async fn unary(
    grpc: &mut Grpc<impl Transport>,
    path: &'static str,
    request: Request<Outgoing>,
) -> Result<Response<Bytes>, Status> {
    ready(grpc).await?;
    grpc.unary(request, PathAndQuery::from_static(path), AnyCodec).await
}

/// Defines the client stub for a service, given the kind, name, path, request type and response
/// type of each method.
macro_rules! stub {
    ($stub:ident { $($kind:ident $method:ident($path:literal, $request:ty) -> $response:ty;)+ }) => {
        /// The client stub for a gRPC service.
        #[derive(Clone, Debug)]
        pub struct $stub<T>(Grpc<T>);

        impl<T: Transport> $stub<T> {
            /// Creates a stub that sends its calls over `transport`.
            pub fn new(transport: T) -> Self {
                Self(Grpc::new(transport))
            }

            /// Compresses requests with the given encoding.
            #[must_use]
            pub fn send_compressed(self, encoding: CompressionEncoding) -> Self {
                Self(self.0.send_compressed(encoding))
            }

            /// Sets the maximum response size in bytes. The default is 4 MiB.
            #[must_use]
            pub fn max_decoding_message_size(self, bytes: usize) -> Self {
                Self(self.0.max_decoding_message_size(bytes))
            }

            $(method!($kind $method, $path, $request, $response);)+
        }
    };
}

macro_rules! method {
    (unary $method:ident, $path:literal, $request:ty, $response:ty) => {
        #[doc = concat!("Calls `", $path, "`.")]
        pub async fn $method(
            &mut self,
            request: impl IntoRequest<$request>,
        ) -> Result<Response<$response>, Status> {
            decode_response(unary(&mut self.0, $path, request.into_request().map(outgoing)).await?)
        }
    };
    (server_stream $method:ident, $path:literal, $request:ty, $response:ty) => {
        #[doc = concat!("Calls `", $path, "`, which streams its responses.")]
        pub async fn $method(
            &mut self,
            request: impl IntoRequest<$request>,
        ) -> Result<Response<Streaming<$response>>, Status> {
            ready(&mut self.0).await?;
            let path = PathAndQuery::from_static($path);
            self.0.server_streaming(request.into_request(), path, ProstCodec::default()).await
        }
    };
    (bidi_stream $method:ident, $path:literal, $request:ty, $response:ty) => {
        #[doc = concat!("Calls `", $path, "`, which streams its requests and responses.")]
        pub async fn $method(
            &mut self,
            requests: impl IntoStreamingRequest<Message = $request>,
        ) -> Result<Response<Streaming<$response>>, Status> {
            ready(&mut self.0).await?;
            let path = PathAndQuery::from_static($path);
            self.0.streaming(requests.into_streaming_request(), path, ProstCodec::default()).await
        }
    };
}

include!("../generated/client.rs");
