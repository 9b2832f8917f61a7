//! Reads `[limits]`: the named limits that all relays share.

use std::collections::BTreeMap;

use outboxd_base::toml_reader::{Reader, nearest};
use outboxd_core::Rate;

use crate::outboxes::{self, Context, OUTBOX_DEFAULT, OutboxConfig, OutboxSource};

const CONCURRENCY_MAX: u64 = 100_000;

#[derive(Clone, Debug)]
pub struct LimitConfig {
    /// With its spelling in the file.
    pub rate: Option<(Rate, String)>,
    pub concurrency: Option<usize>,
    /// The outbox that stores the limit, or `None` for a relay's single database. On Citus it leads to the coordinator.
    pub outbox: Option<OutboxConfig>,
}

/// `served` are the entries that `--outbox` has left. A relay also reads any other that stores a limit, while a command needs
/// neither such a limit nor its URL.
pub(crate) fn read(
    root: &Reader,
    context: &Context<'_>,
    served: &[OutboxSource],
    is_relay: bool,
) -> BTreeMap<String, LimitConfig> {
    let section = root.section("limits");
    let entries = root.section("outboxes");
    let storage = Storage { entries: &entries, context, served, is_relay };
    section.keys().into_iter().filter_map(|name| limit(&section, &name, &storage).map(|limit| (name, limit))).collect()
}

fn limit(section: &Reader, name: &str, storage: &Storage<'_>) -> Option<LimitConfig> {
    if !section.is_table(name) {
        section.skip(name);
        section.error(name, r#"a shared limit needs a name; write [limits.NAME], and below it rate = "10/s""#);
        return None;
    }
    let is_plain = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte));
    if !is_plain || !(1..=64).contains(&name.len()) {
        section.error(name, "the name of a limit has 1 to 64 letters, digits, hyphens and underscores");
    }
    let reader = section.table(name)?;
    let rate = reader.rate_limit("rate").and_then(|rate| Some((rate, reader.string("rate")?)));
    let concurrency = reader.integer("concurrency", 1..=CONCURRENCY_MAX).map(|calls| calls as usize);
    if !reader.has("rate") && !reader.has("concurrency") {
        section.error(name, "limits nothing; set rate, concurrency or both");
    }
    let is_single = storage.entries.keys().is_empty();
    let outbox = match reader.string("outbox").as_deref() {
        _ if storage.context.is_replaced => Ok(None),
        None | Some(OUTBOX_DEFAULT) if is_single => Ok(None),
        Some(_) if is_single => Err("there is a single database, so remove this key".into()),
        Some(outbox) => storage.find(outbox)?.map(Some),
        // Its type is wrong, which has been reported.
        None if reader.has("outbox") => return None,
        None => Err("is required with [outboxes]; name the outbox that stores this limit".into()),
    };
    Some(LimitConfig { rate, concurrency, outbox: outbox.map_err(|why| reader.error("outbox", why)).ok()? })
}

/// The outboxes that can store a limit.
struct Storage<'a> {
    entries: &'a Reader,
    context: &'a Context<'a>,
    served: &'a [OutboxSource],
    is_relay: bool,
}

impl Storage<'_> {
    /// Returns `None` if the entry is not needed, or has errors of its own.
    fn find(&self, outbox: &str) -> Option<Result<OutboxConfig, String>> {
        let (entry, discovered) = outbox.split_once('/').map_or((outbox, None), |(entry, name)| (entry, Some(name)));
        if !self.entries.has(entry) {
            let names = self.entries.keys();
            let hint = nearest(entry, names.iter().map(String::as_str)).map(|near| format!("did you mean {near:?}?"));
            return Some(Err(format!(
                "{entry:?} is not in [outboxes]; {}",
                hint.as_deref().unwrap_or("name one of its entries")
            )));
        }
        let source = match self.served.iter().find(|source| source.name() == entry) {
            Some(source) => source.clone(),
            None if self.is_relay && self.context.selected.is_some() => {
                outboxes::source(self.entries, entry, None, self.context)?
            }
            None => return None,
        };
        Some(match (source, discovered) {
            (OutboxSource::Discovered(discovery), Some(name)) => discovery.outbox(name),
            (OutboxSource::Discovered(_), None) => {
                Err(format!("{entry:?} discovers several outboxes; name one of them, as in \"{entry}/NAME\""))
            }
            (_, Some(_)) => Err(format!("{entry:?} has no discover; write outbox = {entry:?}")),
            (source, None) => Ok(source.settings().clone()),
        })
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use crate::{Environment, Overrides, Purpose, Settings, print, resolve_settings};

    const OUTBOXES: &str = "[outboxes]\neu.database = 'sqlite:eu.db'\n\
    shop = { database = 'postgres://coordinator/shop', citus.colocate_with = 'orders' }\n\
    tenants = { database = 'sqlite:{name}.db', discover = { database = 'sqlite:all.db', query = 'select 1' } }";

    fn read(text: &str, outbox: Option<&str>) -> Result<Settings, Vec<String>> {
        let overrides = Overrides { outbox: outbox.map(Into::into), ..Overrides::default() };
        resolve_settings(Some((Path::new("outboxd.toml"), text)), overrides, &Environment::default(), Purpose::Plugins)
            .map_err(|errors| errors.iter().map(ToString::to_string).collect())
    }

    #[test]
    fn printed_limits_mean_the_same() {
        let text = format!("limits.mail = {{ rate = '1/m', concurrency = 3, outbox = 'tenants/acme' }}\n{OUTBOXES}");

        let printed = print::settings(&read(&text, None).unwrap());

        assert!(
            printed.ends_with("[limits.mail]\nrate = \"1/m\"\nconcurrency = 3\noutbox = \"tenants/acme\""),
            "{printed}"
        );
        assert_eq!(print::settings(&read(&printed, None).unwrap()), printed);
    }

    #[test]
    fn a_relay_for_another_outbox_finds_the_one_that_stores_the_limit() {
        for (outbox, database) in
            [("eu", "sqlite:eu.db"), ("shop", "postgres://coordinator/shop"), ("tenants/acme", "sqlite:acme.db")]
        {
            let text = format!("limits.mail = {{ rate = '1000/s', outbox = {outbox:?} }}\n{OUTBOXES}");

            let settings = read(&text, Some("tenants/globex")).unwrap();

            assert_eq!(settings.limits["mail"].outbox.as_ref().unwrap().database, database);
        }
    }

    #[test]
    fn each_mistake_gets_one_line() {
        for (limit, rest, expected) in [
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
            let errors = read(&format!("limits.{limit}\n{rest}"), None).unwrap_err();

            assert!(errors.len() == 1 && errors[0].contains(expected), "{limit}: {errors:?}");
        }
    }
}
