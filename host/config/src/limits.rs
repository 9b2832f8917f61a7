//! Reads `[limits]`: named rate and concurrency limits that all relays share.
//!
//! The relays coordinate through a row in one outbox. With several outboxes, the key `outbox` of a
//! limit says which one stores it.

use std::collections::BTreeMap;

use outboxd_base::toml_reader::{Reader, nearest};
use outboxd_core::Rate;

use crate::outboxes::{self, Context, OUTBOX_DEFAULT, OutboxConfig, OutboxSource};

const CONCURRENCY_MAX: u64 = 100_000;

#[derive(Clone, Debug)]
pub struct LimitConfig {
    /// The rate, and the string that it was parsed from, which `run --check` prints.
    pub rate: Option<(Rate, String)>,
    pub concurrency: Option<usize>,
    /// The outbox that stores the limit, or `None` if the relay has a single database. On Citus,
    /// its URL is the coordinator's.
    pub outbox: Option<OutboxConfig>,
}

/// Reads all limits. `served` are the entries of `[outboxes]` that `--outbox` selects.
///
/// A limit may be stored in an entry that is not selected. A relay then reads that entry too. Other
/// commands leave the limit out, so they don't need that entry's URL.
pub(crate) fn read(
    root: &Reader,
    context: &Context<'_>,
    served: &[OutboxSource],
    is_relay: bool,
) -> BTreeMap<String, LimitConfig> {
    let section = root.section("limits");
    let entries = root.section("outboxes");
    let storage = Storage { entries: &entries, context, served, is_relay };
    section
        .keys()
        .into_iter()
        .filter_map(|name| read_limit(&section, &name, &storage).map(|limit| (name, limit)))
        .collect()
}

fn read_limit(section: &Reader, name: &str, storage: &Storage<'_>) -> Option<LimitConfig> {
    if !section.is_table(name) {
        section.skip(name);
        section.error(
            name,
            r#"a shared limit needs a name; write [limits.NAME], and below it rate = "10/s""#,
        );
        return None;
    }
    let has_valid_chars =
        name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte));
    if !has_valid_chars || !(1..=64).contains(&name.len()) {
        section.error(
            name,
            "the name of a limit has 1 to 64 letters, digits, hyphens and underscores",
        );
    }
    let reader = section.table(name)?;
    let rate = reader.rate_limit("rate").and_then(|rate| Some((rate, reader.string("rate")?)));
    let concurrency =
        reader.integer("concurrency", 1..=CONCURRENCY_MAX).map(|calls| calls as usize);
    if !reader.has("rate") && !reader.has("concurrency") {
        section.error(name, "limits nothing; set rate, concurrency or both");
    }
    let has_single_database = storage.entries.keys().is_empty();
    let outbox = match reader.string("outbox").as_deref() {
        // `--database` replaces `[outboxes]`, so the key has no effect.
        _ if storage.context.has_database_override => Ok(None),
        None | Some(OUTBOX_DEFAULT) if has_single_database => Ok(None),
        Some(_) if has_single_database => {
            Err("there is a single database, so remove this key".into())
        }
        Some(outbox) => storage.find(outbox)?.map(Some),
        // The value is not a string, which the reader has already reported.
        None if reader.has("outbox") => return None,
        None => Err("is required with [outboxes]; name the outbox that stores this limit".into()),
    };
    let outbox = outbox.map_err(|why| reader.error("outbox", why)).ok()?;
    Some(LimitConfig { rate, concurrency, outbox })
}

/// The outboxes that can store a limit.
struct Storage<'a> {
    /// The table `[outboxes]`.
    entries: &'a Reader,
    context: &'a Context<'a>,
    served: &'a [OutboxSource],
    is_relay: bool,
}

