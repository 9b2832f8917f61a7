//! Drives one tab of a headless Chromium over the DevTools protocol, and collects its errors.

use std::io::{BufRead as _, BufReader};
use std::net::TcpStream;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};
use tempfile::TempDir;
use tungstenite::stream::MaybeTlsStream;
use tungstenite::{Message, WebSocket};

use crate::process::Starter;
use crate::tools::{find, program};

const PATIENCE: Duration = Duration::from_secs(60);
const PROGRAMS: [&str; 4] = ["chromium", "chromium-browser", "google-chrome", "chrome"];

/// A browser with one tab. It is killed when this value is dropped. The browser resolves
/// `evil.example` and `outbox.example` to 127.0.0.1.
pub struct Browser {
    child: Child,
    socket: WebSocket<MaybeTlsStream<TcpStream>>,
    session: Option<String>,
    calls: u64,
    events: Vec<Value>,
    // The folder is removed after the browser has ended.
    _profile: TempDir,
    // Dropping the starter kills the browser, even if `start` panics.
    _starter: Starter,
}

impl Browser {
    pub fn start() -> Browser {
        let program =
            PROGRAMS.into_iter().find_map(find).unwrap_or_else(|| program("chromium", "chromium"));
        let profile = TempDir::new().expect("a folder for the browser");
        let starter = Starter::new();
        let mut command = Command::new(program);
        command
            .args([
                "--headless=new",
                "--remote-debugging-port=0",
                "--disable-gpu",
                "--disable-dev-shm-usage",
            ])
            .args(["--no-first-run", "--disable-background-networking", "--hide-scrollbars"])
            // Chromium's own sandbox can't start as root, nor in most containers. Only our own
            // pages are opened.
            .arg("--no-sandbox")
            // A frame of the same site then stays in its page's process, where a test can read it.
            .arg("--disable-features=OriginKeyedProcessesByDefault")
            .arg("--host-resolver-rules=MAP evil.example 127.0.0.1, MAP outbox.example 127.0.0.1")
            .arg(format!("--user-data-dir={}", profile.path().display()))
            .arg("about:blank")
            .env("HOME", profile.path())
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::piped());
        let mut child = starter.start(command).expect("the browser starts");
        let mut lines = BufReader::new(child.stderr.take().expect("a pipe")).lines();
        let url = lines.by_ref().find_map(|line| {
            Some(line.ok()?.strip_prefix("DevTools listening on ")?.trim().to_owned())
        });
        // The thread drains the pipe, because a full pipe would block the browser.
        std::thread::spawn(move || lines.for_each(drop));
        let url = url.expect("the browser says where it listens");
        let (socket, _) = tungstenite::connect(url.as_str()).expect("the browser answers");
        if let MaybeTlsStream::Plain(stream) = socket.get_ref() {
            stream.set_read_timeout(Some(PATIENCE)).expect("a timeout");
        }
        let mut browser = Browser {
            child,
            socket,
            session: None,
            calls: 0,
            events: vec![],
            _profile: profile,
            _starter: starter,
        };
        let target = browser.call("Target.createTarget", json!({ "url": "about:blank" }));
        let attach = json!({ "targetId": target["targetId"], "flatten": true });
        let session = browser.call("Target.attachToTarget", attach);
        browser.session = session["sessionId"].as_str().map(str::to_owned);
        for domain in ["Page", "Runtime", "Log"] {
            browser.call(&format!("{domain}.enable"), json!({}));
        }
        browser
    }

    /// Runs one command of the protocol.
    pub fn call(&mut self, method: &str, parameters: Value) -> Value {
        self.calls += 1;
        let id = self.calls;
        let mut command = json!({ "id": id, "method": method, "params": parameters });
        if let Some(session) = &self.session {
            command["sessionId"] = json!(session);
        }
        self.socket.send(Message::text(command.to_string())).expect("the browser listens");
        loop {
            let message = self.read();
            if message["id"] == id {
                assert!(message.get("error").is_none(), "{method}: {message}");
                return message["result"].clone();
            }
            self.events.push(message);
        }
    }

    fn read(&mut self) -> Value {
        loop {
            if let Message::Text(text) = self.socket.read().expect("the browser answers in time") {
                return serde_json::from_str(&text).expect("JSON");
            }
        }
    }

    /// Opens `url` and waits until it is loaded.
    pub fn open(&mut self, url: &str) {
        self.navigate_by(|browser| {
            browser.call("Page.navigate", json!({ "url": url }));
        });
    }

    /// Runs an action that leads to another page, and waits until that page is loaded.
    pub fn navigate_by(&mut self, leave: impl FnOnce(&mut Browser)) {
        let seen = self.events.len();
        leave(self);
        let deadline = Instant::now() + PATIENCE;
        while !self.events[seen..].iter().any(|event| event["method"] == "Page.loadEventFired") {
            assert!(Instant::now() < deadline, "the page never loaded");
            let event = self.read();
            self.events.push(event);
        }
    }

    /// Runs an action that leads through other pages, and waits until the page or a frame has
    /// loaded a URL that contains `part`. Returns the ID of that frame.
    pub fn arrive_at(&mut self, part: &str, leave: impl FnOnce(&mut Browser)) -> Value {
        let mut next = self.events.len();
        leave(self);
        let mut frame = Value::Null;
        loop {
            if next == self.events.len() {
                let event = self.read();
                self.events.push(event);
            }
            let event = &self.events[next];
            let parameters = &event["params"];
            if event["method"] == "Page.frameNavigated"
                && parameters["frame"]["url"].as_str().is_some_and(|url| url.contains(part))
            {
                frame = parameters["frame"]["id"].clone();
            } else if event["method"] == "Page.frameStoppedLoading"
                && parameters["frameId"] == frame
            {
                return frame;
            }
            next += 1;
        }
    }

    /// Goes back, and waits until the earlier page is loaded or restored.
    pub fn back(&mut self) {
        let seen = self.events.len();
        self.evaluate("history.back()");
        let has_arrived = |event: &Value| {
            event["method"] == "Page.loadEventFired"
                || event["params"]["type"] == "BackForwardCacheRestore"
        };
        while !self.events[seen..].iter().any(has_arrived) {
            let event = self.read();
            self.events.push(event);
        }
    }

    /// The value of a JavaScript expression in the page.
    pub fn evaluate(&mut self, expression: &str) -> Value {
        let parameters =
            json!({ "expression": expression, "returnByValue": true, "awaitPromise": true });
        let answer = self.call("Runtime.evaluate", parameters);
        assert!(answer.get("exceptionDetails").is_none(), "{expression}: {answer}");
        answer["result"]["value"].clone()
    }

    pub fn text(&mut self) -> String {
        self.evaluate("document.body.innerText").as_str().unwrap_or_default().to_owned()
    }

    /// Clicks the element that `css` selects, and waits for the next page.
    pub fn press(&mut self, css: &str) {
        let expression = format!("document.querySelector({}).click()", json!(css));
        self.navigate_by(|browser| {
            browser.evaluate(&expression);
        });
    }

    /// Presses and releases a key.
    pub fn key(&mut self, name: &str, code: u32, text: &str) {
        for kind in ["keyDown", "keyUp"] {
            let text = if kind == "keyDown" { text } else { "" };
            let key = json!({ "type": kind, "key": name, "code": name, "windowsVirtualKeyCode": code, "text": text });
            self.call("Input.dispatchKeyEvent", key);
        }
    }

    /// Sets the size of the screen, in CSS pixels.
    pub fn resize(&mut self, width: u32, height: u32) {
        let size = json!({ "width": width, "height": height, "deviceScaleFactor": 1, "mobile": width < 600 });
        self.call("Emulation.setDeviceMetricsOverride", size);
    }

    /// A PNG of the screen.
    pub fn screenshot(&mut self) -> Vec<u8> {
        let picture = self.call("Page.captureScreenshot", json!({ "format": "png" }));
        STANDARD.decode(picture["data"].as_str().expect("a picture")).expect("base64")
    }

    /// Returns every error since the browser started: dialogs, exceptions, and errors in the
    /// console and the log, which include violations of the content security policy.
    pub fn errors(&mut self) -> Vec<String> {
        // The response to this command arrives after all events that were already in flight.
        self.evaluate("0");
        let is_error = |event: &&Value| match event["method"].as_str().unwrap_or_default() {
            "Page.javascriptDialogOpening" | "Runtime.exceptionThrown" => true,
            "Log.entryAdded" => event["params"]["entry"]["level"] == "error",
            "Runtime.consoleAPICalled" => event["params"]["type"] == "error",
            _ => false,
        };
        self.events.iter().filter(is_error).map(Value::to_string).collect()
    }
}

impl Drop for Browser {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
