//! Writes an endpoint's URL, headers and secrets: for an operator's change, and to seal them.
//!
//! The database can't compute with a sealed value. So each write reads the row, changes its columns
//! as the SQL routines do, opens and seals it, and writes it back unless it has changed meanwhile.

use std::collections::BTreeMap;
use std::time::Duration;

use outboxd_core::endpoint_rules::{self as rules, STRAY_MASK, has_mask};
use serde_json::json;

use super::{Database, Query, Reader, query};
use crate::endpoints::rows::EndpointRow;
use crate::endpoints::sealing::{Secrets, StoredSecrets};
use crate::row::milliseconds;
use crate::{OutboxError, SealedPage, Sealing};

/// Returns the statement that stores a new URL or new headers, and whether the URL has changed. The
/// stored mask of a value keeps that value.
pub(super) fn update(
    database: &impl Database,
    row: &EndpointRow,
    url: Option<&String>,
    headers: Option<&BTreeMap<String, String>>,
) -> Result<(Query, bool), String> {
    let old = row.stored_secrets();
    let url = url.unwrap_or(&old.columns.url);
    let mut masks = headers.into_iter().flatten().filter(|(_, value)| has_mask(value));
    let has_stray_header =
        masks.clone().any(|(name, mask)| old.columns.headers.get(name) != Some(mask));
    if has_stray_header || (has_mask(url) && *url != old.columns.url) {
        return Err(STRAY_MASK.into());
    }
    let keeps_header =
        masks.next().is_some() || (headers.is_none() && !old.columns.headers.is_empty());
    if keeps_header && rules::has_other_origin(&old.columns.url, url) {
        return Err(rules::MOVES_HEADERS.into());
    }
    let mut new = old.clone();
    new.columns.url.clone_from(url);
    new.columns.headers = headers.unwrap_or(&old.columns.headers).clone();

    match open(database, row, &new) {
        Ok(opened) => {
            let old_url = open(database, row, &old).unwrap_or(old.columns).url;
            let has_new_url = opened.url != old_url;
            Ok((seal(database, row, opened)?, has_new_url))
        }
        // Its key may be lost. It is sealed again once its secret has been replaced too.
        Err(_) if database.keys_for_endpoints().first_id().is_ok() => {
            Ok((write_query(database, row, &new, Coverage::Part), *url != old.columns.url))
        }
        Err(error) => Err(error),
    }
}

/// Returns the statement that replaces the secret, or `None` if it is the current one.
pub(super) fn rotate(
    database: &impl Database,
    row: &EndpointRow,
    secret: &str,
    grace: Duration,
    force: bool,
) -> Result<Option<Query>, String> {
    let old = row.stored_secrets();
    if open(database, row, &old).is_ok_and(|opened| opened.secret == secret) {
        return Ok(None);
    }
    let keeps_older = !force && !grace.is_zero();
    let older_secrets = old.columns.old_secrets_at(row.now_ms).filter(|_| keeps_older);
    let columns = Secrets {
        secret: secret.into(),
        previous_secret: Some(old.columns.secret.clone()),
        previous_secret_expires_at_ms: Some(row.now_ms + milliseconds(grace)),
        older_secrets: older_secrets.collect(),
        ..old.columns.clone()
    };
    if columns.older_secrets.len() >= rules::OLD_SECRETS_MAX {
        return Err(rules::TOO_MANY_SECRETS.into());
    }
    let opened = open(database, row, &StoredSecrets { columns, ..old }).map_err(|error| {
        format!("{error}; if that key is lost, enter the URL and the headers again, and then rotate without a grace period")
    })?;
    seal(database, row, opened).map(Some)
}

fn open(
    database: &impl Database,
    row: &EndpointRow,
    stored: &StoredSecrets,
) -> Result<Secrets, String> {
    database.keys_for_endpoints().open(row.owner(), stored, row.now_ms)
}

/// Returns the statement that stores the values, sealed if there is a key.
fn seal(database: &impl Database, row: &EndpointRow, secrets: Secrets) -> Result<Query, String> {
    let stored = database.keys_for_endpoints().seal(row.owner(), secrets)?;
    Ok(write_query(database, row, &stored, Coverage::Whole))
}

/// Implements [`crate::OutboxEndpoints::seal_endpoints`].
pub(super) async fn seal_page(
    database: &impl Database,
    how: Sealing,
    after: &str,
) -> Result<SealedPage, OutboxError> {
    let first_key = database.keys_for_endpoints().first_id().map_err(OutboxError::refused)?;
    let key_to_skip = match how {
        Sealing::Plain => None,
        Sealing::Reseal => Some(first_key),
        Sealing::Unseal => Some(""),
    };
    let select = query!(database.sql().endpoints_to_seal, after, key_to_skip);
    let rows: Vec<EndpointRow> = database.rows_for(Reader::Maintenance, select).await?;
    let next = rows.last().map(|row| row.owner().id.to_owned());
    let mut page = SealedPage { next, ..SealedPage::default() };
    for row in &rows {
        let stored = row.stored_secrets();
        let opened = open(database, row, &stored);
        let write = match how {
            Sealing::Unseal if stored.sealed.is_none() => continue,
            Sealing::Unseal => opened.map(|secrets| {
                write_query(database, row, &StoredSecrets::plain(secrets), Coverage::Whole)
            }),
            _ => opened.and_then(|secrets| seal(database, row, secrets)),
        };
        // One row is locked at a time, so an application's transaction can't deadlock with this.
        match write {
            Err(error) => page.errors.push(error),
            Ok(write) => match database.execute(write).await {
                Ok(0) => page.skipped += 1,
                Ok(_) => page.changed += 1,
                Err(error) if error.is_locked() => page.skipped += 1,
                Err(error) => return Err(error),
            },
        }
    }
    Ok(page)
}

/// How many of a row's values its ciphertext has, if it has one.
#[derive(PartialEq)]
enum Coverage {
    Whole,
    Part,
}

fn write_query(
    database: &impl Database,
    row: &EndpointRow,
    new: &StoredSecrets,
    coverage: Coverage,
) -> Query {
    let old = row.stored_secrets();
    let older_secrets = &new.columns.older_secrets;
    let older_secrets = (!older_secrets.is_empty()).then(|| json!(older_secrets).to_string());
    query!(
        database.sql().write_endpoint_secrets,
        row.owner().id,
        row.endpoint().updated_at_ms,
        &old.columns.url,
        &row.headers.0,
        &old.columns.secret,
        old.columns.previous_secret.as_deref(),
        old.sealed.as_ref().map(|sealed| sealed.text.as_str()),
        &new.columns.url,
        json!(new.columns.headers).to_string(),
        &new.columns.secret,
        new.columns.previous_secret.as_deref(),
        new.columns.previous_secret_expires_at_ms,
        new.sealed.as_ref().map(|sealed| sealed.text.as_str()),
        new.sealed.as_ref().map(|sealed| sealed.key.as_str()),
        i64::from(new.sealed.is_some() && coverage == Coverage::Whole),
        older_secrets.as_deref(),
    )
}
