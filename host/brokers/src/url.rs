//! The URL of a broker: `scheme://user:password@host:port,host:port/path`. No error quotes it,
//! since it may hold a password.

use std::net::Ipv6Addr;

use percent_encoding::{AsciiSet, CONTROLS, percent_decode_str, utf8_percent_encode};

use super::options::{BrokerOptions, Login, Protocol, Server};
use super::tls::TlsFiles;

/// Each scheme with its protocol, whether it means TLS from the first byte, and its usual port.
const SCHEMES: [(&str, Protocol, bool, u16); 9] = [
    ("kafka", Protocol::Kafka, false, 9092),
    ("amqp", Protocol::Amqp, false, 5672),
    ("amqps", Protocol::Amqp, true, 5671),
    ("nats", Protocol::Nats, false, 4222),
    ("tls", Protocol::Nats, true, 4222),
    ("redis", Protocol::Redis, false, 6379),
    ("rediss", Protocol::Redis, true, 6379),
    ("smtp", Protocol::Smtp, false, 587),
    ("smtps", Protocol::Smtp, true, 465),
];

const ESCAPED_IN_VHOST: &AsciiSet = &CONTROLS.add(b'%').add(b'/').add(b'?').add(b'#').add(b'@');

impl BrokerOptions {
    /// Reads a URL. Everything that it does not name has its default.
    pub fn from_url(url: &str) -> Result<BrokerOptions, String> {
        let (scheme, rest) = url.split_once("://").unwrap_or_default();
        let Some((_, protocol, is_tls_scheme, port)) =
            SCHEMES.into_iter().find(|(known, ..)| *known == scheme)
        else {
            return Err(format!(
                "must begin with one of {}://",
                SCHEMES.map(|(scheme, ..)| scheme).join("://, ")
            ));
        };
        let rest = &*merge_url_list(scheme, rest)?;
        let (login, rest) = match rest.rsplit_once('@') {
            Some((text, rest)) => (parse_login(text, protocol)?, rest),
            None => (Login::default(), rest),
        };
        if rest.contains(['?', '#']) {
            return Err("takes no query; write settings as keys beside url".into());
        }
        let (servers, path) = rest.split_once('/').unwrap_or((rest, ""));
        let servers: Option<_> =
            servers.split(',').map(|text| parse_server(text.trim(), port)).collect();
        let servers = servers
            .ok_or_else(|| format!("must name its servers as in {scheme}://a:{port},b:{port}"))?;
        let mut options = BrokerOptions::new(protocol, servers, login);
        // `smtp://` uses TLS too, but starts it later, with STARTTLS.
        options.tls = (is_tls_scheme || protocol == Protocol::Smtp).then(TlsFiles::default);
        options.smtp.tls_first = is_tls_scheme && protocol == Protocol::Smtp;
        match protocol {
            _ if path.is_empty() => {}
            Protocol::Amqp if percent_decode(path)?.len() > 255 => {
                return Err("names a virtual host of more than 255 bytes".into());
            }
            Protocol::Amqp => options.vhost = percent_decode(path)?,
            Protocol::Redis => {
                options.redis.database =
                    path.parse().map_err(|_| "must end with the number of a database, as in /0")?;
            }
            Protocol::Kafka | Protocol::Nats | Protocol::Smtp => {
                return Err("takes no path; a plugin names the destination".into());
            }
        }
        Ok(options)
    }

    /// The URL without its login.
    pub fn url(&self) -> String {
        let is_tls =
            if self.protocol == Protocol::Smtp { self.smtp.tls_first } else { self.tls.is_some() };
        let find_scheme = |wants_tls: bool| {
            SCHEMES
                .into_iter()
                .find(|&(_, protocol, tls, _)| protocol == self.protocol && tls == wants_tls)
        };
        // Kafka has no TLS scheme, so it falls back to its plain one.
        let (scheme, ..) = find_scheme(is_tls)
            .or_else(|| find_scheme(false))
            .expect("each protocol has a scheme without TLS");
        let path = match self.protocol {
            Protocol::Amqp if self.vhost != "/" => {
                format!("/{}", utf8_percent_encode(&self.vhost, ESCAPED_IN_VHOST))
            }
            Protocol::Redis if self.redis.database != 0 => format!("/{}", self.redis.database),
            _ => String::new(),
        };
        format!("{scheme}://{}{path}", self.server_list())
    }
}

