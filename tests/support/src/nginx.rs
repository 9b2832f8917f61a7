//! nginx on a port of loopback.

use std::net::TcpStream;
use std::process::{Child, Command, Stdio};

use crate::port::reserve_port;
use crate::process::Starter;
use crate::tools::program;
use crate::wait_for;

use crate::stage::{PATIENCE, Stage};

pub struct Nginx {
    child: Child,
    pub port: u16,
    _starter: Starter,
}

impl Nginx {
    /// Starts nginx with default settings and these `locations`. They can use the `limit_req` zone
    /// `all`, which allows ten requests a second.
    pub fn start(stage: &Stage, locations: &str) -> Nginx {
        Nginx::listening(stage, "", locations)
    }

    /// The same with `options` for the `listen` directive, such as `ssl`.
    pub fn listening(stage: &Stage, options: &str, locations: &str) -> Nginx {
        let program = program("nginx", "nginx-light");
        let port = reserve_port();
        let folders = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"]
            .map(|name| format!("{name}_temp_path temp;"));
        let config = format!(
            "daemon off; master_process off; pid nginx.pid; error_log stderr; events {{}}\n\
             http {{ access_log off; limit_req_zone $server_port zone=all:64k rate=10r/s; {} server {{ listen 127.0.0.1:{port} {options}; {locations} }} }}",
            folders.join(" ")
        );
        std::fs::write(stage.path().join("nginx.conf"), config).expect("written");
        let starter = Starter::new();
        let mut command = Command::new(program);
        command.arg("-p").arg(stage.path()).args(["-c", "nginx.conf"]).stdin(Stdio::null());
        let child = starter.start(command).expect("nginx starts");
        let nginx = Nginx { child, port, _starter: starter };
        assert!(
            wait_for(PATIENCE, || TcpStream::connect(("127.0.0.1", port)).is_ok()),
            "nginx does not listen"
        );
        nginx
    }
}

impl Drop for Nginx {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
