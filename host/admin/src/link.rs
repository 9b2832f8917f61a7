//! Links to the pages of the admin UI.

/// Builds a URL from a path, which may have a query, and parameters. It escapes the values, and
/// leaves out those that are `None`.
pub fn link(path: &str, query: &[(&str, Option<&str>)]) -> String {
    let pairs: Vec<(&str, &str)> =
        query.iter().filter_map(|(name, value)| Some((*name, (*value)?))).collect();
    let mut link = path.to_owned();
    for (name, value) in pairs {
        link.push(if link.contains('?') { '&' } else { '?' });
        link.push_str(name);
        link.push('=');
        for byte in value.bytes() {
            match byte {
                b'a'..=b'z' | b'A'..=b'Z' | b'0'..=b'9' | b'-' | b'_' | b'.' => {
                    link.push(char::from(byte))
                }
                _ => link.push_str(&format!("%{byte:02X}")),
            }
        }
    }
    link
}
