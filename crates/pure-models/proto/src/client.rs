//! The client stubs of all services. `generated/client.rs` has one `stub!` for each.

use crate::codec::{AnyCodec, Outgoing, decode_response, outgoing};
use prost::bytes::Bytes;
use tonic::body::Body;
use tonic::client::{Grpc, GrpcService};
use tonic::codec::CompressionEncoding;
use tonic::codegen::StdError;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::{IntoRequest, IntoStreamingRequest, Request, Response, Status, Streaming};
use tonic_prost::ProstCodec;

/// What a stub sends its calls over: a channel, with or without an interceptor.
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

/// Every unary call. It is not generic over the messages: see [`crate::codec`].
async fn unary(
    grpc: &mut Grpc<impl Transport>,
    path: &'static str,
    request: Request<Outgoing>,
) -> Result<Response<Bytes>, Status> {
    ready(grpc).await?;
    grpc.unary(request, PathAndQuery::from_static(path), AnyCodec).await
}

/// Defines the stub of a service. Each method has its kind, name, path, request and response.
macro_rules! stub {
    ($stub:ident { $($kind:ident $method:ident($path:literal, $request:ty) -> $response:ty;)+ }) => {
        /// The stub of a service.
        #[derive(Clone, Debug)]
        pub struct $stub<T>(Grpc<T>);

        impl<T: Transport> $stub<T> {
            /// A stub that sends its calls over `transport`.
            pub fn new(transport: T) -> Self {
                Self(Grpc::new(transport))
            }

            /// Compresses the requests.
            #[must_use]
            pub fn send_compressed(self, encoding: CompressionEncoding) -> Self {
                Self(self.0.send_compressed(encoding))
            }

            /// Limits a response to so many bytes. The default is 4 MiB.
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
