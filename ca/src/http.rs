//! Minimal HTTP/1.1 support for the CA service: one request per connection, with a body of known
//! length.

use super::{
    BODY_MAX,
    api::{HttpApi, Response},
};
use ifrit_driver::enrol::http::{HEADERS_MAX, content_length, read_body, read_head};
use std::io::{self, Read, Write};

/// An HTTP request.
#[derive(Debug, PartialEq, Eq)]
pub struct Request {
    /// The method, such as `POST`.
    pub method: String,
    /// The request's target.
    pub path: String,
    /// At most [`BODY_MAX`] bytes.
    pub body: Vec<u8>,
}

/// The parts of a request head that the service uses.
struct Head {
    method: String,
    path: String,
    body_len: usize,
}

/// Reads a request, or returns an error response if it is malformed or too large.
pub fn read_request(stream: &mut impl Read) -> io::Result<Result<Request, Response>> {
    let Some((head, rest)) = read_head(stream)? else { return Ok(Err(malformed())) };
    let Head { method, path, body_len } = match parse(&head) {
        Ok(head) => head,
        Err(response) => return Ok(Err(response)),
    };

    let body = read_body(stream, rest, body_len)?;
    Ok(Ok(Request { method, path, body }))
}

fn parse(head: &[u8]) -> Result<Head, Response> {
    let mut headers = [httparse::EMPTY_HEADER; HEADERS_MAX];
    let mut request = httparse::Request::new(&mut headers);
    if !request.parse(head).is_ok_and(|status| status.is_complete()) {
        return Err(malformed());
    }

    let body_len = content_length(request.headers).ok_or_else(malformed)?;
    if body_len > BODY_MAX {
        return Err(HttpApi::too_large());
    }

    Ok(Head {
        method: request.method.unwrap_or_default().to_owned(),
        path: request.path.unwrap_or_default().to_owned(),
        body_len,
    })
}

fn malformed() -> Response {
    Response { status: 400, body: b"{}".to_vec() }
}

/// Writes a response, after which the connection must be closed.
pub fn write_response(stream: &mut impl Write, response: &Response) -> io::Result<()> {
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
        assert_eq!(
            read_request(&mut SlowReader(whole)).expect("read succeeds"),
            Ok(request(b"{}"))
        );
        assert_eq!(
            read_request(&mut &b"POST /a HTTP/1.0\r\n\r\n"[..]).expect("read succeeds"),
            Ok(request(b""))
        );
        let error = read_request(&mut &whole[..40]).expect_err("request is truncated");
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
            let response = read_request(&mut &bytes[..])
                .expect("read succeeds")
                .expect_err("request is invalid");
            assert_eq!(response.status, status, "{}", String::from_utf8_lossy(bytes));
        }
        let endless = read_request(&mut b"GET /".chain(io::repeat(b'x'))).expect("read succeeds");
        assert_eq!(endless.expect_err("head is too long").status, 400);
    }
}
