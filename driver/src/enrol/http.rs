//! HTTP/1.1 framing between members and the CA: one exchange per connection, with bodies of known
//! length.

use std::io::{self, Read};

/// Maximum size of a message head. Members send about 150 bytes, and browsers also stay below this
/// limit.
const HEAD_MAX: usize = 16 * 1024;
/// Byte sequence that terminates a message head.
const HEAD_END: &[u8] = b"\r\n\r\n";
/// Maximum number of headers. Browsers send about 20.
pub const HEADERS_MAX: usize = 64;

/// Reads a message head. Returns it with the bytes that follow it, or `None` if the input is not
/// HTTP. Input is scanned only once, because a peer may send it one byte at a time.
pub fn read_head(stream: &mut impl Read) -> io::Result<Option<(Vec<u8>, Vec<u8>)>> {
    let mut bytes = Vec::new();
    while bytes.len() <= HEAD_MAX {
        // The terminator may span two reads.
        let searched = bytes.len().saturating_sub(HEAD_END.len() - 1);
        receive(stream, &mut bytes)?;

        // Fail early, because the head terminator may never arrive.
        if !bytes[0].is_ascii_alphabetic() {
            break;
        }

        let found = bytes[searched..].windows(HEAD_END.len()).position(|end| end == HEAD_END);
        if let Some(at) = found {
            let rest = bytes.split_off(searched + at + HEAD_END.len());
            return Ok(Some((bytes, rest)));
        }
    }
    Ok(None)
}

/// Reads a body of `len` bytes, of which `body` has already arrived.
pub fn read_body(stream: &mut impl Read, mut body: Vec<u8>, len: usize) -> io::Result<Vec<u8>> {
    while body.len() < len {
        receive(stream, &mut body)?;
    }
    body.truncate(len);
    Ok(body)
}

/// Returns the length of the body, or `None` if the header is malformed.
pub fn content_length(headers: &[httparse::Header<'_>]) -> Option<usize> {
    let header = headers.iter().find(|header| header.name.eq_ignore_ascii_case("content-length"));
    let Some(header) = header else { return Some(0) };
    std::str::from_utf8(header.value).ok()?.trim().parse().ok()
}

fn receive(stream: &mut impl Read, bytes: &mut Vec<u8>) -> io::Result<()> {
    let mut chunk = [0; 4096];
    match stream.read(&mut chunk)? {
        0 => Err(io::ErrorKind::UnexpectedEof.into()),
        len => {
            bytes.extend_from_slice(&chunk[..len]);
            Ok(())
        }
    }
}
