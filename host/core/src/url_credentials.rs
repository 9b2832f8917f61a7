//! Finds the parts of a URL that may be credentials.
//!
//! It doesn't use a URL parser, because it must also work on malformed URLs, which errors often
//! quote.

/// The longest request line in a message's history. Bytes.
const REQUEST_BYTES_MAX: usize = 200;
/// A path segment of this length may be a token, as in the webhook URLs of chat services. Bytes.
const TOKEN_BYTES_MIN: usize = 20;
/// A query value of this length may be a token if it mixes letters and digits. Bytes.
const QUERY_TOKEN_BYTES_MIN: usize = 8;

struct Parts<'a> {
    /// Includes `://`.
    scheme: &'a str,
    /// `user:password`, without the `@`.
    userinfo: &'a str,
    host: &'a str,
    /// Empty, or starts with `/`.
    path: &'a str,
    query: &'a str,
    fragment: &'a str,
}

impl<'a> Parts<'a> {
    fn of(url: &'a str) -> Self {
        // There is a scheme only if the first delimiter is the start of the `//` in `://`.
        let scheme_len = match url.find(['/', '?', '#', '@']) {
            Some(at) if url[..at].ends_with(':') && url[at..].starts_with("//") => at + "//".len(),
            _ => 0,
        };
        let (scheme, rest) = url.split_at(scheme_len);
        let (userinfo, rest) = split_userinfo(rest);
        let (rest, fragment) = rest.split_once('#').unwrap_or((rest, ""));
        let (rest, query) = rest.split_once('?').unwrap_or((rest, ""));
        let (host, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
        Parts { scheme, userinfo, host, path, query, fragment }
    }

    fn segments(&self) -> impl Iterator<Item = &'a str> {
        self.path.split('/').skip(1)
    }
}

/// Splits a URL without its scheme into the user information and the text from the host on.
///
/// The *authority*, `user:password@host:port`, normally ends at the first `/`, `?` or `#`. But an
/// unescaped password may contain those, as in `user:pa/ss@host`. So if the text up to there
/// doesn't look like a host and a port, the authority continues past the first `@`.
fn split_userinfo(rest: &str) -> (&str, &str) {
    let next_delimiter =
        |from: usize| rest[from..].find(['/', '?', '#']).map_or(rest.len(), |at| from + at);
    let start = &rest[..next_delimiter(0)];
    let is_port = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    let is_ipv6_or_placeholder = start.starts_with(['[', '{']);
    let looks_like_host =
        is_ipv6_or_placeholder || start.split_once(':').is_none_or(|(_, port)| is_port(port));
    let authority_end =
        if looks_like_host { start.len() } else { rest.find('@').map_or(0, next_delimiter) };
    match rest[..authority_end].rfind('@') {
        Some(at) => (&rest[..at], &rest[at + 1..]),
        None => ("", rest),
    }
}

/// Splits a query or fragment into names and values. If a parameter has no name, or its name looks
/// like a token, the whole parameter counts as the value.
fn parameters(text: &str) -> impl Iterator<Item = (&str, &str)> {
    text.split_terminator('&').map(|pair| match pair.split_once('=') {
        Some((name, value)) if !is_token(name) => (name, value),
        _ => ("", pair),
    })
}

/// Whether the text is lower-case words with at most a version or a date, as in
/// `payment-method-updates-v2`.
fn is_words(text: &str) -> bool {
    let is_word = |word: &&str| {
        word.len() < TOKEN_BYTES_MIN && word.bytes().all(|byte| byte.is_ascii_lowercase())
    };
    let is_number = |word: &str| {
        word.len() <= 4 && word.trim_start_matches('v').bytes().all(|byte| byte.is_ascii_digit())
    };
    // A date, such as `2024-01-31`, has three numbers of up to four digits. Allow no more than
    // that.
    let mut non_words = text.split(['-', '_', '.']).filter(|word| !is_word(word));
    non_words.by_ref().take(3).all(is_number) && non_words.next().is_none()
}

