//! The checks that have to try something: whether a pooler is in between, and whether a notification arrives.

use std::time::Duration;

use sqlx::postgres::{PgConnectOptions, PgConnection};
use sqlx::{AssertSqlSafe, ConnectOptions as _, Connection as _};
use tokio::time::timeout;
use uuid::Uuid;

use super::super::driver::listen_connector;
use super::super::session::Session;
use super::super::subscription::Subscription;
use super::within;
use crate::doctor::Finding;
use crate::{Notify, Pooler, StoreError, StoreOptions};

/// The longest wait for a notification.
const ARRIVES_WITHIN: Duration = Duration::from_secs(2);

pub(super) async fn pooler(session: &mut Session, server: &PgConnectOptions, options: &StoreOptions) -> Finding {
    const CHECK: &str = "pooler";
    let asked = async {
        let is_shared = within(session.is_shared(server)).await?;
        Ok::<_, StoreError>((is_shared, !is_shared || within(begins(server)).await?))
    };
    let (is_shared, allows_transactions) = match asked.await {
        Ok(found) => found,
        Err(error) => return Finding::unknown(CHECK, &error),
    };
    match (is_shared, options.pooler) {
        (true, _) if !allows_transactions => Finding::fail(
            CHECK,
            "the URL points to a pooler in statement mode, which allows no transactions",
            "switch the pooler to transaction mode, or connect directly to the server",
        ),
        (true, Pooler::None) => Finding::warn(
            CHECK,
            "the URL points to a pooler in transaction mode",
            "set pooler = \"transaction\", and listen_database to a URL that connects directly to the server",
        ),
        (true, Pooler::Transaction) if options.listen_url.is_none() && options.notify == Notify::Listen => {
            Finding::warn(
                CHECK,
                "in transaction mode, as configured; publishing cannot wake a relay through it",
                "set listen_database to a URL that connects directly to the server; until then, relays poll for messages",
            )
        }
        (true, Pooler::Transaction) => Finding::ok(CHECK, "in transaction mode, as configured"),
        (false, _) if !session.is_direct => Finding::ok(CHECK, "in session mode; a direct connection would be faster"),
        (false, Pooler::None) => Finding::ok(CHECK, "none"),
        (false, Pooler::Transaction) => Finding::ok(CHECK, "none was seen; pooler = \"none\" would save round trips"),
    }
}

/// Whether a transaction can begin. The question needs a connection of its own, since a pooler that refuses it closes
/// the connection.
async fn begins(server: &PgConnectOptions) -> Result<bool, StoreError> {
    let mut connection = server.connect().await?;
    let begun = sqlx::raw_sql("begin").execute(&mut connection).await;
    // An error while closing changes nothing: the answer is known.
    let _ = connection.close().await;
    Ok(begun.is_ok())
}

/// Sends a notification as a publish does and waits for it as a relay does, on a channel of its own.
pub(super) async fn listener(connection: &mut PgConnection, options: &StoreOptions, listeners: i64) -> Finding {
    const CHECK: &str = "wake-up";
    let relays = match listeners {
        0 => "no relay listens now".into(),
        1 => "1 relay listens now".into(),
        many => format!("{many} relays listen now"),
    };
    if options.notify == Notify::PollOnly {
        return Finding::ok(CHECK, "relay.notify is off: relays poll for messages");
    }
    let arrives = async { Ok(options.listens() && notification_arrives(connection, options).await?) };
    match crate::error::within(options.give_up_after() + ARRIVES_WITHIN, arrives).await {
        Ok(true) => Finding::ok(CHECK, format!("a notification arrives; {relays}")),
        Ok(false) | Err(_) => Finding::warn(
            CHECK,
            format!("no notification arrives; {relays}"),
            "set listen_database to a URL that connects directly to the server; until then, relays poll for messages",
        ),
    }
}

async fn notification_arrives(connection: &mut PgConnection, options: &StoreOptions) -> Result<bool, StoreError> {
    let channel = format!("outboxd_doctor_{}", Uuid::new_v4().simple());
    let mut subscription = Subscription::open(&listen_connector(options)?, "outboxd", &channel).await?;
    // One message holds the whole text, so that a pooler serves it by one backend.
    sqlx::raw_sql(AssertSqlSafe(format!("notify {channel}"))).execute(connection).await?;
    Ok(matches!(timeout(ARRIVES_WITHIN, subscription.listener.try_recv()).await, Ok(Ok(Some(_)))))
}

/// Writes a temporary table and rolls it back, since no query reports the free space. Other errors, such as a missing
/// privilege, prove nothing.
pub(super) async fn full_disk(connection: &mut PgConnection) -> Result<Option<Finding>, StoreError> {
    const DISK_FULL: &str = "53100";
    let mut transaction = connection.begin().await?;
    let written = sqlx::raw_sql("create temporary table outboxd_probe as select generate_series(1, 10000)")
        .execute(&mut *transaction)
        .await;
    transaction.rollback().await?;
    let is_full = matches!(written, Err(sqlx::Error::Database(error)) if error.code().as_deref() == Some(DISK_FULL));
    Ok(is_full.then(crate::doctor::full_disk))
}
