//! A fake cluster member whose responses are scripted by the test.

use bytes::Bytes;
use h2::server::SendResponse;
use http::{HeaderMap, HeaderValue, Response};
use prost::Message;
use std::sync::{Arc, Mutex};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Notify;

/// How the fake member handles a call.
pub(crate) enum Then {
    /// Respond with this message. The flag selects whether to echo the sequence number.
    Respond(Vec<u8>, bool),
    /// Reject the call with this status code and message.
    Reject(u8, &'static str),
    /// Close the connection.
    HangUp,
    /// Never respond to this call.
    Silence,
    /// Keep the connection open, but stop all traffic on it.
    Blackhole,
}

/// A received call: its method name and its sequence number, if any.
pub(crate) type ReceivedCall = (String, Option<String>);

/// A fake member that records the calls it receives.
pub(crate) struct Member {
    pub(crate) address: String,
    heard: Arc<Mutex<Vec<ReceivedCall>>>,
}

impl Member {
    /// Starts a fake member. `script` receives the method name and the number of earlier calls to
    /// that method, and returns the reaction.
    pub(crate) async fn new(script: impl Fn(&str, usize) -> Then + Send + Sync + 'static) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("failed to bind");
        let address = listener.local_addr().expect("no local address").to_string();
        let heard = Arc::default();
        let script = Arc::new(script);
        let member = Self { address, heard: Arc::clone(&heard) };
        tokio::spawn(async move {
            while let Ok((socket, _)) = listener.accept().await {
                tokio::spawn(serve(socket, Arc::clone(&script), Arc::clone(&heard)));
            }
        });
        member
    }

    /// Returns the sequence number of each call received for `method`.
    pub(crate) fn heard(&self, method: &str) -> Vec<Option<String>> {
        let heard = self.heard.lock().expect("mutex poisoned");
        heard.iter().filter(|(name, _)| name == method).map(|(_, number)| number.clone()).collect()
    }
}

async fn serve<S>(socket: TcpStream, script: Arc<S>, heard: Arc<Mutex<Vec<ReceivedCall>>>)
where
    S: Fn(&str, usize) -> Then + Send + Sync + 'static,
{
    let Ok(mut connection) = h2::server::handshake(socket).await else { return };
    let over = Arc::new(Notify::new());
    let deaf = Arc::new(Notify::new());
    loop {
        let call = tokio::select! {
            call = connection.accept() => call,
            () = over.notified() => return,
            () = deaf.notified() => std::future::pending().await,
        };
        let Some(Ok((request, respond))) = call else { return };
        let script = Arc::clone(&script);
        let heard = Arc::clone(&heard);
        let over = Arc::clone(&over);
        let deaf = Arc::clone(&deaf);
        tokio::spawn(async move {
            let method = request.uri().path().rsplit('/').next().unwrap_or_default().to_owned();
            let number = request.headers().get("trimaran-number").cloned();
            let mut body = request.into_body();
            // The request stream of a watch never ends.
            while method != "Watch" && matches!(body.data().await, Some(Ok(_))) {}
            let text = number.as_ref().and_then(|it| it.to_str().ok()).map(str::to_owned);
            let nth = {
                let mut heard = heard.lock().expect("mutex poisoned");
                heard.push((method.clone(), text));
                heard.iter().filter(|(name, _)| *name == method).count() - 1
            };
            match script(&method, nth) {
                Then::Respond(message, counts) => {
                    send_reply(respond, &message, number.filter(|_| counts))
                }
                Then::Reject(code, words) => reject(respond, code, words),
                Then::HangUp => over.notify_one(),
                Then::Silence => std::future::pending().await,
                Then::Blackhole => deaf.notify_one(),
            }
        });
    }
}

fn head() -> Response<()> {
    let mut head = Response::new(());
    head.headers_mut().insert("content-type", HeaderValue::from_static("application/grpc"));
    head
}

fn send_reply(mut respond: SendResponse<Bytes>, message: &[u8], number: Option<HeaderValue>) {
    let mut head = head();
    number.map(|number| head.headers_mut().insert("trimaran-number", number));
    let length = u32::try_from(message.len()).expect("message too large").to_be_bytes();
    let frame = [&[0], &length[..], message].concat();
    let mut stream = respond.send_response(head, false).expect("client disconnected");
    stream.send_data(frame.into(), false).expect("client disconnected");
    let ok = HeaderMap::from_iter([(
        http::HeaderName::from_static("grpc-status"),
        HeaderValue::from_static("0"),
    )]);
    stream.send_trailers(ok).expect("client disconnected");
}

fn reject(mut respond: SendResponse<Bytes>, code: u8, words: &'static str) {
    let mut head = head();
    head.headers_mut().insert("grpc-status", HeaderValue::from(u16::from(code)));
    head.headers_mut().insert("grpc-message", HeaderValue::from_static(words));
    respond.send_response(head, true).expect("client disconnected");
}

/// Responds with `message` and echoes the sequence number.
pub(crate) fn respond_with(message: &impl Message) -> Then {
    Then::Respond(message.encode_to_vec(), true)
}