fn is_token(text: &str) -> bool {
    text.len() >= TOKEN_BYTES_MIN && !is_words(text)
}

fn is_query_token(value: &str) -> bool {
    let has_spaces = value.contains("%20");
    let is_mixed =
        value.contains(|char: char| char.is_ascii_digit()) && value.contains(char::is_alphabetic);
    let is_short_token = is_mixed && value.len() >= QUERY_TOKEN_BYTES_MIN;
    !has_spaces && (is_token(value) || is_short_token)
}

/// Whether `name` ends with `word`, ignoring case, `-` and `_`.
pub fn ends_with_word(name: &str, word: &str) -> bool {
    let mut letters = name.bytes().rev().filter(|byte| !b"-_".contains(byte));
    word.bytes()
        .rev()
        .all(|wanted| letters.next().is_some_and(|byte| byte.eq_ignore_ascii_case(&wanted)))
}

/// Whether a field or header of this name holds a credential, as `access_token` and `X-Api-Key` do.
pub fn is_credential_name(name: &str) -> bool {
    const ENDINGS: [&str; 12] = [
        "token",
        "secret",
        "password",
        "passwd",
        "pwd",
        "apikey",
        "accesskey",
        "secretkey",
        "privatekey",
        "subscriptionkey",
        "authorization",
        "cookie",
    ];
    // Compare the last letter first, for speed. This runs for each header of each request, and most
    // names end with a different letter.
    let last =
        name.bytes().rfind(|byte| !b"-_".contains(byte)).map(|byte| byte.to_ascii_lowercase());
    ENDINGS.iter().any(|word| word.bytes().next_back() == last && ends_with_word(name, word))
}

/// Like [`is_credential_name`], for a query parameter. Names such as `key` and `sig` are
/// credentials there, but not in a JSON document.
pub fn is_credential_parameter(name: &str) -> bool {
    is_credential_name(name)
        || ["key", "sig", "code", "auth", "pass"].iter().any(|word| name.eq_ignore_ascii_case(word))
        || ["signature", "credential"].iter().any(|word| ends_with_word(name, word))
}

/// Returns the password of a URL, or the user if there is no password: such a user is usually a
/// token.
pub fn url_password(url: &str) -> Option<&str> {
    let userinfo = Parts::of(url).userinfo;
    let (user, password) = userinfo.split_once(':').unwrap_or((userinfo, ""));
    [password, user].into_iter().find(|text| !text.is_empty())
}

/// Returns the values in a URL that may be credentials, so that they can be redacted from other
/// text too. Placeholders such as `{key}` are left out.
pub fn url_credentials(url: &str) -> Vec<&str> {
    let parts = Parts::of(url);
    let password = if parts.userinfo.is_empty() { None } else { url_password(url) };
    let token_as_user =
        parts.userinfo.split_once(':').map(|(user, _)| user).filter(|user| is_token(user));
    let in_path = parts.segments().filter(|segment| is_token(segment));
    let in_parameters = parameters(parts.query)
        .chain(parameters(parts.fragment))
        .filter(|(name, value)| is_credential_parameter(name) || is_query_token(value))
        .map(|(_, value)| value);
    let is_placeholder = |text: &str| text.contains('{') && text.contains('}');
    let tokens = in_path.chain(in_parameters).filter(|token| !is_placeholder(token));
    password.into_iter().chain(token_as_user).chain(tokens).collect()
}

/// Returns the names of a URL's query parameters.
pub fn query_names(url: &str) -> impl Iterator<Item = &str> {
    query_parameters(url).map(|(name, _)| name)
}

/// Returns the names and values of a URL's query parameters.
pub fn query_parameters(url: &str) -> impl Iterator<Item = (&str, &str)> {
    let query = if url.contains('?') { Parts::of(url).query } else { "" };
    parameters(query).filter(|(name, _)| !name.is_empty())
}

