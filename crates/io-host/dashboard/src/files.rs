//! Serves the dashboard's static files, which `build.rs` embeds from `web/`.
//!
//! `index.html` refers to the other files as `v/VERSION/PATH`, so browsers can cache them
//! indefinitely. A node also serves requests for other versions, because a load balancer may mix
//! versions during an upgrade. Those responses must be revalidated by the browser.

use bytes::Bytes;
use http::header::{CACHE_CONTROL, CONTENT_TYPE, ETAG, IF_NONE_MATCH};
use http::{HeaderMap, HeaderValue, Response, StatusCode};

struct WebFile {
    path: &'static str,
    text: &'static str,
}

const FILES: &[WebFile] = include!(concat!(env!("OUT_DIR"), "/files.rs"));
/// A hash of the contents of all files.
const VERSION: &str = env!("WEB_VERSION");
/// The ETag shared by all files (RFC 9110, section 8.8.3).
const TAG: &str = concat!("\"", env!("WEB_VERSION"), "\"");

/// Returns the response for a path under `/ui/`, or `None` if there is no such file. Files in
/// `dev/` are only served by `trimaran dev`.
pub(crate) fn get(path: &str, headers: &HeaderMap, is_dev: bool) -> Option<Response<Bytes>> {
    let path = if path.is_empty() { "index.html" } else { path };
    let (version, path) =
        path.strip_prefix("v/").and_then(|it| it.split_once('/')).unwrap_or(("", path));
    let file =
        FILES.iter().find(|file| file.path == path && (is_dev || !path.starts_with("dev/")))?;
    let kind = match path.rsplit_once('.')?.1 {
        "html" => "text/html; charset=utf-8",
        "css" => "text/css; charset=utf-8",
        "js" => "text/javascript; charset=utf-8",
        _ => "image/svg+xml",
    };
    let is_cached = headers.get(IF_NONE_MATCH).is_some_and(|tag| tag == TAG);
    let mut response = Response::new(match path {
        _ if is_cached => Bytes::new(),
        "index.html" => Bytes::from(index(file.text, is_dev)),
        _ => Bytes::from_static(file.text.as_bytes()),
    });
    if is_cached {
        *response.status_mut() = StatusCode::NOT_MODIFIED;
    }
    let caching = if version == VERSION { "max-age=31536000, immutable" } else { "no-cache" };
    let headers = [(CONTENT_TYPE, kind), (ETAG, TAG), (CACHE_CONTROL, caching)];
    response
        .headers_mut()
        .extend(headers.map(|(name, value)| (name, HeaderValue::from_static(value))));
    Some(response)
}

/// Renders `index.html`, adding the version to asset URLs and marking the page if it belongs to a
/// dev cluster.
fn index(text: &str, is_dev: bool) -> String {
    let text = text
        .replace(" src=\"", &format!(" src=\"v/{VERSION}/"))
        .replace(" href=\"", &format!(" href=\"v/{VERSION}/"));
    if is_dev { text.replace(r#"data-host="node""#, r#"data-host="dev""#) } else { text }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dashboard_files_total_less_than_300_kb() {
        assert!(FILES.iter().map(|file| file.text.len()).sum::<usize>() < 300_000);
    }

    #[test]
    fn only_files_of_the_current_version_are_cached_as_immutable() {
        let response = |path: &str| get(path, &HeaderMap::new(), false).unwrap();
        let page = response("");
        let script = format!("v/{VERSION}/main.js");
        assert!(String::from_utf8_lossy(page.body()).contains(script.as_str()));
        assert_eq!(page.headers()[CACHE_CONTROL], "no-cache");
        assert_eq!(response(&script).headers()[CACHE_CONTROL], "max-age=31536000, immutable");
        assert_eq!(response("v/other/main.js").headers()[CACHE_CONTROL], "no-cache");
    }

    #[test]
    fn only_a_dev_cluster_has_the_fault_controls() {
        let control = FILES.iter().find(|file| file.path.starts_with("dev/")).unwrap().path;
        let text = |path, is_dev| {
            get(path, &HeaderMap::new(), is_dev).map(|it| it.body().escape_ascii().to_string())
        };
        assert!(text(control, true).is_some() && text(control, false).is_none());
        assert!(get(&format!("v/{VERSION}/{control}"), &HeaderMap::new(), false).is_none());
        assert!(text("", true).unwrap().contains(r#"data-host=\"dev\""#));
        assert!(text("", false).unwrap().contains(r#"data-host=\"node\""#));
    }
}
