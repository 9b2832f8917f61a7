//! One address for two relays, behind which a double click always sends its form twice.

use std::io::{self, Read as _, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::thread;

use outboxd_test_support::browser::Browser;
use outboxd_test_support::stage::PATIENCE;
use outboxd_test_support::wait_for;
use serde_json::json;

/// The page requests this before its first click, and clicks again when it gets the response.
const SECOND_CLICK: &str = "/healthz?second-click";

pub struct LoadBalancer {
    pub site: String,
    state: Arc<State>,
}

#[derive(Default)]
struct State {
    relays: [String; 2],
    /// The number of POST requests so far. They go to the relays in turn.
    posts: AtomicUsize,
    /// The number of the POST whose response is slower than the second click.
    slow_post: AtomicUsize,
    /// The number of the last slow POST that a relay has responded to.
    handled_post: AtomicUsize,
}

impl LoadBalancer {
    pub fn start(relays: [String; 2]) -> LoadBalancer {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let site = format!("http://{}", listener.local_addr().expect("its address"));
        let state = Arc::new(State { relays, ..State::default() });
        let shared = state.clone();
        thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let state = shared.clone();
                thread::spawn(move || state.serve(client));
            }
        });
        LoadBalancer { site, state }
    }

    /// Clicks, and clicks again before the first response arrives. Each relay gets one of them.
    pub fn double_click(&self, browser: &mut Browser, css: &str) {
        let first = self.state.posts.load(SeqCst) + 1;
        self.state.slow_post.store(first, SeqCst);
        let clicks = format!(
            "{{ const button = document.querySelector({}); fetch('{SECOND_CLICK}').then(() => button.click()); button.click(); }}",
            json!(css)
        );
        browser.navigate_by(|browser| {
            browser.evaluate(&clicks);
        });
        assert_eq!(self.state.posts.load(SeqCst), first + 1, "{css} was not sent twice");
    }
}

impl State {
    /// Forwards one request. The relay is asked to close the connection after it.
    fn serve(&self, mut client: TcpStream) -> io::Result<()> {
        let mut line = Vec::new();
        while !line.ends_with(b"\r\n") {
            let mut byte = [0];
            client.read_exact(&mut byte)?;
            line.extend(byte);
        }
        let line = String::from_utf8_lossy(&line);
        if line.contains(SECOND_CLICK) {
            wait_for(PATIENCE, || self.handled_post.load(SeqCst) >= self.slow_post.load(SeqCst));
        }
        let is_post = line.starts_with("POST ");
        let number = self.posts.fetch_add(is_post.into(), SeqCst) + usize::from(is_post);
        let mut relay = TcpStream::connect(&self.relays[number % 2])?;
        write!(relay, "{line}connection: close\r\n")?;
        let mut from_client = client.try_clone()?;
        let mut to_relay = relay.try_clone()?;
        let upload = thread::spawn(move || {
            let _ = io::copy(&mut from_client, &mut to_relay);
            to_relay.shutdown(Shutdown::Both)
        });
        if is_post && number == self.slow_post.load(SeqCst) {
            // The second click waits for this, or it could overtake the first on the other relay.
            relay.read_exact(&mut [0])?;
            self.handled_post.store(number, SeqCst);
            // The browser gives up on this request at the second click.
            return upload.join().expect("it doesn't panic");
        }
        io::copy(&mut relay, &mut client)?;
        client.shutdown(Shutdown::Write)
    }
}
