//! Finds and hides the passwords in database URLs, so that a URL can be shown in logs and errors.

use std::ops::Range;

/// Returns a name for the database that does not depend on the current directory: the URL without
/// its password, or the absolute path of an SQLite file.
pub fn canonical_name(url: &str) -> String {
    let Some(path) = url.strip_prefix("sqlite:") else { return without_password(url) };
    let path = path.strip_prefix("//").unwrap_or(path);
    let absolute = std::path::absolute(path)
        .map_or_else(|_| path.to_owned(), |absolute| absolute.display().to_string());
    format!("sqlite:{absolute}")
}

/// Replaces the passwords in a database URL with `…`, so that it can be shown.
pub fn without_password(url: &str) -> String {
    let mut shown = String::new();
    let mut copied_to = 0;
    for password in passwords(url) {
        // Two ranges can overlap, and are then replaced by a single `…`.
        if password.start >= copied_to {
            shown.extend([&url[copied_to..password.start], "…"]);
        }
        copied_to = copied_to.max(password.end);
    }
    shown + &url[copied_to..]
}

/// Finds the part of a URL that names the database or the file. Returns `None` if that is unclear,
/// as when a password contains a slash.
pub(crate) fn path_of(url: &str) -> Option<Range<usize>> {
    let find_end = |from: usize, delimiters: &[char]| {
        url[from..].find(delimiters).map_or(url.len(), |at| from + at)
    };
    if url.starts_with("sqlite:") {
        return Some("sqlite:".len()..find_end(0, &['?']));
    }
    let after_scheme = url.find("://")? + "://".len();
    let start = find_end(after_scheme, &['/', '?', '#']);
    let path = start..find_end(start, &['?', '#']);
    // An `@` after the first slash may mean that the slash was part of a password.
    if url[path.clone()].contains('@') { None } else { Some(path) }
}

/// Finds the passwords in a database URL, in order. Also reads the connection strings of other
/// drivers, such as `user:password@tcp(host)` and `host=db password=…`, since the error that
/// rejects one shows it.
///
/// `outboxd_core::url_credentials` cannot replace this. It must read `host:8443/users/@me` as a
/// path, so it would show the password in `shop:8443/secret@db`.
pub fn passwords(url: &str) -> Vec<Range<usize>> {
    if url.starts_with("sqlite:") {
        return Vec::new();
    }
    let mut found = Vec::new();
    let is_url = url.contains("://");
    let after_scheme = url.find("://").map_or(0, |at| at + "://".len());
    // Find `user:password@`. The last `@` counts, since an unescaped password may contain any other
    // character, even `/` and `?`.
    if let Some((userinfo, _)) = url[after_scheme..].rsplit_once('@')
        && let Some(colon) = userinfo.find(':')
    {
        found.push(after_scheme + colon + 1..after_scheme + userinfo.len());
    }
    // Find parameters such as `password=…`.
    for (equals, _) in url.match_indices('=') {
        let name = url[..equals].rsplit(['?', '&', ';', ' ']).next();
        if name.is_some_and(outboxd_core::is_credential_parameter) {
            // In a URL, a value ends at the next `&`. In other connection strings that depends on
            // quoting, so the whole rest of the string is hidden.
            let end = match url[equals..].find('&') {
                Some(offset) if is_url => equals + offset,
                _ => url.len(),
            };
            found.push(equals + 1..end);
        }
    }
    found.sort_by_key(|password| password.start);
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_password_in_a_url_is_never_shown() {
        for (url, shown) in [
            ("postgres://shop:canary@db/shop", "postgres://shop:…@db/shop"),
            ("postgres://shop:can@ary@db/shop", "postgres://shop:…@db/shop"),
            (
                "postgres:///shop?host=/tmp&password=canary&user=a",
                "postgres:///shop?host=/tmp&password=…&user=a",
            ),
            ("postgres://db?password=canary", "postgres://db?password=…"),
            ("postgres://shop:can/ary@db/shop", "postgres://shop:…@db/shop"),
            ("postgres://shop:8443/canary@db/shop", "postgres://shop:…@db/shop"),
            (
                "jdbc:mysql://db/shop?user=shop&password=canary",
                "jdbc:mysql://db/shop?user=shop&password=…",
            ),
            ("postgres://shop:can?ary@db/shop", "postgres://shop:…@db/shop"),
            (
                "postgres:///shop?password=can@ary&sslpassword=canary",
                "postgres:///shop?password=…&sslpassword=…",
            ),
            ("host=db user=shop password='can ary' dbname=shop", "host=db user=shop password=…"),
            (
                "postgres://db/shop?pass=canary&sslkey=a.key",
                "postgres://db/shop?pass=…&sslkey=a.key",
            ),
            ("Server=db;Uid=shop;Pwd=canary", "Server=db;Uid=shop;Pwd=…"),
            ("shop:canary@tcp(db:3306)/shop", "shop:…@tcp(db:3306)/shop"),
            ("postgres://shop@db/shop", "postgres://shop@db/shop"),
            ("sqlite:outbox.db", "sqlite:outbox.db"),
        ] {
            assert_eq!(without_password(url), shown);
        }
    }

    #[test]
    fn an_sqlite_file_is_named_by_its_absolute_path() {
        let here = std::env::current_dir().unwrap();

        for url in ["sqlite:outbox.db", "sqlite://outbox.db"] {
            assert_eq!(canonical_name(url), format!("sqlite:{}", here.join("outbox.db").display()));
        }
        assert_eq!(canonical_name("postgres://shop:canary@db/shop"), "postgres://shop:…@db/shop");
    }
}
