//! Decodes response headers. Nearly every header block is identical to the last successful one, so
//! that block is cached.

use crate::load::error::CallError;
use loona_hpack::Decoder;

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct ResponseHeaders {
    /// The `:status` pseudo-header.
    pub(crate) http: Option<u16>,
    /// The `grpc-status` header.
    pub(crate) grpc: Option<Result<u16, CallError>>,
}

const OK_HEADERS: ResponseHeaders = ResponseHeaders { http: Some(200), grpc: None };
const OK_TRAILERS: ResponseHeaders = ResponseHeaders { http: None, grpc: Some(Ok(0)) };

/// A cache of decoded header blocks. Caching is safe because the server is not allowed to use a
/// dynamic table, so each block can be decoded independently.
#[derive(Debug, Default)]
pub(crate) struct HeaderCache {
    /// The last blocks that decoded to `OK_HEADERS` and `OK_TRAILERS`.
    begins: Vec<u8>,
    ends: Vec<u8>,
}

impl HeaderCache {
    pub(crate) fn read(&mut self, block: &[u8]) -> Result<ResponseHeaders, CallError> {
        if block == self.ends {
            return Ok(OK_TRAILERS);
        }
        if block == self.begins {
            return Ok(OK_HEADERS);
        }
        let headers = decode(block)?;
        let known = match headers {
            OK_HEADERS => &mut self.begins,
            OK_TRAILERS => &mut self.ends,
            _ => return Ok(headers),
        };
        known.clear();
        known.extend_from_slice(block);
        Ok(headers)
    }
}

impl ResponseHeaders {
    /// Converts the gRPC status into a result. A missing status is also an error.
    pub(crate) fn status(&self) -> Result<(), CallError> {
        match self.grpc.unwrap_or(Err(CallError::BadResponse))? {
            0 => Ok(()),
            code => Err(CallError::Status(code)),
        }
    }
}

fn decode(block: &[u8]) -> Result<ResponseHeaders, CallError> {
    let mut decoder = Decoder::new();
    decoder.set_max_table_size(0);
    decoder.set_max_allowed_table_size(0);
    let mut headers = ResponseHeaders::default();
    let read = decoder.decode_with_cb(block, |name, value| match name.as_ref() {
        b":status" => headers.http = Some(number(&value).unwrap_or_default()),
        b"grpc-status" => headers.grpc = Some(number(&value).ok_or(CallError::BadResponse)),
        _ => {}
    });
    read.map(|()| headers).map_err(|_| CallError::Connection)
}

fn number(text: &[u8]) -> Option<u16> {
    std::str::from_utf8(text).ok()?.parse().ok()
}
