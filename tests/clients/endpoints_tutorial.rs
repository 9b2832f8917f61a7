//! Follows the tutorial on customer webhooks. What a reader does in the browser, the test does
//! through the tenant API, with the tutorial's links.

use std::io::Read as _;
use std::net::TcpStream;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use outboxd_test_support::http::send;
use outboxd_test_support::port::reserve_port;
use outboxd_test_support::portal::wait_slowly;
use outboxd_test_support::tools::tool;
use outboxd_test_support::wait_for;
use serde_json::{Value, json};
use tempfile::TempDir;

use outboxd_test_support::stage::{PATIENCE, cache};

const TUTORIAL: &str = include_str!("../../docs/tutorials/customer-webhooks.md");

/// A server in a terminal of its own.
struct Terminal(Child);

impl Terminal {
    fn output(mut self) -> String {
        self.0.kill().unwrap();
        let mut output = String::new();
        self.0.stdout.take().unwrap().read_to_string(&mut output).unwrap();
        output
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Calls the tenant API with a link's token. It is a POST if there is a body.
fn call(link: &str, path: &str, body: Option<Value>) -> Value {
    let (address, token) = link.trim().trim_start_matches("http://").split_once("/#").unwrap();
    let method = if body.is_some() { "POST" } else { "GET" };
    let body = body.map(|body| body.to_string()).unwrap_or_default();
    let request = format!(
        "{method} /api{path} HTTP/1.1\r\nconnection: close\r\nauthorization: Bearer {token}\r\n\
         content-type: application/json\r\ncontent-length: {}\r\n\r\n{body}",
        body.len()
    );
    let response = send(address, &request);
    serde_json::from_str(response.split_once("\r\n\r\n").expect(&response).1).expect(&response)
}

#[test]
fn a_customer_uses_the_links_of_both_languages_and_verifies_each_webhook() {
    let python = tool("python");
    let dir = TempDir::new().unwrap();
    std::os::unix::fs::symlink(tool("node").join("node_modules"), dir.path().join("node_modules"))
        .unwrap();
    let project = dir.path().join("shop");
    let [portal_port, server_port] = [reserve_port(), reserve_port()];
    let outboxd = Path::new(env!("CARGO_BIN_EXE_outboxd")).parent().unwrap().to_owned();
    let path = std::env::var_os("PATH").unwrap_or_default();
    let programs = [outboxd, python.join("bin")];
    let path =
        std::env::join_paths(programs.into_iter().chain(std::env::split_paths(&path))).unwrap();
    let shell = |script: &str| {
        let mut shell = Command::new("sh");
        // The first block creates the project, and the others run in it.
        shell.args(["-euc", script]).current_dir(if project.exists() {
            &project
        } else {
            dir.path()
        });
        shell.env("PATH", &path).env("OUTBOXD_ADMIN", "off").env("OUTBOXD_CACHE", cache());
        shell
    };
    let run = |block: &str| {
        let output = shell(block).output().unwrap();
        assert!(output.status.success(), "{block}{output:?}");
        String::from_utf8(output.stdout).unwrap()
    };
    let start = |block: &str, port: u16| {
        let terminal =
            Terminal(shell(&format!("exec {block}")).stdout(Stdio::piped()).spawn().unwrap());
        assert!(wait_for(PATIENCE, || TcpStream::connect(("127.0.0.1", port)).is_ok()), "{block}");
        terminal
    };
    let tutorial =
        TUTORIAL.replace("9001", "SERVER_PORT").replace("8788", &portal_port.to_string());
    let tutorial = tutorial.replace("SERVER_PORT", &server_port.to_string());
    let blocks = outboxd_test_support::docs::blocks(&tutorial, "sh");
    let [create, relay, _install, in_python, in_typescript, write_server, server, publish] =
        blocks[..]
    else {
        panic!("the tutorial has other steps");
    };

    run(create);
    let _relay = start(relay, portal_port);
    let [link, other_link] = [in_python, in_typescript].map(run);
    assert!(wait_slowly(|| call(&link, "/catalog", None)["error"].is_null()));
    let url = format!("http://127.0.0.1:{server_port}/hooks");
    let added =
        call(&link, "/endpoints", Some(json!({ "url": url, "event_types": ["orders.paid"] })));
    std::fs::write(project.join("acme.secret"), added["secret"].as_str().unwrap()).unwrap();
    let endpoint = format!("/endpoints/{}", added["id"].as_str().unwrap());
    let newest_of = |count: usize| {
        let mut delivered = Vec::new();
        let has_all = wait_slowly(|| {
            let page = call(&other_link, &format!("{endpoint}/deliveries"), None);
            delivered = page["deliveries"].as_array().unwrap().clone();
            delivered.retain(|delivery| delivery["status"] == "delivered");
            delivered.len() == count
        });
        assert!(has_all, "{delivered:?}");
        delivered[0]["id"].as_str().unwrap().to_owned()
    };
    run(write_server);
    let server = start(server, server_port);
    call(&other_link, &format!("{endpoint}/test"), Some(json!({ "event_type": "orders.paid" })));
    newest_of(1);
    run(publish);
    call(&other_link, &format!("{endpoint}/deliveries/{}/resend", newest_of(2)), Some(json!({})));
    newest_of(2);

    assert_eq!(server.output(), "verified order 1\nverified order 7\nverified order 7\n");
}
