//! Serves the playground on a loopback port.

use bytes::Bytes;
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::Incoming;
use hyper::header::{CONTENT_TYPE, HOST, HeaderValue};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use sim_view::page::{self, Engine};
use std::convert::Infallible;
use std::io::{self, Write};
use std::net::Ipv4Addr;
use std::process::ExitCode;
use tokio::net::TcpListener;

const DEFAULT_PORT: u16 = 2390;
const JSON: &str = "application/json";

const USAGE: &str = "\
Watch Raft, Multi-Paxos and Zab in a browser, and break them

Usage: cargo playground [--port PORT | --static-page]

Options:
  --port PORT    Port to listen on at 127.0.0.1; 0 picks a free one [default: 2390]
  --static-page  Print the page for the WebAssembly build instead of serving one";

// A single thread also keeps simulations from overlapping.
#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let outcome = match Vec::from_iter(args.iter().map(String::as_str))[..] {
        [] => serve(DEFAULT_PORT).await,
        ["--port", port] => match port.parse() {
            Ok(port) => serve(port).await,
            Err(_) => Err(io::Error::other(format!("{port:?} is not a port number"))),
        },
        ["--static-page"] => {
            let page = page::interactive(Engine::WebAssembly, &playground::lessons());
            io::stdout().write_all(page.as_bytes())
        }
        ["-h" | "--help"] => writeln!(io::stdout(), "{USAGE}"),
        _ => Err(io::Error::other(format!("invalid arguments\n\n{USAGE}"))),
    };
    if let Err(why) = outcome {
        let _ = writeln!(io::stderr(), "Error: {why}");
        return ExitCode::FAILURE;
    }
    ExitCode::SUCCESS
}

async fn serve(port: u16) -> io::Result<()> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port)).await.map_err(|why| {
        io::Error::other(format!(
            "cannot listen on port {port}: {why}\n  try: cargo playground --port 0"
        ))
    })?;
    let address = listener.local_addr()?;
    writeln!(io::stdout(), "The playground is at http://{address}/ (press Ctrl-C to stop)")?;
    loop {
        let (stream, _) = listener.accept().await?;
        let service = service_fn(async |request| Ok::<_, Infallible>(route(request).await));
        tokio::spawn(http1::Builder::new().serve_connection(TokioIo::new(stream), service));
    }
}

async fn route(request: Request<Incoming>) -> Response<Full<Bytes>> {
    let header = |name| request.headers().get(name).and_then(|it| it.to_str().ok()).unwrap_or("");
    // Other sites must not be able to use this machine's CPU. A browser does not let them send JSON
    // here, unless they point their own host name at the loopback address.
    if !matches!(header(HOST).split(':').next(), Some("127.0.0.1" | "localhost")) {
        return response(StatusCode::FORBIDDEN, "text/plain", "use 127.0.0.1 or localhost".into());
    }
    match (request.method(), request.uri().path()) {
        (&Method::GET, "/") => {
            let page = page::interactive(Engine::Server, &playground::lessons());
            response(StatusCode::OK, "text/html; charset=utf-8", page)
        }
        (&Method::POST, "/api") if header(CONTENT_TYPE) == JSON => {
            let body = Limited::new(request.into_body(), playground::REQUEST_BYTES_MAX);
            match body.collect().await {
                Ok(body) => response(StatusCode::OK, JSON, playground::respond(&body.to_bytes())),
                Err(_) => {
                    let error = r#"{"error":"the request is too large"}"#.into();
                    response(StatusCode::PAYLOAD_TOO_LARGE, JSON, error)
                }
            }
        }
        _ => response(StatusCode::NOT_FOUND, "text/plain", "not found".into()),
    }
}

fn response(status: StatusCode, kind: &'static str, body: String) -> Response<Full<Bytes>> {
    let mut response = Response::new(Full::new(body.into()));
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(kind));
    response
}
