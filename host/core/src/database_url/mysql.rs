//! Rewrites the MySQL URLs of JDBC, SQLAlchemy, Prisma, Rails and mysql2.
//!
//! Our driver silently ignores a parameter that it does not know, so another driver's `tls=true`
//! would protect nothing. Every parameter is therefore translated, known to be harmless, or
//! rejected.

use super::kind::DatabaseKind;
use super::parts::{Parts, is_tuning, join, normalized};

/// The normalized names of parameters that can be dropped, because they affect neither which server
/// is reached nor how the connection is protected.
const IGNORED: [&str; 17] = [
    "collation",
    "connectioncollation",
    "useunicode",
    "parsetime",
    "loc",
    "allowpublickeyretrieval",
    "allowmultiqueries",
    "multiplestatements",
    "multistatements",
    "zerodatetimebehavior",
    "uselegacydatetimecode",
    "datestrings",
    "supportbignumbers",
    "bignumberstrings",
    "binaryprefix",
    "autocommit",
    "sqlmode",
];

/// The values of `ssl-mode` that we use, weakest first. Our driver always trusts the public
/// certificate authorities too, so `verify_ca` would accept anyone's certificate.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Tls {
    Disabled,
    Preferred,
    Required,
    VerifyIdentity,
}

impl Tls {
    fn as_str(self) -> &'static str {
        ["disabled", "preferred", "required", "verify_identity"][self as usize]
    }

    /// The mode that a parameter asks for. Both arguments are normalized.
    fn of(name: &str, value: &str) -> Option<Tls> {
        // Reduce JSON such as `{"rejectUnauthorized":true}`, which may be percent-encoded, to one
        // spelling without quotes.
        let value =
            value.replace("%22", "").replace("%7b", "{").replace("%7d", "}").replace("%3a", ":");
        Some(match (name, value.replace('"', "").as_str()) {
            ("sslmode", "disabled" | "disable") => Tls::Disabled,
            ("sslmode", "preferred" | "prefer") | ("tls", "preferred") => Tls::Preferred,
            ("sslmode", "required" | "require" | "trust") => Tls::Required,
            ("sslmode", "verifyca" | "verifyidentity" | "verifyfull") => Tls::VerifyIdentity,
            ("ssl" | "tls" | "usessl", "false" | "0") | ("ssldisabled", "true" | "1") => {
                Tls::Disabled
            }
            ("usessl" | "requiressl", "true")
            | ("tls", "skipverify")
            // Without TLS, our driver would ask the server for its public key.
            | ("allowpublickeyretrieval", "false")
            | ("sslaccept", "acceptinvalidcerts")
            | ("ssl", "{rejectunauthorized:false}") => Tls::Required,
            ("verifyservercertificate" | "sslverifycert" | "sslverifyservercert", "true" | "1") |
            ("ssl" | "tls" | "sslverifyidentity" | "sslcheckhostname", "true" | "1")
            | ("sslaccept", "strict")
            | ("ssl", "{rejectunauthorized:true}") => Tls::VerifyIdentity,
            _ => return None,
        })
    }
}

/// The normalized names of TLS switches that can be dropped if they are off.
const TLS_SWITCHES: [&str; 6] = [
    "requiressl",
    "verifyservercertificate",
    "sslverifycert",
    "sslverifyidentity",
    "sslcheckhostname",
    "ssldisabled",
];

/// Rewrites a MySQL or MariaDB URL for our driver.
pub fn mysql_url(url: &str) -> Result<String, String> {
    if DatabaseKind::of(url)? != DatabaseKind::MySql {
        return Err("it does not begin with \"mysql://\"".into());
    }
    let parts = Parts::of(url)?;
    // A replica without `read_only` looks like a primary, so a list does not say where to write.
    if parts.hosts.contains(',') {
        return Err("it names several hosts; use one name that always leads to the primary".into());
    }
    if parts.path.trim_start_matches('/').is_empty() {
        return Err("it names no database; write it as in mysql://user:password@host/shop".into());
    }
    let (user, password) = parts.userinfo.split_once(':').unwrap_or((parts.userinfo, ""));
    let mut user = user.to_owned();
    let mut password = password.to_owned();
    // `ssl-mode` sets the explicit TLS mode. The parameters of other drivers only imply one.
    let mut driver_parameters = Vec::new();
    let mut explicit_mode = None;
    let mut implied_mode = None;
    for (index, &(raw_name, value)) in parts.parameters.iter().enumerate() {
        let name = normalized(raw_name);
        let normalized_value = normalized(value);
        match (name.as_str(), Tls::of(&name, &normalized_value)) {
            ("sslmode", Some(tls)) => explicit_mode = Some(tls),
            ("sslmode", None) => {
                return Err("its ssl-mode is not disabled, preferred, required, verify_ca or verify_identity".into());
            }
            // MariaDB's JDBC driver verifies the server by default, unlike MySQL's.
            ("usessl", Some(Tls::Required)) if url.starts_with("jdbc:mariadb:") => {
                implied_mode = Some(Tls::VerifyIdentity)
            }
            (_, Some(tls)) => implied_mode = implied_mode.max(Some(tls)),
            ("socket" | "unixsocket" | "socketpath" | "localsocket", _) => {
                driver_parameters.push(format!("socket={value}"))
            }
            // Clients verify the server whenever they are given a CA certificate.
            ("sslca" | "sslrootcert" | "serversslcert", _) => {
                driver_parameters.push(format!("ssl-ca={value}"));
                implied_mode = implied_mode.max(Some(Tls::VerifyIdentity));
            }
            ("sslcert", _) => driver_parameters.push(format!("ssl-cert={value}")),
            ("sslkey", _) => driver_parameters.push(format!("ssl-key={value}")),
            ("tlssniservername", _) => {
                driver_parameters.push(format!("tls-sni-servername={value}"))
            }
            ("user", _) => user = as_userinfo(value),
            ("password", _) => password = as_userinfo(value),
            (name, _)
                if TLS_SWITCHES.contains(&name)
                    && ["false", "0"].contains(&normalized_value.as_str()) => {}
            (name, _) if is_tuning(name) || IGNORED.contains(&name) => {}
            _ => {
                return Err(format!(
                    "its parameter {} is not supported; remove it, or use socket, ssl-mode, ssl-ca, ssl-cert or ssl-key",
                    parts.describe(index)
                ));
            }
        }
    }
    // Use the strictest mode that any parameter asks for, unless `ssl-mode` itself disables TLS.
    let mode = if explicit_mode == Some(Tls::Disabled) {
        explicit_mode
    } else {
        explicit_mode.max(implied_mode)
    };
    driver_parameters.extend(mode.map(|mode| format!("ssl-mode={}", mode.as_str())));
    let userinfo = if password.is_empty() { user } else { format!("{user}:{password}") };
    let host = if parts.hosts.is_empty() { "localhost" } else { parts.hosts };
    Ok(join("mysql", &userinfo, host, parts.path, &driver_parameters))
}

