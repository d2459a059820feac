//! Serves the page's files, which `build.rs` embeds from `web/`.

use bytes::Bytes;
use http::header::{CACHE_CONTROL, CONTENT_TYPE, ETAG, IF_NONE_MATCH};
use http::{HeaderMap, HeaderValue, Response, StatusCode};

struct WebFile {
    path: &'static str,
    /// Its entity tag (RFC 9110, 8.8.3).
    tag: &'static str,
    text: &'static str,
}

const FILES: &[WebFile] = include!(concat!(env!("OUT_DIR"), "/files.rs"));

/// The response for a path below `/ui/`, if there is such a file. Those in `dev/` exist only in a dev cluster's own page.
pub(crate) fn get(path: &str, headers: &HeaderMap, is_dev: bool) -> Option<Response<Bytes>> {
    let path = if path.is_empty() { "index.html" } else { path };
    let file =
        FILES.iter().find(|file| file.path == path && (is_dev || !path.starts_with("dev/")))?;
    let kind = match path.rsplit_once('.')?.1 {
        "html" => "text/html; charset=utf-8",
        "css" => "text/css; charset=utf-8",
        "js" => "text/javascript; charset=utf-8",
        _ => "image/svg+xml",
    };
    let is_cached = headers.get(IF_NONE_MATCH).is_some_and(|tag| tag == file.tag);
    let mut response = Response::new(match path {
        _ if is_cached => Bytes::new(),
        "index.html" if is_dev => {
            file.text.replace(r#"data-host="node""#, r#"data-host="dev""#).into()
        }
        _ => Bytes::from_static(file.text.as_bytes()),
    });
    if is_cached {
        *response.status_mut() = StatusCode::NOT_MODIFIED;
    }
    let headers = [(CONTENT_TYPE, kind), (ETAG, file.tag), (CACHE_CONTROL, "no-cache")];
    response
        .headers_mut()
        .extend(headers.map(|(name, value)| (name, HeaderValue::from_static(value))));
    Some(response)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_page_is_small_even_without_compression() {
        assert!(FILES.iter().map(|file| file.text.len()).sum::<usize>() < 300_000);
    }

    #[test]
    fn only_a_dev_cluster_has_the_fault_controls() {
        let control = FILES.iter().find(|file| file.path.starts_with("dev/")).unwrap().path;
        let text = |path, is_dev| {
            get(path, &HeaderMap::new(), is_dev).map(|it| it.body().escape_ascii().to_string())
        };
        assert!(text(control, true).is_some() && text(control, false).is_none());
        assert!(text("", true).unwrap().contains(r#"data-host=\"dev\""#));
        assert!(text("", false).unwrap().contains(r#"data-host=\"node\""#));
    }
}
