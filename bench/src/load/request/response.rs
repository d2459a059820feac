//! Checks responses without fully decoding them.

use super::template::FRAME;
use crate::load::error::CallError;
use bytes::Buf;

/// Extracts the message from a unary response body, which must consist of exactly one gRPC frame.
pub(crate) fn unframed(body: &[u8]) -> Result<&[u8], CallError> {
    let (head, message) = body.split_first_chunk::<FRAME>().ok_or(CallError::BadResponse)?;
    let [compressed, length @ ..] = *head;
    let whole = usize::try_from(u32::from_be_bytes(length)) == Ok(message.len());
    if compressed == 0 && whole { Ok(message) } else { Err(CallError::BadResponse) }
}

/// Returns true if the protobuf message contains the given field number.
pub(crate) fn has_field(mut rest: &[u8], wanted: u32) -> Result<bool, CallError> {
    use prost::encoding::{DecodeContext, WireType, decode_key, skip_field};
    while rest.has_remaining() {
        let (field, kind): (u32, WireType) =
            decode_key(&mut rest).map_err(|_| CallError::BadResponse)?;
        if field == wanted {
            return Ok(true);
        }
        skip_field(kind, field, &mut rest, DecodeContext::default())
            .map_err(|_| CallError::BadResponse)?;
    }
    Ok(false)
}

#[cfg(test)]
mod tests {
    use super::super::template::framed;
    use super::*;
    use client::mvccpb::KeyValue;
    use client::wire::{RangeResponse, ResponseHeader};

    #[test]
    fn unframed_accepts_only_a_complete_uncompressed_frame() {
        let response = RangeResponse { count: 3, ..RangeResponse::default() };
        let frame = framed(&response);
        assert_eq!(unframed(&frame).map(<[u8]>::len), Ok(frame.len() - FRAME));
        for broken in [&frame[..FRAME - 1], &frame[..frame.len() - 1], &[]] {
            assert_eq!(unframed(broken), Err(CallError::BadResponse));
        }
        assert_eq!(unframed(&[1, 0, 0, 0, 0]), Err(CallError::BadResponse));
    }

    #[test]
    fn has_field_skips_preceding_fields() {
        let header = Some(ResponseHeader { revision: 300, ..ResponseHeader::default() });
        let none = RangeResponse { header, count: 1, ..RangeResponse::default() };
        let one = RangeResponse { kvs: vec![KeyValue::default()], ..none.clone() };
        let has = |response| unframed(&framed(response)).and_then(|message| has_field(message, 2));
        assert_eq!(has(&none), Ok(false));
        assert_eq!(has(&one), Ok(true));
        assert_eq!(has_field(&[0xff], 2), Err(CallError::BadResponse));
    }
}
