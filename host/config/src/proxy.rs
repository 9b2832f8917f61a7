//! Reads `[proxy]`, the proxy for outgoing HTTP requests. Variables such as `HTTPS_PROXY` are used
//! only with `from_environment = true`.

use outboxd_base::toml_reader::Reader;
use outboxd_egress::{Proxies, Proxy, ProxyException};
use secrecy::{ExposeSecret as _, SecretString};

use super::environment::Environment;
use super::secret::{ReadSecret, file_path};

pub(super) fn proxies(
    reader: &Reader,
    environment: &Environment,
    read_secret: ReadSecret,
) -> Proxies {
    // Find the proxies. `url` is a string, or a table that names a variable or a file.
    let url = if reader.is_table("url") {
        read_secret(reader, "url", environment)
    } else {
        reader.string("url").map(SecretString::from)
    };
    let proxy = url.and_then(|url| {
        Proxy::parse(url.expose_secret()).map_err(|why| reader.error("url", why)).ok()
    });
    let is_from_environment = reader.bool("from_environment").unwrap_or(false);
    let mut proxies = if is_from_environment {
        from_environment(reader, environment)
    } else {
        Proxies { http: proxy.clone(), https: proxy, ..Proxies::default() }
    };

    // Apply the other keys to them.
    let except = reader.strings("except").unwrap_or_default();
    let parse_exception =
        |text: &String| ProxyException::parse(text).map_err(|why| reader.error("except", why)).ok();
    proxies.except.extend(except.iter().filter_map(parse_exception));
    proxies.resolves_names = reader.word("resolve", &["relay", "proxy"]) == Some("proxy");
    let user = reader.string("user");
    let password = read_secret(reader, "password", environment);
    let password_file = file_path(reader, "password");
    for proxy in [&mut proxies.http, &mut proxies.https].into_iter().flatten() {
        if let Some(user) = &user {
            proxy.user = Some(user.clone());
        }
        if let Some(password) = &password {
            proxy.set_password(password.clone(), password_file.clone());
        }
    }

    // Report keys that conflict or are missing.
    let has_settings =
        user.is_some() || reader.has("password") || !except.is_empty() || proxies.resolves_names;
    if is_from_environment && reader.has("url") {
        reader.error("url", "cannot be combined with from_environment; remove one of them");
    } else if has_settings && !is_from_environment && !reader.has("url") {
        reader.error(
            "url",
            r#"is required; write one such as "http://HOST:3128", or set from_environment = true"#,
        );
    } else if reader.has("password")
        && proxies.https.iter().chain(&proxies.http).any(|proxy| proxy.user.is_none())
    {
        reader.error("user", "is required with a password");
    }
    proxies
}

/// Reads `HTTP_PROXY`, `HTTPS_PROXY`, `ALL_PROXY` and `NO_PROXY`. As in curl, a lower-case variable
/// takes precedence over the upper-case one.
fn from_environment(reader: &Reader, environment: &Environment) -> Proxies {
    // Returns the spelling of the name that is set, for errors, and its value.
    let variable = |name: &str| {
        let mut spellings = [name.to_lowercase(), name.to_owned()].into_iter();
        spellings.find_map(|name| {
            environment.get(&name).filter(|value| !value.is_empty()).map(|value| (name, value))
        })
    };
    let report_error =
        |name: &str, why: String| reader.error("from_environment", format!("{name}: {why}"));
    let parse_proxy = |(name, url): (String, String)| {
        Proxy::parse(&url).map_err(|why| report_error(&name, why)).ok()
    };
    let [http, https] = ["HTTP_PROXY", "HTTPS_PROXY"]
        .map(|name| variable(name).or(variable("ALL_PROXY")).and_then(parse_proxy));
    let (_, list) = variable("NO_PROXY").unwrap_or_default();
    let entries = list.split([',', ' ']).filter(|entry| !entry.is_empty());
    Proxies {
        http,
        https,
        except: entries.map(ProxyException::from_variable).collect(),
        resolves_names: false,
    }
}
