//! The one list of the privileges that each feature needs. `outboxd privileges` prints it, and
//! `doctor` and the errors compare a role with it.

use outboxd_core::{DatabaseKind, TableName, backquoted};
use sqlx::MySqlConnection;

use crate::connector::Driver as _;
use crate::database::Database;
use crate::table::plain_or_quoted;
use crate::{OutboxError, StoreOptions, connect};

/// Something that a role may need privileges for. The last three belong to producers, and the
/// others to relays.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Feature {
    Delivery,
    /// The audit log and the rollups.
    Records,
    ReplaceKeys,
    OldTransactions,
    FollowUps,
    Schedules,
    Endpoints,
    SharedLimits,
    Publishing,
    Cancelling,
    ManagingEndpoints,
}

impl Feature {
    /// The features that every relay is granted. Only `Delivery` is required to deliver messages.
    pub const OF_EVERY_RELAY: [Feature; 4] = [Delivery, Records, ReplaceKeys, OldTransactions];

    pub fn purpose(self) -> &'static str {
        match self {
            Delivery => "delivery",
            Records => "the audit log and the charts",
            ReplaceKeys => "purging replace keys",
            OldTransactions => "reporting long-running transactions",
            FollowUps => "publishing copies, follow-ups, ticks and dead-letter events",
            Schedules => "schedules",
            Endpoints => "customer endpoints",
            SharedLimits => "shared limits",
            Publishing => "publishing",
            Cancelling => "cancelling and replacing",
            ManagingEndpoints => "managing endpoints",
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Dialect {
    Postgres,
    Citus,
    MySql,
}

/// The object of a grant. A variant's name is only the suffix that is added to the outbox table's
/// name, as in `keys` for `outbox_keys`. It is empty for that table itself.
#[derive(Clone, Copy)]
pub(crate) enum Object {
    /// `column` is any column of the table. The check on MySQL needs one to try out a privilege. It
    /// is empty for a table that isn't checked there.
    Table {
        name: &'static str,
        column: &'static str,
    },
    Sequence(&'static str),
    Function(&'static str),
    Procedure(&'static str),
    Schema,
    /// No object: the privilege is a role to join, or includes its own `on` clause.
    Server,
}

/// One `grant` that a feature needs on some databases.
pub(crate) struct Need {
    feature: Feature,
    dialects: &'static [Dialect],
    pub(crate) privileges: &'static str,
    pub(crate) object: Object,
}

use Dialect::{Citus, MySql, Postgres};
use Feature::*;
use Object::{Function, Procedure, Schema, Sequence, Server, Table};

const EVERYWHERE: &[Dialect] = &[Postgres, Citus, MySql];
const ALL: &str = "select, insert, update, delete";
const MESSAGES: Object = Table { name: "", column: "topic" };
const CONTROL: Object = Table { name: "control", column: "topic" };
const VERSIONS: Object = Table { name: "versions", column: "version" };
const AUDIT_LOG: Object = Table { name: "interventions", column: "changed" };
const REPLACEMENTS: Object = Table { name: "replacements", column: "topic" };
const ENDPOINTS: Object = Table { name: "endpoints", column: "state" };

const fn need(
    feature: Feature,
    dialects: &'static [Dialect],
    privileges: &'static str,
    object: Object,
) -> Need {
    Need { feature, dialects, privileges, object }
}

#[rustfmt::skip]
const NEEDS: &[Need] = &[
    need(Delivery, &[Postgres, Citus], "usage", Schema),
    need(Delivery, EVERYWHERE, "select, update, delete", MESSAGES),
    need(Delivery, &[Postgres, Citus], ALL, CONTROL),
    need(Delivery, &[MySql], "select, insert, delete", CONTROL),
    need(Delivery, EVERYWHERE, ALL, Table { name: "keys", column: "head" }),
    // Idle relays record in `sleepers` and `asleep` that producers have to notify them.
    need(Delivery, &[Postgres], ALL, Table { name: "sleepers", column: "" }),
    need(Delivery, EVERYWHERE, "select", VERSIONS),
    need(Delivery, &[Postgres], "update", Sequence("asleep")),
    need(Delivery, &[Citus], "execute", Function("lock_shard")),
    need(Delivery, &[Postgres], "execute", Function("copy_topics")),
    need(Delivery, &[Postgres], "execute", Function("is_valid")),
    need(Records, &[Postgres, Citus], ALL, AUDIT_LOG),
    need(Records, &[MySql], "select, insert, update", AUDIT_LOG),
    need(Records, EVERYWHERE, ALL, Table { name: "tallies", column: "topic" }),
    need(ReplaceKeys, &[Postgres, MySql], "select, delete", REPLACEMENTS),
    need(OldTransactions, &[Postgres, Citus], "pg_read_all_stats", Server),
    need(OldTransactions, &[MySql], "process on *.*", Server),
    need(FollowUps, EVERYWHERE, "insert", MESSAGES),
    need(FollowUps, &[Postgres], "execute", Function("new_id")),
    need(FollowUps, &[Postgres], "execute", Function("should_wake")),
    need(FollowUps, &[Postgres], "execute", Function("is_first")),
    need(Schedules, &[Postgres, MySql], "select, insert, update", Table { name: "schedules", column: "last_tick_ms" }),
    need(Endpoints, &[Postgres, MySql], ALL, ENDPOINTS),
    need(SharedLimits, EVERYWHERE, "select, insert, update", Table { name: "limits", column: "revision" }),

    need(Publishing, &[Postgres, Citus], "usage", Schema),
    need(Publishing, EVERYWHERE, "select, insert", MESSAGES),
    need(Publishing, &[Postgres], "execute", Function("new_id")),
    need(Publishing, &[Postgres], "execute", Function("is_valid")),
    need(Publishing, &[Postgres], "execute", Function("should_wake")),
    need(Publishing, &[Postgres], "execute", Function("is_first")),
    need(Publishing, &[Postgres], "execute", Function("publish")),
    need(Publishing, &[Postgres], "execute", Function("publish_binary")),
    need(Publishing, &[Postgres], "execute", Function("require_features")),
    need(Publishing, &[Postgres], "execute", Function("require_own")),
    need(Publishing, &[MySql], "select", VERSIONS),
    need(Publishing, &[MySql], "execute", Procedure("publish")),
    need(Publishing, &[MySql], "execute", Procedure("publish_with")),
    need(Publishing, &[MySql], "execute", Procedure("publish_binary")),
    need(Cancelling, &[Postgres, MySql], "update (dedup_key), delete", MESSAGES),
    need(Cancelling, &[Postgres, MySql], "select, insert", CONTROL),
    need(Cancelling, &[Postgres, MySql], "select, insert, update", REPLACEMENTS),
    need(Cancelling, &[Postgres], "execute", Function("cancel")),
    need(Cancelling, &[Postgres], "execute", Function("cancel_id")),
    need(Cancelling, &[Postgres], "execute", Function("replace")),
    need(Cancelling, &[Postgres], "execute", Function("withdraw")),
    need(Cancelling, &[Postgres], "execute", Function("copy_topics")),
    need(Cancelling, &[MySql], "execute", Procedure("cancel")),
    need(Cancelling, &[MySql], "execute", Procedure("cancel_id")),
    need(Cancelling, &[MySql], "execute", Procedure("replace")),
    need(ManagingEndpoints, &[Postgres, MySql], ALL, ENDPOINTS),
    need(ManagingEndpoints, &[Postgres], "execute", Function("require_own")),
    need(ManagingEndpoints, &[Postgres], "execute", Function("endpoint_check")),
    need(ManagingEndpoints, &[Postgres], "execute", Function("endpoint_new_secret")),
    need(ManagingEndpoints, &[Postgres], "execute", Function("endpoint_lock")),
    need(ManagingEndpoints, &[Postgres], "execute", Function("endpoint_add")),
    need(ManagingEndpoints, &[Postgres], "execute", Function("endpoint_update")),
    need(ManagingEndpoints, &[Postgres], "execute", Function("endpoint_configure")),
    need(ManagingEndpoints, &[Postgres], "execute", Function("endpoint_rotate")),
    need(ManagingEndpoints, &[Postgres], "execute", Function("endpoint_disable")),
    need(ManagingEndpoints, &[Postgres], "execute", Function("endpoint_enable")),
    need(ManagingEndpoints, &[Postgres], "execute", Function("endpoint_delete")),
    need(ManagingEndpoints, &[Postgres], "execute", Function("endpoint_test")),
    need(ManagingEndpoints, &[Postgres], "execute", Function("endpoint_copies")),
    need(ManagingEndpoints, &[MySql], "select", Table { name: "endpoint_deliveries", column: "" }),
    need(ManagingEndpoints, &[MySql], "execute", Procedure("endpoint_add")),
    need(ManagingEndpoints, &[MySql], "execute", Procedure("endpoint_update")),
    need(ManagingEndpoints, &[MySql], "execute", Procedure("endpoint_configure")),
    need(ManagingEndpoints, &[MySql], "execute", Procedure("endpoint_rotate")),
    need(ManagingEndpoints, &[MySql], "execute", Procedure("endpoint_disable")),
    need(ManagingEndpoints, &[MySql], "execute", Procedure("endpoint_enable")),
    need(ManagingEndpoints, &[MySql], "execute", Procedure("endpoint_delete")),
    need(ManagingEndpoints, &[MySql], "execute", Procedure("endpoint_test")),
];

/// Writes the `grant` statements for one outbox.
#[derive(Clone)]
pub struct Privileges {
    dialect: Dialect,
    pub(crate) table: TableName,
    /// The table's schema. On MySQL, the default is the URL's database.
    schema: Option<String>,
}

impl Privileges {
    /// Returns `None` for SQLite, which has no roles.
    pub fn of(options: &StoreOptions, is_citus: bool) -> Result<Option<Privileges>, OutboxError> {
        Ok(match connect::kind(&options.url)? {
            DatabaseKind::Postgres => Some(Privileges::postgres(options, is_citus)),
            DatabaseKind::MySql => Some(Privileges::mysql(options)),
            DatabaseKind::Sqlite => None,
        })
    }

    pub(crate) fn postgres(options: &StoreOptions, is_citus: bool) -> Privileges {
        let dialect = if is_citus { Citus } else { Postgres };
        Privileges {
            dialect,
            table: options.table.clone(),
            schema: options.table.schema().map(Into::into),
        }
    }

    pub(crate) fn mysql(options: &StoreOptions) -> Privileges {
        let database_of_url = || {
            Some(
                MySqlConnection::servers(&options.url)
                    .ok()?
                    .first()?
                    .options
                    .get_database()?
                    .to_owned(),
            )
        };
        let schema = options.table.schema().map(Into::into).or_else(database_of_url);
        Privileges { dialect: MySql, table: options.table.clone(), schema }
    }

    /// Returns the statements that let `role` use a feature. On MySQL, the role may end with
    /// `@HOST`.
    pub fn grants(&self, feature: Feature, role: &str) -> Vec<String> {
        self.needs(feature).map(|need| self.grant(need, role)).collect()
    }

    fn needs(&self, feature: Feature) -> impl Iterator<Item = &'static Need> {
        NEEDS
            .iter()
            .filter(move |need| need.feature == feature && need.dialects.contains(&self.dialect))
    }

    /// Returns an object's name without quotes and without its schema.
    pub(crate) fn name(&self, suffix: &str) -> String {
        if suffix.is_empty() { self.table.table().into() } else { self.table.derived(suffix) }
    }

    fn grant(&self, need: &Need, role: &str) -> String {
        let quote = if self.dialect == MySql { backquoted } else { plain_or_quoted };
        let schema = self.schema.as_deref().map(quote);
        let qualified = |suffix: &str| match &schema {
            Some(schema) => format!("{schema}.{}", quote(&self.name(suffix))),
            None => quote(&self.name(suffix)),
        };
        let object = match need.object {
            Table { name: suffix, .. } => format!(" on {}", qualified(suffix)),
            Sequence(suffix) => format!(" on sequence {}", qualified(suffix)),
            Function(suffix) => format!(" on function {}", qualified(suffix)),
            Procedure(suffix) => format!(" on procedure {}", qualified(suffix)),
            Schema => format!(" on schema {}", quote(self.table.schema_or_default())),
            Server => String::new(),
        };
        let role = if self.dialect == MySql {
            // `%` stands for any host.
            let (user, host) = role.rsplit_once('@').unwrap_or((role, "%"));
            format!("{}@{}", quote(user), quote(host))
        } else {
            quote(role)
        };
        format!("grant {}{object} to {role}", need.privileges)
    }
}

/// Returns the statements that this connection's role still needs for a relay's feature, or `None`
/// if it lacks nothing.
pub(crate) async fn missing(
    database: &impl Database,
    feature: Feature,
) -> Result<Option<String>, OutboxError> {
    let Some(privileges) = database.privileges() else { return Ok(None) };
    let mut grants = Vec::new();
    for need in privileges.needs(feature) {
        if let Some(role) = database.role_that_lacks(need).await? {
            grants.push(privileges.grant(need, &role));
        }
    }
    Ok((!grants.is_empty()).then(|| grants.join("; ")))
}
