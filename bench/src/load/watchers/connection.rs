//! A plaintext HTTP/2 connection for streaming calls.

use crate::load::error::CallError;
use bytes::Bytes;
use client::KEYSPACE;
use h2::SendStream;
use h2::client::{Builder, Connection, SendRequest};
use http::header::{CONTENT_TYPE, HeaderName, HeaderValue, TE};
use http::{HeaderMap, Method, Request, Uri, Version};
use std::time::Duration;
use tokio::net::TcpStream;

/// The stream window size, which is large enough that flow control never blocks.
const STREAM_WINDOW: u32 = 8 << 20;
const CONNECTION_WINDOW: u32 = 64 << 20;
const DIAL_TIMEOUT: Duration = Duration::from_secs(5);

/// The future that performs the connection's I/O. It must be polled for the connection to make
/// progress.
pub(crate) type Driver = Connection<TcpStream, Bytes>;

pub(crate) const WATCH: &str = "/etcdserverpb.Watch/Watch";

#[derive(Debug)]
pub(crate) struct Link {
    pub(crate) sender: SendRequest<Bytes>,
    headers: HeaderMap,
}

pub(crate) fn route(endpoint: &str, method: &str) -> Result<Uri, CallError> {
    format!("http://{endpoint}{method}").parse().map_err(|_| CallError::Connect)
}

pub(crate) async fn dial(
    endpoint: &str,
    keyspace: Option<&str>,
) -> Result<(Link, Driver), CallError> {
    let connect = async {
        let stream = TcpStream::connect(endpoint).await.map_err(|_| CallError::Connect)?;
        stream.set_nodelay(true).map_err(|_| CallError::Connect)?;
        let mut builder = Builder::new();
        builder
            .initial_window_size(STREAM_WINDOW)
            .initial_connection_window_size(CONNECTION_WINDOW)
            .enable_push(false);
        let (sender, driver) = builder.handshake(stream).await?;
        Ok((Link { sender, headers: headers(keyspace)? }, driver))
    };
    tokio::time::timeout(DIAL_TIMEOUT, connect).await.unwrap_or(Err(CallError::Connect))
}

impl Link {
    /// Starts a streaming call.
    pub(crate) fn open(
        &mut self,
        route: &Uri,
    ) -> Result<(h2::client::ResponseFuture, SendStream<Bytes>), CallError> {
        Ok(self.sender.send_request(self.head(route), false)?)
    }

    fn head(&self, route: &Uri) -> Request<()> {
        let mut request = Request::new(());
        *request.method_mut() = Method::POST;
        *request.uri_mut() = route.clone();
        *request.version_mut() = Version::HTTP_2;
        *request.headers_mut() = self.headers.clone();
        request
    }
}

fn headers(keyspace: Option<&str>) -> Result<HeaderMap, CallError> {
    let mut headers = HeaderMap::from_iter([
        (TE, HeaderValue::from_static("trailers")),
        (CONTENT_TYPE, HeaderValue::from_static("application/grpc")),
    ]);
    if let Some(name) = keyspace {
        let name = HeaderValue::from_str(name).map_err(|_| CallError::Connect)?;
        headers.insert(HeaderName::from_static(KEYSPACE), name);
    }
    Ok(headers)
}
