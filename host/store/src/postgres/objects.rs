//! The migrations, and the objects that they create.

use std::sync::LazyLock;

use crate::objects::{self, Kind, Object};
use crate::schema::{Migration, REPEATABLE_VERSION};

pub(super) const MIGRATIONS: &[Migration] = &[
    Migration { version: 1, text: include_str!("../../../../migrations/postgres/0001_outbox.sql") },
    Migration { version: 2, text: include_str!("../../../../migrations/postgres/0002_keys.sql") },
    Migration {
        version: 3,
        text: include_str!("../../../../migrations/postgres/0003_key_limits.sql"),
    },
    Migration {
        version: 4,
        text: include_str!("../../../../migrations/postgres/0004_producers.sql"),
    },
    Migration {
        version: 5,
        text: include_str!("../../../../migrations/postgres/0005_checkpoints_and_records.sql"),
    },
    Migration {
        version: 6,
        text: include_str!("../../../../migrations/postgres/0006_producers_and_schedules.sql"),
    },
    Migration {
        version: 7,
        text: include_str!("../../../../migrations/postgres/0007_endpoints.sql"),
    },
    Migration { version: 8, text: include_str!("../../../../migrations/postgres/0008_limits.sql") },
    Migration {
        version: 9,
        text: include_str!("../../../../migrations/postgres/0009_one_schema.sql"),
    },
    Migration {
        version: 10,
        text: include_str!("../../../../migrations/postgres/0010_older_secrets.sql"),
    },
];

/// The functions that are replaced without a new schema version.
pub(super) const REPEATABLE: &str = concat!(
    include_str!("../../../../migrations/postgres/repeatable.sql"),
    "\n",
    include_str!("../../../../migrations/postgres/repeatable_publish.sql"),
    "\n",
    include_str!("../../../../migrations/postgres/repeatable_cancel.sql"),
    "\n",
    include_str!("../../../../migrations/postgres/repeatable_endpoints.sql")
);

/// The tables, indexes and other objects that an outbox must have, parsed from the migrations.
pub(crate) static OBJECTS: LazyLock<Vec<Object>> = LazyLock::new(|| {
    // Each SQL file is paired with the schema version from which its objects must exist.
    let versions_table = (1, include_str!("sql/schema/create_versions_table.sql"));
    let migrations = MIGRATIONS.iter().map(|migration| (migration.version, migration.text));
    let repeatable = [(REPEATABLE_VERSION, REPEATABLE)];
    let mut objects =
        objects::read([versions_table].into_iter().chain(migrations).chain(repeatable));
    // An adopted table may have a different primary key. `schema_defects.sql` reports a table that
    // has none.
    objects.retain(|object| (object.kind, &*object.table) != (Kind::PrimaryKey, "{table}"));
    // The index by key is optional.
    objects.retain(|object| object.name != "{key_index}");
    objects
});
