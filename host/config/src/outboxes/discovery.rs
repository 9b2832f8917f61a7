//! Turns the result of a discovery query into outboxes. It does no I/O.
//!
//! An entry of `[outboxes]` with the key `discover` is a *template*: its URL or table name contains
//! `{name}`. The query returns one name per tenant, and each name gives one outbox.
//!
//! Anyone who can add a tenant controls such a name. So it may appear only in a URL's path or a
//! table's name, and it is checked against a list of allowed characters instead of being escaped.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use outboxd_core::one_line;
use outboxd_store::TableName;
use outboxd_store::citus::Placement;

use super::{OutboxConfig, PLACEHOLDER};

/// The most rows that a discovery query may return.
pub const DISCOVERY_ROWS_MAX: usize = 10_000;
/// The longest time that a discovery query may take.
pub const DISCOVERY_TIMEOUT: Duration = Duration::from_secs(10);

/// The longest discovered name, as for identifiers in PostgreSQL. Bytes.
const NAME_BYTES_MAX: usize = 63;
/// The most rejected rows that are reported one by one.
const REJECTED_MAX: usize = 10;

/// An entry of `[outboxes]` whose outboxes are found by a query.
#[derive(Clone, Debug)]
pub struct Discovery {
    /// The entry's settings, which still contain `{name}`.
    pub template: OutboxConfig,
    /// The database that runs the query. Only its connection settings matter.
    pub control: OutboxConfig,
    pub query: String,
    /// The time between two runs of the query. Default 30 s.
    pub interval: Duration,
    /// The one name that `--outbox` selects.
    pub only: Option<String>,
}

/// The outboxes that one query found.
#[derive(Debug, Default)]
pub struct Listing {
    pub outboxes: Vec<OutboxConfig>,
    /// Warnings: why rows were skipped, or that the query returned none.
    pub rejected: Vec<String>,
}

impl Discovery {
    /// Returns an outbox for each valid row, sorted by name. Fails if there are too many rows, or
    /// if the name that `--outbox` selects is missing.
    pub fn listing(&self, rows: &[Option<String>]) -> Result<Listing, String> {
        if rows.len() > DISCOVERY_ROWS_MAX {
            return Err(format!(
                "the query returned more than {DISCOVERY_ROWS_MAX} rows; split them among several relays"
            ));
        }
        let mut names = BTreeSet::new();
        let mut rejected = BTreeSet::new();
        for row in rows.iter().filter(|row| self.only.is_none() || **row == self.only) {
            let Some(name) = row.as_deref() else {
                rejected.insert("a name is NULL; exclude it in the query".to_owned());
                continue;
            };
            let is_duplicate = !names.insert(name);
            if is_duplicate {
                let name = one_line(name, 80);
                rejected.insert(format!(
                    "{name:?} is returned twice and used once; add \"distinct\" to the query"
                ));
            }
        }
        let mut outboxes = Vec::new();
        for name in names {
            match self.outbox(name) {
                Ok(outbox) => outboxes.push(outbox),
                Err(why) => {
                    rejected.insert(why);
                }
            }
        }
        if let Some(name) = &self.only
            && outboxes.is_empty()
        {
            return Err(rejected
                .pop_first()
                .unwrap_or_else(|| format!("the query does not return {name:?}")));
        }
        if rows.is_empty() {
            rejected.insert("the query returned no rows".into());
        }
        let mut warnings = Vec::from_iter(rejected);
        if warnings.len() > REJECTED_MAX {
            let omitted = warnings.split_off(REJECTED_MAX);
            warnings.push(format!("{} more rows are skipped", omitted.len()));
        }
        Ok(Listing { outboxes, rejected: warnings })
    }

    /// Returns the template with `{name}` replaced by `name`.
    ///
    /// A name can't change any other part of the URL: no allowed character is special in a URL's
    /// path, and the rule for the first character excludes `..`.
    pub fn outbox(&self, name: &str) -> Result<OutboxConfig, String> {
        let has_valid_chars =
            name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_-.".contains(&byte));
        if !has_valid_chars
            || name.starts_with(['.', '-'])
            || !(1..=NAME_BYTES_MAX).contains(&name.len())
        {
            return Err(format!(
                "{:?} is skipped: a name has 1 to {NAME_BYTES_MAX} ASCII letters, digits, \"_\", \"-\" and \".\", and starts with neither \"-\" nor \".\"",
                one_line(name, 80)
            ));
        }
        let template = &self.template;
        let table = template.table.replace(PLACEHOLDER, name);
        let has_schema =
            |table: &str| TableName::parse(table).map(|table| table.schema().is_some());
        // Outside double quotes, a dot in the name would separate a schema from the table. To
        // detect that, compare with how the table is parsed if the name has no dots.
        let table_without_dots = template.table.replace(PLACEHOLDER, &name.replace('.', "_"));
        if name.contains('.') && has_schema(&table) != has_schema(&table_without_dots) {
            return Err(format!(
                "{name:?} is skipped: its dot would split the table's name; put that part of table in double quotes"
            ));
        }
        TableName::parse(&table).map_err(|why| format!("{name:?} is skipped: {why}"))?;
        Ok(OutboxConfig {
            name: format!("{}/{name}", template.name),
            database: template.database.replace(PLACEHOLDER, name),
            listen_database: template
                .listen_database
                .as_ref()
                .map(|url| url.replace(PLACEHOLDER, name)),
            table,
            discovered_as: Some(name.into()),
            ..template.clone()
        })
    }
}

/// The difference between two lists of outboxes.
#[derive(Debug, Default)]
pub struct Changes {
    pub added: Vec<OutboxConfig>,
    /// The names of the outboxes that are gone.
    pub removed: Vec<String>,
}

