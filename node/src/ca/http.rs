//! Minimal HTTP/1.1 support for the CA service: one request per connection, with a body of known
//! length.

use super::{
    BODY_MAX,
    service::{Response, Service},
};
use std::{
    io::{self, Read, Write},
    net::TcpStream,
    sync::Arc,
    time::{Duration, Instant},
};

/// Maximum size of a request head. Members send about 150 bytes, and browsers also stay below this
/// limit.
const HEAD_MAX: usize = 16 * 1024;
/// Byte sequence that terminates a request head.
const HEAD_END: &[u8] = b"\r\n\r\n";
/// Maximum number of headers. Browsers send about 20.
const HEADERS_MAX: usize = 64;

/// A TCP stream with an overall deadline, which a slow peer cannot extend.
pub(super) struct TimedStream {
    stream: Arc<TcpStream>,
    deadline: Instant,
}

impl TimedStream {
    pub(super) fn new(stream: Arc<TcpStream>, timeout: Duration) -> Self {
        Self { stream, deadline: Instant::now() + timeout }
    }

    fn remaining(&self) -> io::Result<Duration> {
        let remaining = self.deadline.saturating_duration_since(Instant::now());
        if remaining.is_zero() { Err(io::ErrorKind::TimedOut.into()) } else { Ok(remaining) }
    }
}

impl Read for TimedStream {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        self.stream.set_read_timeout(Some(self.remaining()?))?;
        (&*self.stream).read(bytes)
    }
}

impl Write for TimedStream {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.stream.set_write_timeout(Some(self.remaining()?))?;
        (&*self.stream).write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        (&*self.stream).flush()
    }
}

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Request {
    pub(super) method: String,
    pub(super) path: String,
    pub(super) body: Vec<u8>,
}

/// Reads a request, or returns an error response if it is malformed or too large. Input is scanned
/// only once, because a peer may send it one byte at a time.
pub(super) fn read(stream: &mut impl Read) -> io::Result<Result<Request, Response>> {
    let mut bytes = Vec::new();
    let end = loop {
        let searched = bytes.len().saturating_sub(HEAD_END.len() - 1);
        receive(stream, &mut bytes)?;
        if !bytes[0].is_ascii_alphabetic() {
            // Not the start of an HTTP method. Fail early, because the head terminator may never
            // arrive.
            return Ok(Err(malformed()));
        }
        if let Some(at) = bytes[searched..].windows(HEAD_END.len()).position(|end| end == HEAD_END)
        {
            break searched + at + HEAD_END.len();
        }
        if bytes.len() > HEAD_MAX {
            return Ok(Err(malformed()));
        }
    };
    let (method, path, len) = match parse(&bytes[..end]) {
        Ok(head) => head,
        Err(response) => return Ok(Err(response)),
    };
    while bytes.len() < end + len {
        receive(stream, &mut bytes)?;
    }
    Ok(Ok(Request { method, path, body: bytes[end..end + len].to_vec() }))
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

/// Parses a request head and returns the method, path and body length.
fn parse(head: &[u8]) -> Result<(String, String, usize), Response> {
    let mut headers = [httparse::EMPTY_HEADER; HEADERS_MAX];
    let mut request = httparse::Request::new(&mut headers);
    if !request.parse(head).is_ok_and(|status| status.is_complete()) {
        return Err(malformed());
    }
    let len =
        request.headers.iter().find(|header| header.name.eq_ignore_ascii_case("content-length"));
    let len =
        len.map(|header| std::str::from_utf8(header.value).ok()?.trim().parse::<usize>().ok());
    let len = len.unwrap_or(Some(0)).ok_or_else(malformed)?;
    if len > BODY_MAX {
        return Err(Service::too_large());
    }
    let [method, path] =
        [request.method, request.path].map(|text| text.unwrap_or_default().to_owned());
    Ok((method, path, len))
}

fn malformed() -> Response {
    Response { status: 400, body: b"{}".to_vec() }
}

pub(super) fn write(stream: &mut impl Write, response: &Response) -> io::Result<()> {
    let Response { status, body } = response;
    let head = format!(
        "HTTP/1.1 {status} \r\nContent-Type: application/json\r\nContent-Length: {}\r\nConnection: close\r\n\r\n",
        body.len()
    );
    stream.write_all(&[head.as_bytes(), body].concat())?;
    stream.flush()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A reader that yields one byte at a time.
    struct SlowReader<'a>(&'a [u8]);

    impl Read for SlowReader<'_> {
        fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
            let len = 1.min(bytes.len());
            self.0.read(&mut bytes[..len])
        }
    }

    #[test]
    fn requests_are_read_fully_within_limits() {
        let request =
            |body: &[u8]| Request { method: "POST".into(), path: "/a".into(), body: body.to_vec() };
        let whole = b"POST /a HTTP/1.1\r\nHost: x\r\ncontent-length: 2\r\n\r\n{}rest";
        assert_eq!(read(&mut SlowReader(whole)).expect("read succeeds"), Ok(request(b"{}")));
        assert_eq!(
            read(&mut &b"POST /a HTTP/1.0\r\n\r\n"[..]).expect("read succeeds"),
            Ok(request(b""))
        );
        let error = read(&mut &whole[..40]).expect_err("request is truncated");
        assert_eq!(error.kind(), io::ErrorKind::UnexpectedEof);
        let large = format!("POST /a HTTP/1.1\r\nContent-Length: {}\r\n\r\n", BODY_MAX + 1);
        let many = format!("GET / HTTP/1.1\r\n{}\r\n", "a: b\r\n".repeat(HEADERS_MAX + 1));
        for (bytes, status) in [
            (large.as_bytes(), 413),
            (b"POST /a HTTP/1.1\r\nContent-Length: -1\r\n\r\n", 400),
            (many.as_bytes(), 400),
            (b"SSH-2.0\r\n\r\n", 400),
            // Garbage without a head terminator must be rejected immediately.
            (&[0xff; 100], 400),
        ] {
            let response =
                read(&mut &bytes[..]).expect("read succeeds").expect_err("request is invalid");
            assert_eq!(response.status, status, "{}", String::from_utf8_lossy(bytes));
        }
        let endless = read(&mut b"GET /".chain(io::repeat(b'x'))).expect("read succeeds");
        assert_eq!(endless.expect_err("head is too long").status, 400);
    }
}