/// Fails if [`mysql_url`] does.
pub fn check_mysql_url(url: &str) -> Result<(), String> {
    mysql_url(url).map(drop)
}

/// Re-encodes the value of a query parameter for use in `user:password@`.
fn as_userinfo(value: &str) -> String {
    let escapes = [('+', "%20"), ('@', "%40"), (':', "%3A"), ('/', "%2F"), ('?', "%3F")];
    escapes.into_iter().fold(value.to_owned(), |value, (char, escape)| value.replace(char, escape))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn other_drivers_urls_are_translated() {
        for (url, rewritten) in [
            (
                "mysql://u:p@db/s?ssl-mode=required&socket=/my.sock",
                "u:p@db/s?socket=/my.sock&ssl-mode=required",
            ),
            (
                "mysql+pymysql://u@/s?charset=latin1&unix_socket=/my.sock",
                "u@localhost/s?socket=/my.sock",
            ),
            ("mysql2://u@db:3307/s?encoding=utf8mb4&pool=5&reconnect=true", "u@db:3307/s"),
            ("jdbc:mariadb://db/s?useSsl=true", "db/s?ssl-mode=verify_identity"),
            ("mysql://u@db/s?connection_limit=5&socket_timeout=3", "u@db/s"),
            (
                "jdbc:mysql://db/s?user=u&password=a@b/c+d&serverTimezone=UTC",
                "u:a%40b%2Fc%20d@db/s",
            ),
        ] {
            assert_eq!(mysql_url(url), Ok(format!("mysql://{rewritten}")));
        }
    }

    #[test]
    fn tls_is_never_weaker_than_the_other_drivers() {
        for (query, mode) in [
            ("useSSL=false", "disabled"),
            ("useSSL=true&verifyServerCertificate=false", "required"),
            ("verifyServerCertificate=true&useSSL=true", "verify_identity"),
            ("sslMode=VERIFY_IDENTITY", "verify_identity"),
            ("tls=skip-verify", "required"),
            ("tls=true", "verify_identity"),
            ("sslaccept=strict", "verify_identity"),
            ("ssl={\"rejectUnauthorized\":true}", "verify_identity"),
            ("ssl=%7B%22rejectUnauthorized%22%3Afalse%7D", "required"),
            ("ssl-ca=/ca.pem", "verify_identity"),
            ("allowPublicKeyRetrieval=false", "required"),
            ("ssl_mode=required&ssl_verify_identity=True", "verify_identity"),
        ] {
            let url = mysql_url(&format!("mysql://db/shop?{query}")).unwrap();

            assert!(url.ends_with(&format!("ssl-mode={mode}")), "{query}: {url}");
        }
    }

    #[test]
    fn a_mistake_is_explained_without_the_password() {
        for (url, advice) in [
            ("mysql://shop:canary@db", "names no database"),
            ("mysql://shop:canary@db/?socket=/run/my.sock", "names no database"),
            ("mysql://shop:canary@db/shop?charset=utf8mb4&tls=custom", "parameter \"tls\""),
            ("mysql://shop:1/a?canary=b@db/shop", "parameter number 1"),
            ("mysql://shop:canary@db/shop?ssl-mode=yes", "verify_identity"),
            ("jdbc:mysql://a,b/shop?password=canary", "several hosts"),
            ("jdbc:mysql:replication://a/shop?password=canary", "remove the mode"),
        ] {
            let error = mysql_url(url).unwrap_err();

            assert!(error.contains(advice) && !error.contains("canary"), "{error}");
        }
    }
}
