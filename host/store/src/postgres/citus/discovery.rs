//! Asks the coordinator for the outbox's shards and their nodes.

use std::fmt;

use outboxd_core::postgres_url_at;
use sqlx::postgres::PgConnection;
use sqlx::{AssertSqlSafe, Connection as _, Row as _};

use crate::error::with_timeout;
use crate::from_row::from_row;
use crate::postgres::connector;
use crate::statement::Names;
use crate::{ErrorCause, OutboxError, StoreOptions};

/// The ID of a shard of the outbox table, and the IDs of the matching shards of the outbox's other
/// tables.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Shard {
    pub id: i64,
    pub keys: i64,
    /// The audit log's shard.
    pub interventions: i64,
    /// The shard of the rollups, which feed the charts.
    pub tallies: i64,
    pub control: i64,
}

/// A node's address in the metadata of Citus.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Node {
    pub host: String,
    pub port: i32,
}

impl Node {
    /// Returns the URL `other` with this node's host and port. The user, the database and the TLS
    /// settings are kept.
    pub fn url(&self, other: &str) -> Result<String, String> {
        let port = u16::try_from(self.port).map_err(|_| format!("{} is not a port", self.port))?;
        postgres_url_at(other, &self.host, port)
    }
}

impl fmt::Display for Node {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?} port {}", self.host, self.port)
    }
}

/// A shard and its node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Placement {
    pub shard: Shard,
    /// `None` if the shard is on the node that was queried. Its metadata may be useless for
    /// connecting, since a cluster of one node knows itself only as `localhost`.
    pub node: Option<Node>,
}

/// The shards of an outbox, by ID.
#[derive(Debug, Default)]
pub struct Shards {
    /// The shards that relays can deliver from.
    pub placed: Vec<Placement>,
    /// The shards that cannot be delivered from safely, each with the reason.
    pub rejected: Vec<(i64, String)>,
}

from_row! {
    /// A row of `shards.sql`: one replica of a shard, on one node.
    #[derive(Clone)]
    struct ShardRow {
        id: i64,
        keys: Option<i64>,
        interventions: Option<i64>,
        tallies: Option<i64>,
        control: Option<i64>,
        host: String,
        port: i32,
        is_here: bool,
        has_metadata: bool,
    }
}

/// Lists the outbox's shards, on a new connection. `options` must lead to the coordinator.
pub async fn shards(options: &StoreOptions) -> Result<Shards, OutboxError> {
    let rows: Vec<ShardRow> = with_timeout(options.client_timeout(), async {
        let mut connection = connector(options)?.open().await?.connection;
        // Behind a pooler, only a transaction stays on one server connection.
        let mut transaction = connection.begin().await?;
        require_citus(&mut transaction).await?;
        let sql = Names::postgres(&options.table).render(include_str!("sql/shards.sql"));
        let rows = sqlx::query_as(AssertSqlSafe(sql))
            .persistent(false)
            .fetch_all(&mut *transaction)
            .await?;
        transaction.rollback().await?;
        let _ = connection.close().await;
        Ok(rows)
    })
    .await?;
    if rows.is_empty() {
        let table = &options.table;
        let message = format!("there is no distributed table {table}");
        return Err(OutboxError::new(ErrorCause::MissingObject, message));
    }
    Ok(classify(&rows))
}

pub(super) async fn require_citus(connection: &mut PgConnection) -> Result<(), OutboxError> {
    let version: Option<String> = sqlx::raw_sql(include_str!("sql/citus_version.sql"))
        .fetch_one(connection)
        .await?
        .try_get(0)?;
    let missing = "the database has no Citus extension; correct the URL, or remove the citus key";
    version.map(drop).ok_or_else(|| OutboxError::broken(missing))
}

/// Separates the usable shards from the rejected ones. `rows` must be sorted by ID.
fn classify(rows: &[ShardRow]) -> Shards {
    let mut shards = Shards::default();
    for replicas in rows.chunk_by(|a, b| a.id == b.id) {
        match placement(replicas) {
            Ok(placement) => shards.placed.push(placement),
            Err(why) => shards.rejected.push((replicas[0].id, why)),
        }
    }
    shards
}

fn placement(replicas: &[ShardRow]) -> Result<Placement, String> {
    let [row] = replicas else {
        return Err("it is replicated; outboxd requires citus.shard_replication_factor = 1".into());
    };
    let (Some(keys), Some(interventions), Some(tallies), Some(control)) =
        (row.keys, row.interventions, row.tallies, row.control)
    else {
        return Err("the outbox's tables are not co-located; run update_distributed_table_colocation() on them".into());
    };
    let node = Node { host: row.host.clone(), port: row.port };
    // A node without metadata is neither locked nor updated when a shard moves away, so it would
    // keep reporting that it has the shard.
    if !row.has_metadata {
        return Err(format!(
            "node {node} is disabled or receives no metadata; run citus_activate_node() for it"
        ));
    }
    let shard = Shard { id: row.id, keys, interventions, tallies, control };
    Ok(Placement { shard, node: (!row.is_here).then_some(node) })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row(id: i64, host: &str) -> ShardRow {
        let keys = Some(id + 10);
        let interventions = Some(id + 20);
        let tallies = Some(id + 30);
        let control = Some(99);
        let host = host.to_owned();
        let port = 5432;
        ShardRow {
            id,
            keys,
            interventions,
            tallies,
            control,
            host,
            port,
            is_here: false,
            has_metadata: true,
        }
    }

    #[test]
    fn a_shard_is_reached_at_its_worker_or_by_the_coordinators_own_url() {
        let shards = classify(&[row(1, "w1"), ShardRow { is_here: true, ..row(2, "localhost") }]);

        let shard = Shard { id: 1, keys: 11, interventions: 21, tallies: 31, control: 99 };
        assert_eq!(
            shards.placed[0],
            Placement { shard, node: Some(Node { host: "w1".into(), port: 5432 }) }
        );
        assert_eq!(shards.placed[1].node, None);
        assert_eq!(shards.rejected, []);
    }

    #[test]
    fn a_shard_that_could_be_delivered_twice_is_rejected_and_the_others_stay() {
        for (unsafe_rows, expected) in [
            (vec![row(2, "w1"), row(2, "w2")], "is replicated"),
            (
                vec![ShardRow { has_metadata: false, ..row(2, "w2") }],
                "node \"w2\" port 5432 is disabled",
            ),
            (vec![ShardRow { keys: None, ..row(2, "w2") }], "not co-located"),
        ] {
            let shards = classify(&[vec![row(1, "w1")], unsafe_rows, vec![row(3, "w1")]].concat());

            assert_eq!(Vec::from_iter(shards.placed.iter().map(|placed| placed.shard.id)), [1, 3]);
            assert!(
                matches!(&shards.rejected[..], [(2, why)] if why.contains(expected)),
                "{shards:?}"
            );
        }
    }
}
