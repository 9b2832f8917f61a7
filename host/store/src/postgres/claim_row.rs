//! Decodes the rows that a claim returns. Columns are read by position, since looking one up by
//! name costs more than decoding it. `claimed_columns.sql` defines their order.

use std::borrow::Cow;

use outboxd_core::{Attempt, Claim, LeaseId, Message, MessageId, Order, Payload};
use sqlx::postgres::{PgRow, PgValueRef};
use sqlx::{Error, Row as _, TypeInfo as _, ValueRef as _};

use crate::claiming::ClaimedMessage;
use crate::retries::{MessageTimes, decode_previous};
use crate::row::{count, parse_headers};

/// PostgreSQL's epoch, the start of the year 2000, in microseconds since 1970.
const POSTGRES_EPOCH_US: i64 = 946_684_800_000_000;

/// The end of the year 9999, in milliseconds since 1970. Later times, such as `infinity`, are
/// clamped to this.
const CREATED_AT_MS_MAX: i64 = 253_402_300_799_999;

/// Decodes a row that begins with the columns of `claimed_columns.sql`. Returns the claim, and what
/// the row says about the message's earlier attempts.
pub(super) fn decode(row: &PgRow) -> Result<ClaimedMessage, Error> {
    let headers_json = text(&row.try_get_raw(5)?)?;
    let message = Message {
        id: MessageId(row.try_get(0)?),
        topic: text(&row.try_get_raw(1)?)?.unwrap_or_default().into(),
        key: text(&row.try_get_raw(2)?)?.map(Cow::into_owned),
        payload: match headers_json {
            Some(_) => payload(&row.try_get_raw(3)?, row.try_get(4)?)?,
            // The claim returns null for headers that are too large, and such a message is not
            // delivered.
            None => Payload::HEADERS_TOO_LARGE,
        },
        headers: parse_headers(&headers_json.unwrap_or_default()),
        created_at_ms: bytes(&row.try_get_raw(6)?)?.map_or(Ok(0), timestamp_ms)?,
    };
    let last_history_entry = text(&row.try_get_raw(13)?)?;
    let times = MessageTimes {
        created_at_ms: message.created_at_ms as i64,
        expires_at_ms: optional_time_ms(row, 14)?,
        now_ms: optional_time_ms(row, 15)?.unwrap_or_default(),
    };
    let is_first_attempt = row.try_get(12)?;
    let attempt = Attempt(count(row.try_get(8)?));
    let previous = decode_previous(attempt, is_first_attempt, last_history_entry.as_deref(), times);
    let claim = Claim {
        message,
        lease_id: LeaseId(row.try_get(7)?),
        attempt,
        lapses: count(row.try_get(9)?),
        lapsed: row.try_get(10)?,
        expired: row.try_get(11)?,
        // The row doesn't have the topic's ordering, so `finish_claims` fills it in later, and
        // `key_claim.rs` the failures.
        order: Order::None,
        key_failures: 0,
        replay: previous.carryover.replay.clone(),
    };
    Ok((claim, previous))
}

fn optional_time_ms(row: &PgRow, column: usize) -> Result<Option<i64>, Error> {
    let value = row.try_get_raw(column)?;
    let Some(timestamp) = bytes(&value)? else { return Ok(None) };
    Ok(Some(timestamp_ms(timestamp)? as i64))
}

/// Returns the payload's stored bytes. The claim leaves out a payload that is too large, and
/// returns only its `size`.
fn payload(value: &PgValueRef<'_>, size: Option<i64>) -> Result<Payload, Error> {
    // The server has measured the wire format, whose prefix is not a part of the payload.
    let size = size.map(|wire_size| {
        u64::try_from(wire_size).unwrap_or(0).saturating_sub(prefix_len(value) as u64)
    });
    Ok(match (bytes(value)?, size) {
        (Some(bytes), _) => Payload::Bytes(bytes.to_vec()),
        (None, Some(size)) => Payload::TooLarge { bytes: size },
        // An adopted table may allow null.
        (None, None) => Payload::Bytes(Vec::new()),
    })
}

/// Decodes a string and replaces invalid UTF-8, which a database with the encoding SQL_ASCII can
/// contain.
fn text<'r>(value: &PgValueRef<'r>) -> Result<Option<Cow<'r, str>>, Error> {
    Ok(bytes(value)?.map(String::from_utf8_lossy))
}

/// Returns the raw bytes of a json, jsonb, text or bytea value, or `None` for null.
fn bytes<'r>(value: &PgValueRef<'r>) -> Result<Option<&'r [u8]>, Error> {
    if value.is_null() {
        return Ok(None);
    }
    let bytes = value.as_bytes().map_err(Error::Decode)?;
    Ok(Some(bytes.get(prefix_len(value)..).unwrap_or_default()))
}

/// Returns the length of the wire format's prefix, which is a version byte for jsonb.
fn prefix_len(value: &PgValueRef<'_>) -> usize {
    usize::from(value.type_info().name() == "JSONB")
}

/// Converts a timestamp in PostgreSQL's binary format to milliseconds since 1970.
fn timestamp_ms(timestamp: &[u8]) -> Result<u64, Error> {
    let since_2000 = <[u8; 8]>::try_from(timestamp).map_err(|error| Error::Decode(error.into()))?;
    let since_1970 = i64::from_be_bytes(since_2000).saturating_add(POSTGRES_EPOCH_US) / 1000;
    Ok(since_1970.clamp(0, CREATED_AT_MS_MAX) as u64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_timestamp_is_clamped_to_the_years_1970_to_9999() {
        let at = |micros: i64| timestamp_ms(&micros.to_be_bytes()).unwrap();

        assert_eq!((at(0), at(1_500)), (946_684_800_000, 946_684_800_001));
        assert_eq!((at(i64::MIN), at(i64::MAX)), (0, CREATED_AT_MS_MAX as u64));
    }
}
