//! The statements that change and read a tenant's endpoints. Each change calls a *routine* in the
//! database: a function on PostgreSQL, a procedure on MySQL, and a trigger on SQLite.

use std::future::Future;

use sqlx::{AssertSqlSafe, Database, MySql, Postgres, Sqlite, Transaction};

use crate::routines::{IN_TRANSACTION, mark_transaction};
use crate::{Outbox, PublishError, mysql, sqlite};

/// An argument of a routine: its name, and its value as text. On SQLite, the name is that of a
/// column.
pub type Argument = (&'static str, Option<String>);

/// A call of one routine. The type is public only because [`CallsEndpoints`] needs it.
pub struct Call {
    /// The end of the routine's name, such as `add` for `outbox_endpoint_add`.
    pub(super) action: &'static str,
    /// The arguments, in the order of the routine's parameters.
    pub(super) arguments: Vec<Argument>,
}

/// The part of [`crate::OutboxDatabase`] that manages endpoints.
pub trait CallsEndpoints: Database {
    /// Calls a routine. Returns the new endpoint's ID for `add`, and the message ID for `test`,
    /// which publishes a test event. For other actions, ignore the result.
    #[doc(hidden)]
    fn call_endpoint_routine(
        transaction: &mut Transaction<'_, Self>,
        outbox: &Outbox,
        call: Call,
    ) -> impl Future<Output = Result<String, PublishError>> + Send;

    /// Returns each endpoint as JSON.
    #[doc(hidden)]
    fn select_endpoints(
        transaction: &mut Transaction<'_, Self>,
        outbox: &Outbox,
        tenant: &str,
    ) -> impl Future<Output = sqlx::Result<Vec<String>>> + Send;
}

impl CallsEndpoints for Postgres {
    async fn call_endpoint_routine(
        transaction: &mut Transaction<'_, Self>,
        outbox: &Outbox,
        call: Call,
    ) -> Result<String, PublishError> {
        // The mark lasts until the transaction ends, and `IN_TRANSACTION` is a `where` clause that
        // requires it. So the routine doesn't run outside a transaction.
        mark_transaction(transaction).await?;
        // Every value is bound as text, and converted to the parameter's type in SQL.
        let argument_list = call.argument_list(|name, n| match name {
            "topics" => {
                format!("case when ${n}::text is not null then array(select json_array_elements_text(${n}::json)) end")
            }
            "headers" | "config" => format!("${n}::text::jsonb"),
            "grace_ms" => format!("${n}::text::bigint * interval '1 millisecond'"),
            _ => format!("${n}::text"),
        });
        let function = outbox.postgres_name(&format!("endpoint_{}", call.action));
        // `add` returns a record, of which only the ID is needed.
        let field = if call.action == "add" { ".id" } else { "" };
        let mut query = sqlx::query_scalar(AssertSqlSafe(format!(
            "select ({function}({argument_list})){field}::text {IN_TRANSACTION}"
        )));
        for (_, value) in call.arguments {
            query = query.bind(value);
        }
        let result: Option<String> =
            query.persistent(outbox.prepared).fetch_optional(&mut **transaction).await?;
        result.ok_or_else(PublishError::outside_transaction)
    }

    async fn select_endpoints(
        transaction: &mut Transaction<'_, Self>,
        outbox: &Outbox,
        tenant: &str,
    ) -> sqlx::Result<Vec<String>> {
        let fields = json_fields(|time| format!("floor(extract(epoch from {time}) * 1000)"));
        let table = outbox.postgres_name("endpoints");
        let select = AssertSqlSafe(format!(
            "select json_build_object({fields})::text from {table} where tenant = $1"
        ));
        sqlx::query_scalar(select)
            .bind(tenant)
            .persistent(outbox.prepared)
            .fetch_all(&mut **transaction)
            .await
    }
}

impl CallsEndpoints for MySql {
    async fn call_endpoint_routine(
        transaction: &mut Transaction<'_, Self>,
        outbox: &Outbox,
        call: Call,
    ) -> Result<String, PublishError> {
        mysql::require_transaction(transaction).await?;
        let procedure = outbox.mysql_name(&format!("endpoint_{}", call.action));
        let argument_list = call.argument_list(|_, _| "?".into());
        let mut query = sqlx::query(AssertSqlSafe(format!("call {procedure}({argument_list})")));
        for (_, value) in call.arguments {
            query = query.bind(value);
        }
        query.execute(&mut **transaction).await?;
        // The procedure leaves its result in a session variable.
        let select = match call.action {
            "add" => "select cast(@outbox_endpoint_id as char(64))",
            "test" => "select cast(@outbox_id as char(36))",
            _ => return Ok(String::new()),
        };
        Ok(sqlx::query_scalar(select).fetch_one(&mut **transaction).await?)
    }

    async fn select_endpoints(
        transaction: &mut Transaction<'_, Self>,
        outbox: &Outbox,
        tenant: &str,
    ) -> sqlx::Result<Vec<String>> {
        let fields = json_fields(|time| {
            format!("timestampdiff(microsecond, '1970-01-01', {time}) div 1000")
        });
        let table = outbox.mysql_name("endpoints");
        let select = format!(
            "select cast(json_object({fields}) as char) from {table} where tenant = cast(? as binary)"
        );
        sqlx::query_scalar(AssertSqlSafe(select)).bind(tenant).fetch_all(&mut **transaction).await
    }
}

impl CallsEndpoints for Sqlite {
    async fn call_endpoint_routine(
        transaction: &mut Transaction<'_, Self>,
        outbox: &Outbox,
        call: Call,
    ) -> Result<String, PublishError> {
        sqlite::require_transaction(transaction).await?;
        // On SQLite, a routine is called by inserting its arguments, which fires a trigger.
        let table = outbox.sqlite_name("endpoint_call");
        let action = call.action;
        let columns = call.argument_list(|name, _| name.into());
        let values = call.argument_list(|name, _| match name {
            "grace_ms" => "cast(? as integer)".into(),
            _ => "?".into(),
        });
        let result_column = if action == "test" { "message_id" } else { "id" };
        let insert = format!(
            "insert into {table} (action, {columns}) values ('{action}', {values}) returning {result_column}"
        );
        let mut query = sqlx::query_scalar(AssertSqlSafe(insert));
        for (_, value) in call.arguments {
            query = query.bind(value);
        }
        let mut rows: Vec<String> = query.fetch_all(&mut **transaction).await?;
        Ok(rows.pop().ok_or(sqlx::Error::RowNotFound)?)
    }

    async fn select_endpoints(
        transaction: &mut Transaction<'_, Self>,
        outbox: &Outbox,
        tenant: &str,
    ) -> sqlx::Result<Vec<String>> {
        // SQLite already stores times as milliseconds.
        let fields = json_fields(str::to_owned);
        let table = outbox.sqlite_name("endpoints");
        let select =
            AssertSqlSafe(format!("select json_object({fields}) from {table} where tenant = ?"));
        sqlx::query_scalar(select).bind(tenant.to_owned()).fetch_all(&mut **transaction).await
    }
}

impl Call {
    /// Builds a comma-separated list with an SQL expression for each argument. `expression` gets
    /// the argument's name and its position, counted from 1.
    fn argument_list(&self, expression: impl Fn(&str, usize) -> String) -> String {
        let expressions =
            self.arguments.iter().zip(1..).map(|((name, _), number)| expression(name, number));
        expressions.collect::<Vec<_>>().join(", ")
    }
}

/// Returns the arguments of the SQL function that builds an endpoint's JSON object.
/// `in_milliseconds` converts a time column.
fn json_fields(in_milliseconds: impl Fn(&str) -> String) -> String {
    let texts =
        ["id", "url", "topics", "headers", "config", "state", "disabled_reason", "last_error"];
    let times = ["disabled_at", "failing_since", "previous_secret_expires_at", "created_at"];
    let texts = texts.map(|name| format!("'{name}', {name}"));
    let times = times.map(|name| format!("'{name}_ms', {}", in_milliseconds(name)));
    format!("{}, {}", texts.join(", "), times.join(", "))
}
