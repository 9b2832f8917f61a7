//! Finds a server that responds, among the addresses that SSRF protection allows.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use outboxd_base::ip::usable;
use secrecy::SecretString;
use tokio::time::timeout;

use super::error::BrokerError;
use super::options::{BrokerOptions, Protocol, Server};
use super::tls::{Tls, TlsFiles, reword_certificate_errors};
use super::token::Token;

/// The next server or address is tried after this long, while the earlier attempt continues.
const HEAD_START: Duration = Duration::from_secs(1);

/// Checks that a connection to an address may be opened; the error says why not.
pub type Guard = Arc<dyn Fn(SocketAddr) -> Result<(), String> + Send + Sync>;

/// What is needed to connect to a broker: its settings, and the SSRF check that each of its
/// addresses must pass.
#[derive(Clone)]
pub struct Route {
    pub options: BrokerOptions,
    pub guard: Guard,
}

impl Route {
    /// The least time that a server has to respond, however short `timeout` is.
    pub const ANSWER_WITHIN: Duration = Duration::from_secs(5);

    /// The time limit for a lookup, for a connection with its login, and for a check.
    pub fn response_limit(&self) -> Duration {
        self.options.timeout.max(Route::ANSWER_WITHIN)
    }

    /// Limits a wait for a server to [`Route::response_limit`].
    pub async fn within_limit<T>(
        &self,
        response: impl Future<Output = Result<T, BrokerError>>,
    ) -> Result<T, BrokerError> {
        with_timeout(self.response_limit(), response).await
    }

    /// Resolves a server's name to the addresses that SSRF protection allows. The rule is the same
    /// as for HTTP requests, except that on Kafka every address must be allowed.
    pub(crate) async fn resolve(&self, server: &Server) -> Result<Vec<SocketAddr>, BrokerError> {
        let found = tokio::net::lookup_host((server.host.as_str(), server.port)).await;
        let found = found.map_err(|error| {
            BrokerError::Unavailable(format!("the name cannot be resolved: {error}"))
        })?;
        let allowed = match self.options.protocol {
            // librdkafka looks the name up again, and may dial any of its addresses.
            Protocol::Kafka => {
                found.map(|address| (self.guard)(address).map(|()| address)).collect()
            }
            _ => usable(found.collect(), |address| (self.guard)(address)),
        };
        allowed.map_err(BrokerError::Denied)
    }

    /// Tries each address of each server until `open` succeeds. A denial is reported before other
    /// errors, since it needs an operator.
    pub(crate) async fn connect_first<T, F>(
        &self,
        open: impl Fn(Server, SocketAddr) -> F,
    ) -> Result<T, BrokerError>
    where
        F: Future<Output = Result<T, BrokerError>>,
    {
        // There are two races: one among the servers, and for each server one among its addresses.
        // A race that fails returns the errors of all its attempts.
        let open = &open;
        let try_server = |server: Server| async move {
            let addresses = self
                .within_limit(self.resolve(&server))
                .await
                .map_err(|error| vec![error.at(&server)])?;
            let try_address = |address| {
                let opened = open(server.clone(), address);
                let server = server.clone();
                async move { self.within_limit(opened).await.map_err(|error| vec![error.at(server)]) }
            };
            let attempts: Vec<_> = addresses.into_iter().map(try_address).collect();
            race_staggered(attempts).await
        };
        let attempts: Vec<_> = self.options.servers.iter().cloned().map(try_server).collect();
        let mut errors = match race_staggered(attempts).await {
            Ok(opened) => return Ok(opened),
            Err(errors) => errors,
        };
        errors.dedup();
        if let Some(denial) = errors.iter().find(|error| error.is_denied()) {
            return Err(denial.clone());
        }
        let all = errors.iter().map(BrokerError::to_string).collect::<Vec<_>>().join("; ");
        let why = reword_certificate_errors(&all);
        let is_throttled = errors.iter().any(|error| error.reply().is_refusal());
        Err(if is_throttled { BrokerError::Throttled(why) } else { BrokerError::Unavailable(why) })
    }

    /// A current token of the broker's credential, if it has one.
    pub(crate) async fn token(&self) -> Result<Option<Token>, BrokerError> {
        let Some(source) = &self.options.credential else { return Ok(None) };
        source.token().await.map(Some).map_err(BrokerError::Unavailable)
    }

    /// If `error` is a rejected login, tells the credential to replace `token`.
    pub(crate) fn report_rejected_token(&self, error: &BrokerError, token: Option<&SecretString>) {
        if error.is_rejected_login()
            && let Some(source) = &self.options.credential
            && let Some(token) = token
        {
            source.reject(token);
        }
    }

    /// Reads the certificates again, so that a new connection uses renewed ones. Returns `None` if
    /// connections are not encrypted.
    pub fn tls(&self) -> Result<Option<Tls>, BrokerError> {
        self.options.tls.as_ref().map(TlsFiles::read).transpose().map_err(BrokerError::Denied)
    }
}

pub(crate) async fn with_timeout<T>(
    limit: Duration,
    response: impl Future<Output = Result<T, BrokerError>>,
) -> Result<T, BrokerError> {
    let no_response = |_| {
        BrokerError::Unavailable(format!("no response in {}", humantime::format_duration(limit)))
    };
    timeout(limit, response).await.map_err(no_response)?
}

/// Runs the attempts with staggered starts, and returns the first success. An attempt starts when
/// the one before it fails or has had its head start, so an unresponsive server does not use up the
/// time of the others.
async fn race_staggered<T>(
    attempts: Vec<impl Future<Output = Result<T, Vec<BrokerError>>>>,
) -> Result<T, Vec<BrokerError>> {
    let mut waiting = attempts.into_iter();
    let mut running = FuturesUnordered::new();
    let mut errors = vec![];
    loop {
        if let Some(attempt) = waiting.next() {
            running.push(attempt);
        }
        match timeout(HEAD_START, running.next()).await {
            Ok(Some(Ok(opened))) => return Ok(opened),
            Ok(Some(Err(failed))) => errors.extend(failed),
            // Every attempt has failed.
            Ok(None) => return Err(errors),
            // The head start is over.
            Err(_) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Connects to servers that take as many seconds as their port says.
    async fn first_port(servers: &str, timeout_s: u64) -> Result<u16, BrokerError> {
        let mut options = BrokerOptions::from_url(&format!("nats://{servers}")).unwrap();
        options.timeout = Duration::from_secs(timeout_s);
        let open = |_, address: SocketAddr| async move {
            tokio::time::sleep(Duration::from_secs(address.port().into())).await;
            Ok(address.port())
        };
        Route { options, guard: Arc::new(|_| Ok(())) }.connect_first(open).await
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_server_has_the_configured_time() {
        assert_eq!(first_port("127.0.0.1:20", 30).await, Ok(20));
        assert_eq!(
            first_port("127.0.0.1:20", 8).await.unwrap_err().to_string(),
            "127.0.0.1:20: no response in 8s"
        );
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_server_does_not_hold_up_the_next() {
        assert_eq!(first_port("127.0.0.1:20,127.0.0.1:2", 30).await, Ok(2));
    }
}
