//! A mock pooler. It serves all databases of a server at one address, and a test can make some of
//! them hang.

use std::io::{Read as _, Write as _, copy};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::thread::spawn;

type Names = Arc<Mutex<Vec<String>>>;

/// Where the clients of a paused database hang.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Hang {
    AtLogin,
    /// As behind PgBouncer, once it knows the database.
    AfterLogin,
}

/// Its threads end with the test process.
pub struct Pausing {
    port: u16,
    paused: Names,
}

impl Pausing {
    pub fn before(socket: PathBuf, hang: Hang) -> Pausing {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let port = listener.local_addr().expect("an address").port();
        let paused = Names::default();
        let names = paused.clone();
        spawn(move || {
            for client in listener.incoming().flatten() {
                let server = UnixStream::connect(&socket).expect("the server");
                let names = names.clone();
                spawn(move || forward(client, server, &names, hang));
            }
        });
        Pausing { port, paused }
    }

    /// The URL of a database, on a server of the kind that `example` leads to.
    pub fn url(&self, example: &str, database: &str) -> String {
        match example.starts_with("mysql") {
            true => format!("mysql://root@127.0.0.1:{}/{database}?ssl-mode=disabled", self.port),
            false => {
                format!("postgres://postgres@127.0.0.1:{}/{database}?sslmode=disable", self.port)
            }
        }
    }

    /// Drops everything that the clients of these databases send. Those of other databases
    /// continue.
    pub fn pause(&self, databases: &[String]) {
        *self.paused.lock().expect("no holder panics") = databases.to_vec();
    }
}

fn forward(
    mut client: TcpStream,
    mut server: UnixStream,
    paused: &Names,
    hang: Hang,
) -> std::io::Result<()> {
    client.set_nodelay(true)?;
    let mut from = server.try_clone()?;
    let mut to = client.try_clone()?;
    spawn(move || copy(&mut from, &mut to));
    // Without a password, both protocols name the database between zero bytes in the client's first
    // packet.
    let mut login = None;
    let mut bytes = [0; 16 << 10];
    while let Ok(count @ 1..) = client.read(&mut bytes) {
        let is_let_in = login.is_none() && hang == Hang::AfterLogin;
        let login =
            login.get_or_insert_with(|| String::from_utf8_lossy(&bytes[..count]).into_owned());
        if is_let_in
            || !paused
                .lock()
                .expect("no holder panics")
                .iter()
                .any(|name| login.contains(&format!("\0{name}\0")))
        {
            server.write_all(&bytes[..count])?;
        }
    }
    server.shutdown(Shutdown::Both)
}