/// Turns a list of whole URLs, as NATS's tools write it, into one URL with several servers. For
/// example, `nats://a,nats://b` becomes `nats://a,b`. `rest` and the result lack the leading
/// scheme.
fn merge_url_list(scheme: &str, rest: &str) -> Result<String, String> {
    let separator = format!(",{scheme}://");
    let rest = rest.replace(&format!(", {scheme}://"), &format!(",{scheme}://"));
    let mut urls = rest.split(&separator);
    let first = urls.next().unwrap_or_default();
    let first_login = first.rsplit_once('@').map(|(login, _)| login);
    let mut merged = first.to_owned();
    for url in urls {
        let server = match url.rsplit_once('@') {
            Some((login, server)) if Some(login) == first_login => server,
            Some(_) => return Err("has different logins; use the same one for all servers".into()),
            None => url,
        };
        merged.push(',');
        merged.push_str(server);
    }
    Ok(merged)
}

fn parse_login(text: &str, protocol: Protocol) -> Result<Login, String> {
    let decode =
        |part: &str| if part.is_empty() { Ok(None) } else { percent_decode(part).map(Some) };
    let (user, password) = text.split_once(':').unwrap_or((text, ""));
    Ok(match (protocol, decode(user)?, decode(password)?) {
        // The tools of NATS and Redis read a login without a colon as the secret. Taking it for a
        // user's name would expose it, because names are not redacted.
        (Protocol::Nats, token, None) => Login { token: token.map(Into::into), ..Login::default() },
        (Protocol::Redis, password, None) => {
            Login { password: password.map(Into::into), ..Login::default() }
        }
        (_, user, password) => {
            Login { user, password: password.map(Into::into), ..Login::default() }
        }
    })
}

fn parse_server(text: &str, usual_port: u16) -> Option<Server> {
    // In `[::1]`, the last colon is part of the address and does not start a port.
    let (host, port) = match text.rsplit_once(':') {
        Some((host, port)) if !text.ends_with(']') => {
            (host, port.parse().ok().filter(|port| *port != 0)?)
        }
        _ => (text, usual_port),
    };
    if let Some(address) = host.strip_prefix('[') {
        return Some(Server {
            host: address.strip_suffix(']')?.parse::<Ipv6Addr>().ok()?.to_string(),
            port,
        });
    }
    let is_name = !host.is_empty()
        && host.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte));
    is_name.then(|| Server { host: host.into(), port })
}

fn percent_decode(text: &str) -> Result<String, String> {
    const BAD_ESCAPE: &str = "has a % that encodes no text; write the sign itself as %25";
    // The decoder would pass a stray % through.
    let is_escape = |rest: &str| {
        rest.get(..2).is_some_and(|digits| digits.bytes().all(|byte| byte.is_ascii_hexdigit()))
    };
    if !text.split('%').skip(1).all(is_escape) {
        return Err(BAD_ESCAPE.into());
    }
    percent_decode_str(text).decode_utf8().map(String::from).map_err(|_| BAD_ESCAPE.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_of_whole_urls_is_a_list_of_servers_with_one_login() {
        let options =
            BrokerOptions::from_url("nats://shop:pw@a:1,nats://shop:pw@b:2, nats://c").unwrap();

        assert_eq!(
            Vec::from_iter(options.servers.iter().map(|server| &*server.host)),
            ["a", "b", "c"]
        );
        assert_eq!(options.login.load().user.as_deref(), Some("shop"));
        assert!(
            BrokerOptions::from_url("nats://a:1@a,nats://a:2@b")
                .unwrap_err()
                .contains("different logins")
        );
    }

    #[test]
    fn a_virtual_host_is_measured_as_the_broker_gets_it() {
        let vhost = |path: &str| {
            BrokerOptions::from_url(&format!("amqp://a/{path}")).map(|options| options.vhost)
        };

        assert_eq!(vhost(&"%2F".repeat(255)), Ok("/".repeat(255)));
        assert!(vhost(&"a".repeat(256)).unwrap_err().contains("255 bytes"));
        assert!(vhost("%+1").unwrap_err().contains("%25"));
    }
}