/// Formats a request in ASCII for a message's history, without user information, query values,
/// fragment, and path segments that look like a token.
pub fn request_line(method: &str, url: &str) -> String {
    let mut line = request_line_with(method, url, &|_| false);
    line.truncate(REQUEST_BYTES_MAX);
    line
}

/// Like [`request_line`], but doesn't truncate the line, and shows the path segments and query
/// values for which `is_readable` returns true.
pub fn request_line_with(method: &str, url: &str, is_readable: &dyn Fn(&str) -> bool) -> String {
    let parts = Parts::of(url);
    let mut line = format!("{method} {}{}", parts.scheme, parts.host);
    for segment in parts.segments() {
        let is_shown = !is_token(segment) || is_readable(segment);
        line.extend(["/", if is_shown { segment } else { "***" }]);
    }
    for (index, (name, value)) in parameters(parts.query).enumerate() {
        // No record stores more than 1 KiB of a line, so later values are masked without a check.
        let may_be_stored = line.len() < 1024;
        let is_shown = may_be_stored && !is_credential_name(name) && is_readable(value);
        let separator = if index == 0 { "?" } else { "&" };
        let equals = if name.is_empty() { "" } else { "=" };
        line.extend([separator, name, equals, if is_shown { value } else { "***" }]);
    }
    line.retain(|char| matches!(char, ' '..='~'));
    line
}

/// Masks a line from [`request_line_with`] completely, as [`request_line`] would have written it.
pub fn masked_request_line(line: &str) -> String {
    line.split_once(' ').map_or_else(|| line.into(), |(method, url)| request_line(method, url))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_line_has_no_password_token_or_query_value() {
        for (url, line) in [
            ("https://shop:canary@a.example/orders/7#canary", "https://a.example/orders/7"),
            ("https://shop:can/a?r#y@a.example/orders/7", "https://a.example/orders/7"),
            ("https://shop:can@ary@a.example:8443/@me", "https://a.example:8443/@me"),
            ("https://a.example:8443/users/@me", "https://a.example:8443/users/@me"),
            ("shop:canary@a.example/orders", "a.example/orders"),
            ("https://a.example/T01/canaryCANARY0123456789", "https://a.example/T01/***"),
            ("https://a.example/T01/canarycanarycanarycanary", "https://a.example/T01/***"),
            (
                "https://a.example/payment-method-updates/",
                "https://a.example/payment-method-updates/",
            ),
            (
                "https://a.example/customer-notifications-v2",
                "https://a.example/customer-notifications-v2",
            ),
            ("https://a.example/1234-5678-9012-3456-7890", "https://a.example/***"),
            ("https://a.example?key=canary&canary", "https://a.example?key=***&***"),
            ("a.example/go?to=https://b.example/canary", "a.example/go?to=***"),
            ("{{secret:HOOK}}", "{{secret:HOOK}}"),
        ] {
            assert_eq!(request_line("POST", url), format!("POST {line}"));
        }
    }

    #[test]
    fn credentials_are_the_password_and_whatever_looks_like_a_token() {
        for (url, credentials) in [
            ("https://shop:pa/ss@a.example/orders", &["pa/ss"][..]),
            ("https://ghp_token@a.example", &["ghp_token"]),
            ("https://sk_live_0123456789abcdef:x@a.example", &["x", "sk_live_0123456789abcdef"]),
            ("https://a.example/bot123456:AAAAbbbbCCCCdddd/send", &["bot123456:AAAAbbbbCCCCdddd"]),
            (
                "https://a.example/?Api-Key=short&v=abcd1234#access_token=abc",
                &["short", "abcd1234", "abc"],
            ),
            (
                "https://a.example/?database=analytics&query=INSERT%20INTO%20events2&page=20240101",
                &[],
            ),
            ("https://a.example/{header.tenant-identifier}?token={{secret:KEY}}", &[]),
        ] {
            assert_eq!(url_credentials(url), credentials, "{url}");
        }
    }
}