impl Storage<'_> {
    /// Finds the outbox named `ENTRY` or `ENTRY/NAME`. Returns `None` if this command doesn't need
    /// the entry, or if the entry has errors of its own. Returns `Some(Err(..))` if the name is
    /// wrong.
    fn find(&self, outbox: &str) -> Option<Result<OutboxConfig, String>> {
        let (entry, discovered_name) = match outbox.split_once('/') {
            Some((entry, name)) => (entry, Some(name)),
            None => (outbox, None),
        };
        if !self.entries.has(entry) {
            let names = self.entries.keys();
            let hint = nearest(entry, names.iter().map(String::as_str))
                .map(|near| format!("did you mean {near:?}?"));
            return Some(Err(format!(
                "{entry:?} is not in [outboxes]; {}",
                hint.as_deref().unwrap_or("name one of its entries")
            )));
        }
        let source = match self.served.iter().find(|source| source.name() == entry) {
            Some(source) => source.clone(),
            // `--outbox` left this entry out, so it has not been read yet.
            None if self.is_relay && self.context.selected.is_some() => {
                outboxes::source(self.entries, entry, None, self.context)?
            }
            None => return None,
        };
        Some(match (source, discovered_name) {
            (OutboxSource::Discovered(discovery), Some(name)) => discovery.outbox(name),
            (OutboxSource::Discovered(_), None) => Err(format!(
                "{entry:?} discovers several outboxes; name one of them, as in \"{entry}/NAME\""
            )),
            (_, Some(_)) => Err(format!("{entry:?} has no discover; write outbox = {entry:?}")),
            (source, None) => Ok(source.settings().clone()),
        })
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use crate::{Config, Environment, Overrides, Purpose, print, resolve};

    const OUTBOXES: &str = "[outboxes]\neu.database = 'sqlite:eu.db'\n\
    shop = { database = 'postgres://coordinator/shop', citus.colocate_with = 'orders' }\n\
    tenants = { database = 'sqlite:{name}.db', discover = { database = 'sqlite:all.db', query = 'select 1' } }";

    fn read(text: &str, outbox: Option<&str>) -> Result<Config, Vec<String>> {
        let overrides = Overrides { outbox: outbox.map(Into::into), ..Overrides::default() };
        resolve(
            Some((Path::new("outboxd.toml"), text)),
            overrides,
            &Environment::default(),
            Purpose::Plugins,
        )
        .map_err(|errors| errors.iter().map(ToString::to_string).collect())
    }

    #[test]
    fn printed_limits_can_be_read_back() {
        let text = format!(
            "limits.mail = {{ rate = '1/m', concurrency = 3, outbox = 'tenants/acme' }}\n{OUTBOXES}"
        );

        let printed = print::settings(&read(&text, None).unwrap());

        assert!(
            printed.ends_with(
                "[limits.mail]\nrate = \"1/m\"\nconcurrency = 3\noutbox = \"tenants/acme\""
            ),
            "{printed}"
        );
        assert_eq!(print::settings(&read(&printed, None).unwrap()), printed);
    }

    #[test]
    fn a_relay_for_another_outbox_finds_the_one_that_stores_the_limit() {
        for (outbox, database) in [
            ("eu", "sqlite:eu.db"),
            ("shop", "postgres://coordinator/shop"),
            ("tenants/acme", "sqlite:acme.db"),
        ] {
            let text =
                format!("limits.mail = {{ rate = '1000/s', outbox = {outbox:?} }}\n{OUTBOXES}");

            let settings = read(&text, Some("tenants/globex")).unwrap();

            assert_eq!(settings.limits["mail"].outbox.as_ref().unwrap().database, database);
        }
    }

    #[test]
    fn each_mistake_is_reported_in_one_line() {
        for (limit, other_sections, expected) in [
            ("rate = '1/s'", "", "needs a name"),
            ("'a b'.rate = '1/s'", "", "1 to 64 letters"),
            ("a = {}", "", "limits nothing"),
            ("a.rate = 10", "", "a rate such as"),
            ("a.rate = '100001/s'", "", "between 1/h and"),
            ("a.concurrency = 0", "", "limits.a.concurrency"),
            ("a = { rate = '1/s', burst = 1 }", "", "burst"),
            ("a = { rate = '1/s', outbox = 'eu' }", "", "single database"),
            ("a.rate = '1/s'", OUTBOXES, "is required with [outboxes]"),
            ("a = { rate = '1/s', outbox = 1 }", OUTBOXES, "string"),
            ("a = { rate = '1/s', outbox = 'tenant/a' }", OUTBOXES, "did you mean \"tenants\""),
            ("a = { rate = '1/s', outbox = 'tenants' }", OUTBOXES, "tenants/NAME"),
            ("a = { rate = '1/s', outbox = 'eu/a' }", OUTBOXES, "has no discover"),
        ] {
            let errors = read(&format!("limits.{limit}\n{other_sections}"), None).unwrap_err();

            assert!(errors.len() == 1 && errors[0].contains(expected), "{limit}: {errors:?}");
        }
    }
}
