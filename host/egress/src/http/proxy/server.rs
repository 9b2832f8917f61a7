//! A proxy's address and credentials. No error quotes its URL, which may contain a password.

use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use outboxd_base::input::{self, SETTINGS_BYTES_MAX};
use outboxd_base::redact;
use parking_lot::Mutex;
use percent_encoding::percent_decode_str;
use secrecy::{ExposeSecret as _, SecretString};

use super::rejections::Rejections;
use crate::guard::destination::{Host, parse_port, split_port};

/// An HTTP proxy. Clones share the password.
#[derive(Clone, Debug)]
pub struct Proxy {
    pub(crate) host: Host,
    pub(crate) port: u16,
    pub user: Option<String>,
    password: Arc<Mutex<Option<SecretString>>>,
    /// The file that the password is read from again for each new connection.
    password_file: Option<PathBuf>,
    pub(super) rejections: Arc<Mutex<Rejections>>,
}

impl Proxy {
    /// Parses `http://user:password@host:port`. As in other programs, only the host is required.
    pub fn parse(url: &str) -> Result<Proxy, String> {
        const EXPECTED_FORM: &str = r#"must look like "http://HOST:PORT""#;
        let (scheme, rest) = url.trim().split_once("://").unwrap_or(("http", url.trim()));
        if !scheme.eq_ignore_ascii_case("http") {
            return Err(format!(
                "{EXPECTED_FORM}, also for https targets; SOCKS and TLS to the proxy are not supported"
            ));
        }
        let (user_info, authority) = rest.rsplit_once('@').unwrap_or(("", rest));
        let (host, port) =
            split_port(authority.trim_end_matches('/')).map_err(|_| EXPECTED_FORM)?;
        let (user, password) = user_info.split_once(':').unwrap_or((user_info, ""));
        let decoded = |text: &str| {
            (!text.is_empty()).then(|| percent_decode_str(text).decode_utf8_lossy().into_owned())
        };
        Ok(Proxy {
            host: Host::parse(host).map_err(|_| EXPECTED_FORM)?,
            port: port.map_or(Ok(80), parse_port).map_err(|_| EXPECTED_FORM)?,
            user: decoded(user),
            password: Arc::new(Mutex::new(decoded(password).map(SecretString::from))),
            password_file: None,
            rejections: Arc::default(),
        })
    }

    pub fn password(&self) -> Option<SecretString> {
        self.password.lock().clone()
    }

    /// Replaces the password. `file` is where it came from.
    pub fn set_password(&mut self, password: SecretString, file: Option<PathBuf>) {
        self.password = Arc::new(Mutex::new(Some(password)));
        self.password_file = file;
    }

    /// The value of `Proxy-Authorization`, if there are credentials.
    pub(super) fn authorization(&self) -> Option<String> {
        self.reread_password();
        let user = self.user.as_deref();
        let password = self.password();
        let password = password.as_ref().map(|password| password.expose_secret());
        if user.is_none() && password.is_none() {
            return None;
        }
        let pair = format!("{}:{}", user.unwrap_or_default(), password.unwrap_or_default());
        Some(format!("Basic {}", STANDARD.encode(pair)))
    }

    /// Reads the password file again. If it is missing or empty, as during a rotation, the last
    /// password stays. Only a regular file is read, because a named pipe would block.
    fn reread_password(&self) {
        let Some(file) = self.password_file.as_ref().filter(|file| file.is_file()) else { return };
        let text = input::text_file(file, SETTINGS_BYTES_MAX).unwrap_or_default();
        let text = text.trim_end_matches(['\r', '\n']);
        let mut known = self.password.lock();
        if !text.is_empty() && known.as_ref().is_none_or(|known| known.expose_secret() != text) {
            // Keep the new password out of logs and errors.
            redact::configure([text]);
            *known = Some(text.into());
        }
    }
}

/// Shows the URL without credentials.
impl fmt::Display for Proxy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "http://{}:{}", self.host, self.port)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn credentials_may_contain_any_character() {
        for (url, pair) in [
            ("http://shop:p%40ss%5E@proxy.test:3128/", "shop:p@ss^"),
            ("shop:p@ss#/:%@proxy.test:3128", "shop:p@ss#/:%"),
            (r"http://CORP\shop:a b@proxy.test:3128", r"CORP\shop:a b"),
            ("http://token@proxy.test:3128", "token:"),
        ] {
            let proxy = Proxy::parse(url).unwrap();

            assert_eq!(proxy.to_string(), "http://proxy.test:3128");
            assert_eq!(proxy.authorization(), Some(format!("Basic {}", STANDARD.encode(pair))));
        }
        assert_eq!(Proxy::parse("proxy.test").unwrap().authorization(), None);
    }

    #[test]
    fn an_error_does_not_quote_the_url() {
        for url in
            ["socks5://u:canary@a:1", "https://a", "http://u:canary", "http://a:1/canary", ""]
        {
            assert!(!Proxy::parse(url).unwrap_err().contains("canary"), "{url}");
        }
    }
}
