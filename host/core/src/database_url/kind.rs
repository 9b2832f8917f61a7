//! Recognizes the database by the scheme of its URL.

/// Databases that an outbox can be in.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DatabaseKind {
    Postgres,
    /// MySQL or MariaDB.
    MySql,
    Sqlite,
}

impl DatabaseKind {
    /// Recognizes the database by the scheme of `url`. The error quotes only the scheme, since the
    /// rest may contain a password.
    pub fn of(url: &str) -> Result<DatabaseKind, String> {
        if url.starts_with("sqlite:") {
            return Ok(DatabaseKind::Sqlite);
        }
        let scheme = scheme(url).unwrap_or_default();
        let lower = scheme.to_ascii_lowercase();
        // SQLAlchemy appends its driver, as in `mysql+pymysql`.
        let advice = match lower.split('+').next().unwrap_or_default() {
            "postgres" | "postgresql" | "postgis" | "pgsql" | "psql" => {
                return Ok(DatabaseKind::Postgres);
            }
            "mysql" | "mariadb" | "mysql2" | "mysqlgis" | "mysql-connector" | "trilogy" => {
                return Ok(DatabaseKind::MySql);
            }
            // Each of these drivers resolves a relative path differently.
            "sqlite" | "sqlite3" | "file" => {
                "; write sqlite: followed by the file's path, as in sqlite:/srv/shop/app.db"
            }
            "prisma" => {
                "; outboxd cannot connect through Prisma Accelerate, so use the database's direct URL"
            }
            // Go's `user:password@tcp(host)/name`, or pairs such as `host=db user=shop`.
            _ if url.contains("@tcp(") || (scheme.is_empty() && url.contains('=')) => {
                "; rewrite the connection string as a URL, as in postgres://USER:PASSWORD@HOST:PORT/NAME"
            }
            _ => "",
        };
        let found =
            if scheme.is_empty() { String::new() } else { format!(", not with {scheme:?}") };
        Err(format!(
            "the database URL must begin with \"sqlite:\", \"postgres://\" or \"mysql://\"{found}{advice}"
        ))
    }
}

/// Returns the URL's scheme, skipping a `jdbc:` prefix. Returns `None` if the text before the colon
/// doesn't look like a scheme, since it may be part of a password.
fn scheme(url: &str) -> Option<&str> {
    let (scheme, _) = url.strip_prefix("jdbc:").unwrap_or(url).split_once(':')?;
    scheme
        .bytes()
        .all(|byte| byte.is_ascii_alphanumeric() || b"+-._".contains(&byte))
        .then_some(scheme)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_schemes_of_other_drivers_are_recognized() {
        for scheme in ["postgresql", "postgresql+psycopg", "postgis", "jdbc:postgresql", "Postgres"]
        {
            assert_eq!(
                DatabaseKind::of(&format!("{scheme}://db/shop")),
                Ok(DatabaseKind::Postgres),
                "{scheme}"
            );
        }
        for scheme in [
            "mariadb",
            "mysql+pymysql",
            "mariadb+mariadbconnector",
            "mysql2",
            "trilogy",
            "jdbc:mysql",
        ] {
            assert_eq!(
                DatabaseKind::of(&format!("{scheme}://db/shop")),
                Ok(DatabaseKind::MySql),
                "{scheme}"
            );
        }
        assert_eq!(DatabaseKind::of("sqlite:outbox.db"), Ok(DatabaseKind::Sqlite));
    }

    #[test]
    fn another_scheme_gets_advice_without_its_password() {
        for (url, advice) in [
            ("oracle://shop:canary@db/shop", "not with \"oracle\""),
            ("canary", "or \"mysql://\""),
            ("file:./dev.db", "the file's path"),
            ("sqlite+aiosqlite:///app.db", "the file's path"),
            ("prisma+postgres://accelerate.example/?api_key=canary", "direct URL"),
            ("host=db password=canary:1", "as a URL"),
            ("shop:canary@tcp(db:3306)/shop", "as a URL"),
        ] {
            let error = DatabaseKind::of(url).unwrap_err();

            assert!(error.contains(advice) && !error.contains("canary"), "{error}");
        }
    }
}