impl Changes {
    /// Compares the outboxes `before`, by name, with those `after`. It is enough to compare names
    /// and shard placements, because the template doesn't change while a relay runs. A shard that
    /// has moved is both removed and added.
    pub fn between(
        before: &BTreeMap<String, Option<Placement>>,
        after: Vec<OutboxConfig>,
    ) -> Changes {
        let (unchanged, added): (Vec<_>, Vec<_>) = after
            .into_iter()
            .partition(|outbox| before.get(&outbox.name) == Some(&outbox.placement));
        let unchanged: BTreeSet<&String> = unchanged.iter().map(|outbox| &outbox.name).collect();
        Changes {
            added,
            removed: before.keys().filter(|name| !unchanged.contains(name)).cloned().collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::{Environment, OutboxSource, Overrides, Purpose, resolve};

    fn discovery(database: &str, table: &str) -> Discovery {
        let text = format!(
            "[outboxes.tenants]\ndatabase = '{database}'\ntable = '{table}'\ndiscover = {{ database = 'sqlite:c.db', query = 'q' }}"
        );
        let config = resolve(
            Some((Path::new("f"), &text)),
            Overrides::default(),
            &Environment::default(),
            Purpose::Outbox,
        );
        let OutboxSource::Discovered(discovery) = config.unwrap().outboxes.remove(0) else {
            panic!("it is fixed")
        };
        *discovery
    }

    fn rows(names: &[&str]) -> Vec<Option<String>> {
        names.iter().map(|name| Some((*name).to_owned())).collect()
    }

    fn names(outboxes: &[OutboxConfig]) -> Vec<&str> {
        outboxes.iter().map(|outbox| outbox.name.as_str()).collect()
    }

    #[test]
    fn a_name_fills_the_url_and_the_table() {
        let outbox = discovery("postgres://u:p@db/shop_{name}?sslmode=require", "{name}.outbox")
            .outbox("Acme-1")
            .unwrap();

        assert_eq!(outbox.name, "tenants/Acme-1");
        assert_eq!(outbox.database, "postgres://u:p@db/shop_Acme-1?sslmode=require");
        assert_eq!(outbox.table, "Acme-1.outbox");
        assert_eq!(outbox.server(), "postgres db");
        assert_eq!(
            outbox.filled("postgres://u:rotated@db/shop_{name}"),
            "postgres://u:rotated@db/shop_Acme-1"
        );
    }

    #[test]
    fn a_name_that_could_change_the_url_is_skipped_and_other_names_are_used() {
        let discovery = discovery("postgres://u:p@db/{name}", "outbox");
        let long = "a".repeat(64);
        for name in [
            "a@b.example/c",
            "a?host=b.example",
            "a#",
            "../a",
            "..",
            "a%2Fb",
            "a b",
            "a\n",
            "a\0",
            "a\"",
            "",
            "ü",
            &long,
        ] {
            let listing = discovery.listing(&rows(&["acme", name])).unwrap();

            assert_eq!(names(&listing.outboxes), ["tenants/acme"], "{name:?}");
            assert!(
                listing.rejected.len() == 1 && listing.rejected[0].contains("is skipped"),
                "{listing:?}"
            );
        }
    }

    #[test]
    fn a_dot_cannot_choose_another_schema() {
        let outbox = |table: &str| discovery("postgres://db/shop", table).outbox("acme.com");

        assert!(outbox("{name}").unwrap_err().contains("double quotes"));
        assert!(outbox("{name}.outbox").unwrap_err().contains("double quotes"));
        assert_eq!(outbox("\"{name}\".outbox").unwrap().table, "\"acme.com\".outbox");
    }

    #[test]
    fn nulls_and_duplicates_are_reported_once() {
        let rows = [rows(&["b", "a", "b", "b"]), vec![None, None]].concat();

        let listing = discovery("sqlite:{name}.db", "outbox").listing(&rows).unwrap();

        assert_eq!(names(&listing.outboxes), ["tenants/a", "tenants/b"]);
        assert_eq!(listing.rejected.len(), 2, "{listing:?}");
    }

    #[test]
    fn an_empty_result_is_reported_and_too_many_rows_are_an_error() {
        let discovery = discovery("sqlite:{name}.db", "outbox");
        let numbered =
            |count: usize| Vec::from_iter((0..count).map(|number| Some(number.to_string())));

        assert_eq!(discovery.listing(&[]).unwrap().rejected, ["the query returned no rows"]);
        assert!(
            discovery
                .listing(&numbered(DISCOVERY_ROWS_MAX + 1))
                .unwrap_err()
                .contains("more than 10000 rows")
        );
        assert_eq!(
            discovery.listing(&numbered(DISCOVERY_ROWS_MAX)).unwrap().outboxes.len(),
            DISCOVERY_ROWS_MAX
        );
    }

    #[test]
    fn many_rejected_rows_are_summarized() {
        let rows = Vec::from_iter(
            (0..100).map(|number| Some(format!("no {number}"))).chain([Some("acme".to_owned())]),
        );

        let listing = discovery("sqlite:{name}.db", "outbox").listing(&rows).unwrap();

        assert_eq!(listing.rejected[REJECTED_MAX..], ["90 more rows are skipped"]);
    }

    #[test]
    fn changes_list_the_added_and_the_removed_outboxes() {
        let after =
            discovery("sqlite:{name}.db", "outbox").listing(&rows(&["b", "c"])).unwrap().outboxes;

        let changes = Changes::between(
            &["tenants/a", "tenants/b"].map(|name| (name.to_owned(), None)).into(),
            after,
        );

        assert_eq!(names(&changes.added), ["tenants/c"]);
        assert_eq!(changes.removed, ["tenants/a"]);
    }
}
