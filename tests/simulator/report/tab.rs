//! Operates a page in Chromium with a mouse and a keyboard, through the DevTools protocol.

use super::browser::{Browser, FLAGS};
use serde_json::{Value, json};
use std::{
    io::{BufRead, BufReader, Write},
    process::{Child, ChildStdout, Command, Stdio},
};
use tempfile::TempDir;

pub(super) struct Tab {
    browser: Child,
    responses: BufReader<ChildStdout>,
    session: Option<Value>,
    /// Contains the page and the browser's profile.
    dir: TempDir,
}

impl Tab {
    /// Opens a page in a window of the given width.
    pub(super) fn open(page: &str, width: u32) -> Self {
        let dir = tempfile::tempdir().expect("failed to create a temporary directory");
        std::fs::write(dir.path().join("page.html"), page).expect("failed to write the page");

        // Chromium reads commands from file descriptor 3, and responds on 4.
        let mut browser = Command::new("sh")
            .args(["-c", r#"exec "$0" "$@" 3<&0 4>&1 >/dev/null 2>&1"#])
            .arg(Browser::find().0)
            .args(FLAGS)
            .arg("--remote-debugging-pipe")
            .arg(format!("--user-data-dir={}", dir.path().display()))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .expect("failed to start Chromium");
        let responses = BufReader::new(browser.stdout.take().expect("stdout is piped"));
        let mut tab = Self { browser, responses, session: None, dir };

        let target = tab.call("Target.createTarget", json!({ "url": "about:blank" }));
        let attach = json!({ "targetId": target["targetId"], "flatten": true });
        tab.session = Some(tab.call("Target.attachToTarget", attach)["sessionId"].take());

        let screen =
            json!({ "width": width, "height": 900, "deviceScaleFactor": 1, "mobile": false });
        tab.call("Emulation.setDeviceMetricsOverride", screen);
        tab.call("Runtime.enable", json!({}));
        tab.load("");
        tab
    }

    /// Loads the page afresh, with a fragment such as `#t=5`.
    pub(super) fn load(&mut self, fragment: &str) {
        let url = format!("file://{}/page.html{fragment}", self.dir.path().display());
        for url in ["about:blank", &url] {
            self.call("Page.navigate", json!({ "url": url }));
            self.wait_for(&format!(
                "location.href === {url:?} && document.readyState === 'complete'"
            ));
        }
    }

    /// Sends a command, and returns its result. Panics if a script of the page has thrown an
    /// exception.
    pub(super) fn call(&mut self, method: &str, params: Value) -> Value {
        let mut command = json!({ "id": 1, "method": method, "params": params });
        if let Some(session) = &self.session {
            command["sessionId"] = session.clone();
        }
        let stdin = self.browser.stdin.as_mut().expect("stdin is piped");
        stdin.write_all(format!("{command}\0").as_bytes()).expect("Chromium has exited");

        loop {
            let mut bytes = Vec::new();
            self.responses.read_until(0, &mut bytes).expect("failed to read from Chromium");
            bytes.pop().expect("Chromium has exited");

            let mut message: Value = serde_json::from_slice(&bytes).expect("message is JSON");
            assert!(
                message["error"].is_null() && message["method"] != "Runtime.exceptionThrown",
                "{message}"
            );
            if message["id"] == 1 {
                return message["result"].take();
            }
        }
    }

    pub(super) fn eval(&mut self, expression: &str) -> Value {
        let mut result = self
            .call("Runtime.evaluate", json!({ "expression": expression, "returnByValue": true }));
        assert!(result["exceptionDetails"].is_null(), "{expression}: {result}");
        result["result"]["value"].take()
    }

    /// Polls until a condition holds. Each attempt is a round trip to the browser.
    pub(super) fn wait_for(&mut self, condition: &str) {
        assert!((0..200_000).any(|_| self.eval(condition) == true), "never true: {condition}");
    }

    /// Returns the text of the first element that matches a selector.
    pub(super) fn text(&mut self, selector: &str) -> String {
        let text = self.eval(&format!("document.querySelector({selector:?}).textContent"));
        text.as_str().expect("text is a string").to_owned()
    }

    /// Counts the visible elements that match a selector.
    pub(super) fn count(&mut self, selector: &str) -> u64 {
        let all = format!("[...document.querySelectorAll({selector:?})]");
        self.eval(&format!("{all}.filter((it) => it.checkVisibility()).length"))
            .as_u64()
            .expect("length is a number")
    }

    pub(super) fn click(&mut self, selector: &str) {
        self.drag(selector, 0.5, 0.5);
    }

    /// Drags the mouse across an element, between two fractions of its width.
    pub(super) fn drag(&mut self, selector: &str, from: f64, to: f64) {
        let element = format!("document.querySelector({selector:?})");
        self.eval(&format!("{element}.scrollIntoView({{ block: 'center' }})"));
        let bounds = self.eval(&format!("{element}.getBoundingClientRect().toJSON()"));
        let [left, top, width, height] = ["x", "y", "width", "height"]
            .map(|key| bounds[key].as_f64().expect("bounds are numbers"));

        for (kind, share) in [("mousePressed", from), ("mouseMoved", to), ("mouseReleased", to)] {
            let x = left + share * width;
            let y = top + height / 2.0;
            let event = json!({ "type": kind, "x": x, "y": y, "button": "left", "clickCount": 1 });
            self.call("Input.dispatchMouseEvent", event);
        }
    }

    pub(super) fn press(&mut self, key: &str) {
        for kind in ["keyDown", "keyUp"] {
            self.call("Input.dispatchKeyEvent", json!({ "type": kind, "key": key }));
        }
    }
}

impl Drop for Tab {
    fn drop(&mut self) {
        // This closes the pipe first, which makes Chromium exit.
        _ = self.browser.wait();
    }
}
