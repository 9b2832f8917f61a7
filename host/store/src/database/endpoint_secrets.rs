//! Writes an endpoint's URL, headers and secrets: for an operator's change, and to seal them.
//!
//! The database can't compute with a sealed value. So each write reads the row, opens it, and
//! writes it back unless it has changed meanwhile.

use std::collections::BTreeMap;
use std::time::Duration;

use outboxd_core::endpoint_rules::{STRAY_MASK, has_mask};
use serde_json::json;

use super::{Database, Query, Reader, query};
use crate::endpoints::rows::EndpointRow;
use crate::endpoints::sealing::{Secrets, StoredSecrets};
use crate::row::milliseconds;
use crate::{OutboxError, SealedPage, Sealing};

/// An endpoint's opened values, while an operator changes them.
pub(super) struct Edit<'a> {
    row: &'a EndpointRow,
    pub(super) old: Secrets,
    pub(super) new: Secrets,
}

impl<'a> Edit<'a> {
    pub(super) fn open(database: &impl Database, row: &'a EndpointRow) -> Result<Self, String> {
        let old = database.keys_for_endpoints().open(row.owner(), &row.stored_secrets())?;
        Ok(Edit { row, new: old.clone(), old })
    }

    /// As in the SQL routines, the stored mask of a value keeps that value.
    pub(super) fn update(
        &mut self,
        url: Option<&String>,
        headers: Option<&BTreeMap<String, String>>,
    ) -> Result<(), String> {
        let stored = self.row.stored_secrets().columns;
        if let Some(url) = url.filter(|url| **url != stored.url) {
            if has_mask(url) {
                return Err(STRAY_MASK.into());
            }
            self.new.url.clone_from(url);
        }
        let Some(headers) = headers else { return Ok(()) };
        self.new.headers.clone_from(headers);
        for (name, value) in self.new.headers.iter_mut().filter(|(_, value)| has_mask(value)) {
            let is_stored = stored.headers.get(name) == Some(value);
            value.clone_from(self.old.headers.get(name).filter(|_| is_stored).ok_or(STRAY_MASK)?);
        }
        Ok(())
    }

    /// Rotating to the current secret changes nothing.
    pub(super) fn rotate(&mut self, secret: &str, grace: Duration) {
        if secret != self.old.secret {
            self.new.secret = secret.into();
            self.new.previous_secret = Some(self.old.secret.clone());
            self.new.previous_secret_expires_at_ms = Some(self.row.now_ms + milliseconds(grace));
        }
    }

    /// Returns the statement that stores the new values, sealed if there is a key.
    pub(super) fn into_query(self, database: &impl Database) -> Result<Query, String> {
        let stored = database.keys_for_endpoints().seal(self.row.owner(), self.new)?;
        Ok(write_query(database, self.row, &stored))
    }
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
        let write = match how {
            Sealing::Unseal if row.stored_secrets().sealed.is_none() => continue,
            Sealing::Unseal => Edit::open(database, row)
                .map(|edit| write_query(database, row, &StoredSecrets::plain(edit.new))),
            _ => Edit::open(database, row).and_then(|edit| edit.into_query(database)),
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

fn write_query(database: &impl Database, row: &EndpointRow, new: &StoredSecrets) -> Query {
    let old = row.stored_secrets();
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
    )
}
