//! HTTP and TLS servers whose every byte a test controls, so that they can misbehave. Each
//! connection has a thread, and the servers end with the test's process.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::path::PathBuf;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::ClientCertVerifier;

/// A server on a port of loopback.
pub(crate) struct Server {
    pub(crate) address: SocketAddr,
    pub(crate) connections: Arc<AtomicUsize>,
    requests: Arc<Mutex<Vec<String>>>,
}

impl Server {
    /// Starts a server that reads each request and gives it to `behave`.
    pub(crate) fn start(behave: impl Fn(&mut TcpStream, &str) + Send + Sync + 'static) -> Server {
        Server::raw(move |stream, requests| {
            // The connection stays open for further requests.
            while let Some(request) = read_request(stream) {
                requests.lock().unwrap().push(request.clone());
                behave(stream, &request);
            }
        })
    }

    /// Starts a server that gives each connection to `behave` without reading from it. `behave`
    /// also gets the list of requests, to which it may add.
    pub(crate) fn raw(
        behave: impl Fn(&mut TcpStream, &Mutex<Vec<String>>) + Send + Sync + 'static,
    ) -> Server {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let connections = Arc::new(AtomicUsize::new(0));
        let requests = Arc::new(Mutex::new(vec![]));
        let count = connections.clone();
        let behave = Arc::new(behave);
        let kept = requests.clone();
        std::thread::spawn(move || {
            for stream in listener.incoming() {
                let Ok(mut stream) = stream else { return };
                count.fetch_add(1, Ordering::SeqCst);
                stream.set_read_timeout(Some(Duration::from_secs(20))).unwrap();
                stream.set_write_timeout(Some(Duration::from_secs(20))).unwrap();
                let behave = behave.clone();
                let kept = kept.clone();
                std::thread::spawn(move || behave(&mut stream, &kept));
            }
        });
        Server { address, connections, requests }
    }

    pub(crate) fn connections(&self) -> usize {
        self.connections.load(Ordering::SeqCst)
    }

    /// Every request so far, head and body as they came.
    pub(crate) fn requests(&self) -> Vec<String> {
        self.requests.lock().unwrap().clone()
    }

    pub(crate) fn url(&self) -> String {
        format!("http://{}", self.address)
    }
}

/// Writes a complete response.
pub(crate) fn respond(stream: &mut TcpStream, status: &str, body: &str) {
    let _ = write!(stream, "HTTP/1.1 {status}\r\ncontent-length: {}\r\n\r\n{body}", body.len());
}

/// Reads the head and the body of one request. Returns `None` at the end of the connection.
pub(crate) fn read_request(stream: &mut impl Read) -> Option<String> {
    let mut bytes = vec![];
    let mut byte = [0];
    while !bytes.ends_with(b"\r\n\r\n") {
        if bytes.len() > 100_000 || stream.read(&mut byte).ok()? == 0 {
            return None;
        }
        bytes.push(byte[0]);
    }
    let head = String::from_utf8_lossy(&bytes).to_lowercase();
    let length =
        head.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse::<usize>().ok());
    if let Some(length) = length {
        let mut body = vec![0; length.min(1 << 20)];
        stream.read_exact(&mut body).ok()?;
        bytes.extend(body);
    }
    Some(String::from_utf8_lossy(&bytes).into_owned())
}

/// A file of the folder `tls`, which holds certificates and keys.
pub(crate) fn tls_file(name: &str) -> PathBuf {
    outboxd_test_support::repository().join("tests/sandbox/tls").join(name)
}

/// A TLS server with the certificate of that name.
pub(crate) fn tls_server(certificate: &str) -> Server {
    tls_server_with(certificate, WebPkiClientVerifier::no_client_auth())
}

/// A TLS server that requires a client certificate.
pub(crate) fn mutual_tls_server() -> Server {
    let mut roots = rustls::RootCertStore::empty();
    roots.add(CertificateDer::from_pem_file(tls_file("ca.pem")).unwrap()).unwrap();
    tls_server_with(
        "good",
        WebPkiClientVerifier::builder_with_provider(roots.into(), provider()).build().unwrap(),
    )
}

#[expect(
    deprecated,
    reason = "it lacks post-quantum keys, and the other provider compiles C for minutes"
)]
fn provider() -> Arc<rustls::crypto::CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}

fn tls_server_with(certificate: &str, clients: Arc<dyn ClientCertVerifier>) -> Server {
    let chain =
        vec![CertificateDer::from_pem_file(tls_file(&format!("{certificate}.pem"))).unwrap()];
    let key = PrivateKeyDer::from_pem_file(tls_file(&format!("{certificate}.key"))).unwrap();
    let config = rustls::ServerConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()
        .unwrap();
    let config =
        Arc::new(config.with_client_cert_verifier(clients).with_single_cert(chain, key).unwrap());
    Server::raw(move |stream, requests| {
        let mut connection = rustls::ServerConnection::new(config.clone()).unwrap();
        let mut tls = rustls::Stream::new(&mut connection, stream);
        if let Some(request) = read_request(&mut tls) {
            requests.lock().unwrap().push(request);
            let _ = tls.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 6\r\n\r\nsecret");
        }
    })
}
