//! A member of a cluster that answers as a test wants it to.

use bytes::Bytes;
use h2::server::SendResponse;
use http::{HeaderMap, HeaderValue, Response};
use prost::Message;
use std::sync::{Arc, Mutex};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Notify;

/// What becomes of a call.
pub(crate) enum Then {
    /// An answer; whether it says the number of the call again.
    Respond(Vec<u8>, bool),
    /// A refusal: its code and its words.
    Refuse(u8, &'static str),
    /// The connection is closed.
    HangUp,
    /// Nothing, for ever.
    Silence,
    /// The connection stays open, and nothing goes over it any more.
    Deafness,
}

/// A call as it came: the name of its method, and its number.
pub(crate) type Heard = (String, Option<String>);

/// A member, and what it has heard.
pub(crate) struct Member {
    pub(crate) address: String,
    heard: Arc<Mutex<Vec<Heard>>>,
}

impl Member {
    /// Somebody who answers the nth call of a method, counted from 0, as `script` says.
    pub(crate) async fn new(script: impl Fn(&str, usize) -> Then + Send + Sync + 'static) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = listener.local_addr().expect("its number").to_string();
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

    /// The calls of one method, by their numbers.
    pub(crate) fn heard(&self, method: &str) -> Vec<Option<String>> {
        let heard = self.heard.lock().expect("nobody broke it");
        heard.iter().filter(|(name, _)| name == method).map(|(_, number)| number.clone()).collect()
    }
}

async fn serve<S>(socket: TcpStream, script: Arc<S>, heard: Arc<Mutex<Vec<Heard>>>)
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
            // The request stream of a watch has no end.
            while method != "Watch" && matches!(body.data().await, Some(Ok(_))) {}
            let text = number.as_ref().and_then(|it| it.to_str().ok()).map(str::to_owned);
            let nth = {
                let mut heard = heard.lock().expect("nobody broke it");
                heard.push((method.clone(), text));
                heard.iter().filter(|(name, _)| *name == method).count() - 1
            };
            match script(&method, nth) {
                Then::Respond(message, counts) => {
                    answer(respond, &message, number.filter(|_| counts))
                }
                Then::Refuse(code, words) => refuse(respond, code, words),
                Then::HangUp => over.notify_one(),
                Then::Silence => std::future::pending().await,
                Then::Deafness => deaf.notify_one(),
            }
        });
    }
}

fn head() -> Response<()> {
    let mut head = Response::new(());
    head.headers_mut().insert("content-type", HeaderValue::from_static("application/grpc"));
    head
}

fn answer(mut respond: SendResponse<Bytes>, message: &[u8], number: Option<HeaderValue>) {
    let mut head = head();
    number.map(|number| head.headers_mut().insert("trimaran-number", number));
    let length = u32::try_from(message.len()).expect("it is small").to_be_bytes();
    let frame = [&[0], &length[..], message].concat();
    let mut stream = respond.send_response(head, false).expect("somebody listens");
    stream.send_data(frame.into(), false).expect("somebody listens");
    let ok = HeaderMap::from_iter([(
        http::HeaderName::from_static("grpc-status"),
        HeaderValue::from_static("0"),
    )]);
    stream.send_trailers(ok).expect("somebody listens");
}

fn refuse(mut respond: SendResponse<Bytes>, code: u8, words: &'static str) {
    let mut head = head();
    head.headers_mut().insert("grpc-status", HeaderValue::from(u16::from(code)));
    head.headers_mut().insert("grpc-message", HeaderValue::from_static(words));
    respond.send_response(head, true).expect("somebody listens");
}

/// An answer that is a message, and counts.
pub(crate) fn told(message: &impl Message) -> Then {
    Then::Respond(message.encode_to_vec(), true)
}
