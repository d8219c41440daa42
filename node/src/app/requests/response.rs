//! The encoding of a response: a status byte, followed by a body or a failure.

use crate::{
    app::{
        api::{CallError, Failure},
        stream_type::{REPLY_BODY, REPLY_FAILURE, REPLY_TOO_LARGE},
    },
    limits::*,
    types::code::Code,
};
use bytes::{Buf, Bytes};

/// Encodes a response as a header byte and a payload.
pub(crate) fn encode(response: Result<Bytes, Failure>) -> (u8, Bytes) {
    match response {
        Ok(body) if body.len() > REQUEST_MAX => (REPLY_TOO_LARGE, Bytes::new()),
        Ok(body) => (REPLY_BODY, body),
        Err(Failure { code, text }) => {
            let text = &text[..text.floor_char_boundary(FAILURE_TEXT_MAX)];
            (REPLY_FAILURE, [&u32::from(code).to_be_bytes(), text.as_bytes()].concat().into())
        }
    }
}

/// Decodes a response. A malformed response is reported as [`CallError::Lost`].
pub(super) fn parse(mut response: Bytes) -> Result<Bytes, CallError> {
    match response.first() {
        Some(&REPLY_BODY) => {
            response.advance(1);
            Ok(response)
        }
        Some(&REPLY_FAILURE) => match response[1..].split_first_chunk::<4>() {
            Some((code, _)) if Code::Busy == u32::from_be_bytes(*code) => Err(CallError::Busy),
            Some((code, text)) => {
                let text = &text[..text.len().min(FAILURE_TEXT_MAX)];
                let text = String::from_utf8_lossy(text).into_owned();
                Err(CallError::Remote(Failure::new(u32::from_be_bytes(*code), text)))
            }
            None => Err(CallError::Lost),
        },
        Some(&REPLY_TOO_LARGE) => Err(CallError::ResponseTooLarge),
        _ => Err(CallError::Lost),
    }
}
