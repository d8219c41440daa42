//! A minimal HTTP client and server.

use serde_json::Value;
use std::{
    io::{BufRead, BufReader, Read, Write},
    net::{Ipv4Addr, TcpListener, TcpStream},
    sync::{Arc, LazyLock, Mutex, Weak},
    thread,
};

#[derive(Debug)]
pub(crate) struct Response {
    pub(crate) status: u16,
    /// Status line and headers, in lower case.
    pub(crate) headers: String,
    pub(crate) body: String,
}

impl Response {
    #[track_caller]
    pub(crate) fn expect(self, status: u16) -> Self {
        assert_eq!(self.status, status, "{self:#?}");
        self
    }

    /// Asserts the status, and that the body is a JSON error that contains `part`.
    #[track_caller]
    pub(crate) fn expect_error(self, status: u16, part: &str) -> Value {
        let body = self.expect(status).json();
        assert!(body["error"].as_str().is_some_and(|error| error.contains(part)), "{body}");
        body
    }

    #[track_caller]
    pub(crate) fn json(&self) -> Value {
        serde_json::from_str(&self.body).unwrap_or_else(|error| panic!("{error}: {self:#?}"))
    }

    pub(crate) fn header(&self, name: &str) -> Option<&str> {
        let lines = self.headers.lines().filter_map(|line| line.split_once(": "));
        lines.into_iter().find(|(found, _)| *found == name).map(|(_, value)| value)
    }
}

/// Sends a request to a local port. Returns `None` if there is no response.
pub(crate) fn request(port: u16, method: &str, path: &str, headers: &[&str]) -> Option<Response> {
    request_with_body(port, method, path, headers, "")
}

pub(crate) fn request_with_body(
    port: u16,
    method: &str,
    path: &str,
    headers: &[&str],
    body: &str,
) -> Option<Response> {
    let mut stream = connect(port)?;
    send(&mut stream, method, path, headers, body);
    receive(stream)
}

pub(crate) fn get(port: u16, path: &str) -> Option<Response> {
    request(port, "GET", path, &[])
}

pub(crate) fn connect(port: u16) -> Option<TcpStream> {
    let stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).ok()?;
    stream.set_read_timeout(Some(super::TIMEOUT)).ok()?;
    Some(stream)
}

/// Writes a request. Errors are ignored, because a server may respond without reading all of it.
pub(crate) fn send(
    stream: &mut impl Write,
    method: &str,
    path: &str,
    headers: &[&str],
    body: &str,
) {
    let has = |name| headers.iter().any(|header| header.starts_with(name));
    let length = format!("Content-Length: {}", body.len());
    let defaults = [
        ("Host:", "Host: localhost"),
        ("Content-Length:", &length),
        ("Connection:", "Connection: close"),
    ];
    let defaults = defaults.iter().filter(|(name, _)| !has(*name)).map(|(_, header)| header);
    let headers: String = defaults.chain(headers).map(|header| format!("{header}\r\n")).collect();
    _ = stream.write_all(format!("{method} {path} HTTP/1.1\r\n{headers}\r\n{body}").as_bytes());
}

/// Reads a response up to the end of the connection.
pub(crate) fn receive(mut stream: impl Read) -> Option<Response> {
    let mut bytes = Vec::new();
    // A server that leaves data unread resets the connection after its response.
    _ = stream.read_to_end(&mut bytes);
    let text = String::from_utf8(bytes).ok()?;
    let (head, body) = text.split_once("\r\n\r\n")?;
    let status = head.split(' ').nth(1)?.parse().ok()?;
    let headers = head.to_lowercase().replace('\r', "");
    let is_chunked = headers.contains("transfer-encoding: chunked");
    let body =
        if is_chunked { body.split("\r\n").skip(1).step_by(2).collect() } else { body.to_owned() };
    Some(Response { status, headers, body })
}

/// An application or backend. It records requests, and responds with their body, or else its port.
/// `/moved?LOCATION` redirects.
pub(crate) struct App {
    pub(crate) port: u16,
    state: Arc<Mutex<AppState>>,
}

struct AppState {
    status: u16,
    /// The head in lower case, and the body.
    received: Vec<(String, String)>,
}

impl App {
    pub(crate) fn start() -> Self {
        Self::start_at(super::free_port())
    }

    pub(crate) fn start_at(port: u16) -> Self {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port)).unwrap();
        let state = Arc::new(Mutex::new(AppState { status: 200, received: Vec::new() }));
        let weak = Arc::downgrade(&state);
        thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let Some(state) = weak.upgrade() else { return };
                drop(state);
                let weak = weak.clone();
                thread::spawn(move || Self::respond(&stream, port, &weak));
            }
        });
        Self { port, state }
    }

    fn respond(mut stream: &TcpStream, port: u16, state: &Weak<Mutex<AppState>>) -> Option<()> {
        let (mut reader, mut head) = (BufReader::new(stream), String::new());
        while !head.ends_with("\r\n\r\n") {
            reader.read_line(&mut head).ok().filter(|len| *len > 0)?;
        }
        let head = head.to_lowercase().replace('\r', "");
        let length = head.lines().find_map(|line| line.strip_prefix("content-length: "));
        let mut body = Vec::new();
        reader
            .take(length.map_or(0, |length| length.parse().unwrap()))
            .read_to_end(&mut body)
            .ok()?;
        let body = String::from_utf8_lossy(&body).into_owned();
        let text = if body.is_empty() { port.to_string() } else { body.clone() };
        let status = {
            let state = state.upgrade()?;
            let mut state = state.lock().unwrap();
            let is_moved = head.starts_with("get /moved?");
            state.received.push((head.clone(), body));
            if is_moved {
                format!("302 X\r\nLocation: {}", head.split(['?', ' ']).nth(2)?)
            } else {
                format!("{} X", state.status)
            }
        };
        let head =
            format!("HTTP/1.1 {status}\r\nConnection: close\r\nContent-Length: {}", text.len());
        stream.write_all(format!("{head}\r\n\r\n{text}").as_bytes()).ok()
    }

    pub(crate) fn url(&self) -> String {
        format!("http://127.0.0.1:{}/inbox", self.port)
    }

    pub(crate) fn set_status(&self, status: u16) {
        self.state.lock().unwrap().status = status;
    }

    pub(crate) fn received(&self) -> Vec<(String, String)> {
        self.state.lock().unwrap().received.clone()
    }
}

impl Drop for App {
    /// Closes the port, by waking the listener once the state is gone.
    fn drop(&mut self) {
        self.state = Arc::new(Mutex::new(AppState { status: 0, received: Vec::new() }));
        super::wait_for("the port closes", || connect(self.port).is_none().then_some(()));
    }
}

/// Returns the URL of an application that echoes requests for as long as the tests run.
pub(crate) fn echo_url() -> &'static str {
    static ECHO: LazyLock<(String, App)> = LazyLock::new(|| {
        let app = App::start();
        (app.url(), app)
    });
    &ECHO.0
}
