//! Splits a database URL. A URL parser would reject lists of hosts, and a user without a host.

use percent_encoding::{NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

/// The parts of a URL, still percent-encoded.
pub(super) struct Parts<'a> {
    pub(super) is_jdbc: bool,
    /// `user:password`, without the `@`.
    pub(super) userinfo: &'a str,
    /// `host:port`, or several of them separated by commas.
    pub(super) hosts: &'a str,
    /// Empty, or starts with `/`.
    pub(super) path: &'a str,
    pub(super) parameters: Vec<(&'a str, &'a str)>,
    /// Whether the parameters may really be the end of a password with an unescaped `?`.
    may_be_password: bool,
}

impl<'a> Parts<'a> {
    pub(super) fn of(url: &'a str) -> Result<Self, String> {
        let (scheme, after_scheme) = url.split_once(':').unwrap_or_default();
        // A JDBC URL has two schemes, as in `jdbc:mysql://`.
        let is_jdbc = scheme == "jdbc";
        let after_scheme =
            if is_jdbc { after_scheme.split_once(':').unwrap_or_default().1 } else { after_scheme };
        let (authority, after_authority) = match after_scheme.strip_prefix("//") {
            Some(rest) => rest.split_at(rest.find(['/', '?', '#']).unwrap_or(rest.len())),
            // As in `jdbc:mysql:replication://`.
            None if after_scheme.contains("://") => {
                return Err("remove the mode between its scheme and \"://\"".into());
            }
            None => ("", after_scheme),
        };
        // An unescaped `/`, `?` or `#` in a password ends the authority too early. The `@` then
        // comes after it, and the start of the password looks like a port.
        let may_be_password = after_authority.contains('@');
        let (userinfo, hosts) = authority.rsplit_once('@').unwrap_or(("", authority));
        if hosts.starts_with("tcp(") {
            return Err("write its address without \"tcp(…)\"".into());
        }
        let is_port = |port: &str| port.is_empty() || port.parse::<u16>().is_ok();
        if !hosts.split(',').all(|host| is_port(split_port(host).1)) {
            if may_be_password {
                return Err(
                    "its password contains /, ? or #; write these as %2F, %3F and %23".into()
                );
            }
            return Err("its port is not a number up to 65535".into());
        }
        let path_and_query =
            after_authority.split_once('#').map_or(after_authority, |(before, _)| before);
        let (path, query) = path_and_query.split_once('?').unwrap_or((path_and_query, ""));
        let pairs = query.split('&').filter(|pair| !pair.is_empty());
        let parameters = pairs.map(|pair| pair.split_once('=').unwrap_or((pair, ""))).collect();
        Ok(Parts { is_jdbc, userinfo, hosts, path, parameters, may_be_password })
    }

    /// Decodes a parameter's value. As in libpq, a plus sign is itself, except for JDBC.
    pub(super) fn decode(&self, value: &str) -> String {
        let value = if self.is_jdbc { value.replace('+', " ") } else { value.to_owned() };
        percent_decode_str(&value).decode_utf8_lossy().into_owned()
    }

    /// Fails unless a parameter that we don't know can be ignored. The error gives the parameter's
    /// position instead of its name if that could be part of a password.
    pub(super) fn ignore(&self, index: usize) -> Result<(), String> {
        let (name, value) = self.parameters[index];
        if !matters(&normalized(name)) {
            return Ok(());
        }
        let is_name = name.len() <= 40
            && name.bytes().all(|byte| byte.is_ascii_alphabetic() || b"_-.".contains(&byte));
        let described = if is_name && !value.is_empty() && !self.may_be_password {
            format!("{name:?}")
        } else {
            format!("number {}", index + 1)
        };
        Err(format!(
            "outboxd cannot apply its parameter {described}, which concerns security or the server; correct or remove it"
        ))
    }
}

/// Encodes text for any part of a URL.
pub(super) fn encode(text: &str) -> String {
    utf8_percent_encode(text, NON_ALPHANUMERIC).to_string()
}

/// Splits `host:port`. The port is empty if there is none, as in the IPv6 address `[::1]`.
pub(super) fn split_port(host: &str) -> (&str, &str) {
    host.rsplit_once(':').filter(|(_, port)| !port.contains(']')).unwrap_or((host, ""))
}

/// Converts a name or value to lower case and removes `-` and `_`. Drivers differ in these, as in
/// `ssl-mode`, `ssl_mode` and `sslMode`.
pub(super) fn normalized(word: &str) -> String {
    word.replace(['-', '_'], "").to_ascii_lowercase()
}

/// Whether a normalized parameter concerns security, or which server, database or user is meant.
/// Ignoring such a one would be wrong. Any other only tunes the application's own driver.
fn matters(name: &str) -> bool {
    const WORDS: [&str; 15] = [
        "ssl",
        "tls",
        "cert",
        "crypt",
        "truststore",
        "keystore",
        "pubkey",
        "publickey",
        "channelbinding",
        "gssenc",
        "require",
        "restrictedauth",
        "socketfactory",
        "proxyhost",
        "cloudsql",
    ];
    const NAMES: [&str; 16] = [
        "ca",
        "host",
        "port",
        "pghost",
        "pgport",
        "socket",
        "unixsock",
        "dnssrv",
        "service",
        "db",
        "database",
        "pgdbname",
        "username",
        "passwd",
        "passfile",
        "readdefaultfile",
    ];
    NAMES.contains(&name)
        || (WORDS.iter().any(|word| name.contains(word)) && !name.contains("timeout"))
}

/// Builds a URL from its parts.
pub(super) fn join(
    scheme: &str,
    userinfo: &str,
    host: &str,
    path: &str,
    parameters: &[String],
) -> String {
    let at = if userinfo.is_empty() { "" } else { "@" };
    let slash = if path.starts_with('/') { "" } else { "/" };
    let question_mark = if parameters.is_empty() { "" } else { "?" };
    format!("{scheme}://{userinfo}{at}{host}{slash}{path}{question_mark}{}", parameters.join("&"))
}
