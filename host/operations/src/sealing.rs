//! Rewrites the secrets of all endpoints with another key or without one, and checks their keys.

use outboxd_store::{Finding, OutboxAdmin, OutboxError, SealedPage, Sealing};

use super::actor::Person;
use super::bulk::{ChangeError, Done};
use super::format::counted;

/// How often the table is read while some endpoints are changed at the same time.
const PASSES_MAX: usize = 5;

/// Rewrites every endpoint that needs it, and returns the totals. It is safe to interrupt and to
/// repeat.
pub async fn rewrite_all(
    store: &dyn OutboxAdmin,
    person: &Person,
    how: Sealing,
) -> Result<SealedPage, ChangeError> {
    store.endpoint_keys().first_id().map_err(OutboxError::refused)?;
    let mut total = SealedPage::default();
    let rewrite = async {
        for _ in 0..PASSES_MAX {
            total = SealedPage { changed: total.changed, ..SealedPage::default() };
            let mut after = Some(String::new());
            while let Some(id) = after {
                let page = store.seal_endpoints(how, &id).await;
                let page = page.map_err(|error| ChangeError { changed: total.changed, error })?;
                total.changed += page.changed;
                total.skipped += page.skipped;
                total.errors.extend(page.errors);
                after = page.next;
            }
            if total.skipped == 0 {
                break;
            }
        }
        Ok(Done { changed: total.changed, more: false })
    };
    let action = if how == Sealing::Unseal { "unseal-endpoints" } else { "reseal-endpoints" };
    person.changes(store, action, "all endpoints", rewrite).await?;
    Ok(total)
}

/// Counts the endpoints by key, for `doctor`. There is no finding if there are no endpoints.
pub async fn examine(store: &dyn OutboxAdmin) -> Result<Option<Finding>, OutboxError> {
    const CHECK: &str = "endpoint keys";
    let uses = store.endpoints_by_key().await?;
    let keys = store.endpoint_keys();
    let sealed =
        Vec::from_iter(uses.iter().filter_map(|it| Some((it.key.as_deref()?, it.endpoints))));
    let plain: u64 = uses.iter().map(|it| it.plain).sum();
    let by_key = sealed
        .iter()
        .map(|(key, count)| format!("the key {key:?} has sealed {}", counted(*count, "endpoint")));
    let unencrypted = (plain > 0)
        .then(|| format!("the secrets of {} are unencrypted", counted(plain, "endpoint")));
    let found = Vec::from_iter(by_key.chain(unencrypted)).join("; ");
    let missing = sealed.iter().find(|(key, _)| !keys.ids().contains(key));
    Ok(Some(match missing {
        _ if uses.is_empty() => return Ok(None),
        Some((key, _)) if !keys.is_unavailable() => Finding::fail(
            CHECK,
            found,
            format!("add the key {key:?} to endpoint_keys, or their webhooks wait"),
        ),
        _ if plain == 0 => Finding::ok(CHECK, found),
        _ if keys.ids().is_empty() && !keys.is_unavailable() => {
            Finding::warn(CHECK, found, "set endpoint_keys (docs/guides/sealed-secrets.md)")
        }
        _ => Finding::warn(CHECK, found, "start a relay, or run \"outboxd endpoints reseal\""),
    }))
}
