//! Examines a PostgreSQL on one connection, which is opened as relays open theirs.

mod judge;
mod probes;

use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use sqlx::postgres::PgConnectOptions;
use sqlx::{AssertSqlSafe, Connection};
use tokio::time::timeout;

use super::Statements;
use super::driver::{PgConnector, application_name, connector, direct_connector};
use super::group::Group;
use super::migrate::inspect;
use super::objects::OBJECTS;
use super::session::Session;
use super::settings::{self, Purpose};
use super::{citus, notices, sequence, session};
use crate::connections::Writable as _;
use crate::doctor::{Finding, clock, compared, shard_indexes};
use crate::from_row::from_row;
use crate::objects::Kind;
use crate::statement::Names;
use crate::way::Way;
use crate::{Pooler, SnapshotHolder, StoreError, StoreOptions};

/// The longest time for each step of the examination.
const STEP_MAX: Duration = Duration::from_secs(5);

from_row! {
    struct Server {
        version: String,
        version_number: i32,
        standby: bool,
        read_only: bool,
        checks_encoding: bool,
        fsync: bool,
        full_page_writes: bool,
        synchronous_commit: String,
        asynchronous_roles: Vec<String>,
        autovacuum: bool,
        notify_queue: f64,
        sees_all: bool,
        listeners: i64,
        now_ms: i64,
    }
}

from_row! {
    struct Table {
        live: i64,
        dead: i64,
        vacuumed_ago_s: Option<i64>,
        autovacuum: bool,
        missing_indexes: Vec<String>,
        unused_indexes: Vec<String>,
    }
}

/// Whether relays vacuum the table, and the reason if they do not.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Vacuums {
    Yes,
    /// The role lacks the privilege.
    NotAllowed,
    /// Only a pooler leads to the server.
    NoWay,
    /// The server did not answer.
    Unknown,
}

pub(crate) async fn examine(options: &StoreOptions, snapshot_max: Duration) -> Vec<Finding> {
    let started = Instant::now();
    let opening = async { Session::probe(&connector(options)?, application_name()).await };
    let (mut session, server) = match crate::error::within(options.give_up_after(), opening).await {
        Ok(opened) => opened,
        Err(error) => {
            let advice = "start it, or correct the URL, its user and password, and pg_hba.conf";
            return vec![Finding::fail("database", error.to_string(), advice)];
        }
    };
    let mut findings = Vec::new();
    if let Err(error) = look(&mut session, &server, options, snapshot_max, started, &mut findings).await {
        findings.push(Finding::fail("database", error.to_string(), "the remaining checks were skipped"));
    }
    // An error while closing changes nothing: all answers are there.
    let _ = timeout(STEP_MAX, session.connection.close()).await;
    findings
}

/// Asks on the connection that relays vacuum by: the URL past a pooler may name another role.
async fn may_vacuum(direct: PgConnector, options: &StoreOptions, pages: Arc<str>) -> Result<Vacuums, StoreError> {
    let group = Group::new(options, direct, &Way::to_server(Duration::MAX, Instant::now()), Purpose::Vacuum);
    let query = sqlx::query_as(AssertSqlSafe(pages));
    let (_, allowed): (i64, bool) = group.run(|connection| Box::pin(query.fetch_one(connection))).await?;
    Ok(if allowed { Vacuums::Yes } else { Vacuums::NotAllowed })
}

async fn look(
    session: &mut Session,
    connect: &PgConnectOptions,
    options: &StoreOptions,
    snapshot_max: Duration,
    started: Instant,
    findings: &mut Vec<Finding>,
) -> Result<(), StoreError> {
    let names = Names::postgres(&options.table);
    let sql = Statements::of(options);
    let pooler = probes::pooler(session, connect, options).await;
    if options.pooler == Pooler::None {
        within(async { Ok(session.set_up(settings::set(options, Purpose::People)).await?) }).await?;
    }
    let connection = &mut session.connection;
    let asked = SystemTime::now();
    let server: Server = match within(session::ask(connection, sql.doctor_server.clone())).await {
        Ok(Some(server)) => server,
        Ok(None) => return Ok(()),
        // A pooler may be the cause of the error.
        Err(error) => {
            findings.push(pooler);
            return Err(error);
        }
    };
    let answered = SystemTime::now();
    findings.push(judge::server(&server, started.elapsed()));
    if judge::is_old(&server) {
        // The other checks do not matter on a server that is too old, and the outbox cannot be there.
        return Ok(());
    }
    findings.push(judge::durability(&server));
    findings.extend(judge::encoding(&server));
    findings.push(clock(server.now_ms, asked, answered));
    findings.push(pooler);
    findings.extend(
        within(probes::full_disk(connection)).await.unwrap_or_else(|error| Some(Finding::unknown("disk", &error))),
    );
    findings.push(judge::notify_queue(&server));
    findings.push(probes::listener(connection, options, server.listeners).await);

    let mut compared = compared(within(inspect(connection, &options.table)).await).into_iter();
    findings.extend(compared.next());
    findings.extend(
        within(notices::look(connection, options))
            .await
            .unwrap_or_else(|error| vec![Finding::unknown("access", &error)]),
    );
    let (own, unquoted) = (
        OBJECTS.iter().filter(|one| one.kind == Kind::Index && one.table == "{table}"),
        Names::unquoted(&options.table),
    );
    let own = own
        .filter(|one| one.name != "{endpoint_index}")
        .map(|one| unquoted.write_into(&one.name).to_string())
        .collect();
    let own = match &options.shard {
        Some(shard) => citus::statements::indexes(&options.table, shard, own),
        None => own,
    };
    let table: Result<Option<Table>, StoreError> = within(async {
        let query = sqlx::query_as(AssertSqlSafe(sql.doctor_table.clone())).bind(own).persistent(false);
        let mut asked = connection.begin().await?;
        let table = query.fetch_optional(&mut *asked).await;
        asked.rollback().await?;
        Ok(table?)
    })
    .await;
    match table {
        Ok(Some(table)) => {
            match within(session::ask(connection, sql.sequence_position.clone())).await {
                Ok(Some((given, highest))) => {
                    findings.push(sequence::judge(given, highest, &names.write_into("{seq}")))
                }
                // Citus has no sequence, and a relay's role doesn't have to read it.
                Ok(None) | Err(StoreError::Broken(_)) => {}
                Err(error) => findings.push(Finding::unknown("sequence", &error)),
            }
            findings.extend(if options.shard.is_some() {
                Some(shard_indexes(&table.missing_indexes))
            } else {
                compared.next()
            });
            findings.push(judge::unused(&table));
            let relays = match direct_connector(options)? {
                None => Vacuums::NoWay,
                Some(direct) => {
                    within(may_vacuum(direct, options, sql.vacuum_pages.clone())).await.unwrap_or(Vacuums::Unknown)
                }
            };
            findings.push(judge::vacuum(&server, &table, relays));
        }
        // The check of the schema reports the missing table.
        Ok(None) => {}
        Err(error) => findings.push(Finding::unknown("vacuum", &error)),
    }
    let holder: Option<SnapshotHolder> = match within(session::ask(connection, sql.oldest_snapshot.clone())).await {
        // The outbox is missing, or this role may not read it.
        Err(StoreError::Broken(_)) => {
            within(session::ask(connection, sql.oldest_snapshot.with([("snapshot_age", "null".into())]))).await?
        }
        holder => holder?,
    };
    findings.push(judge::snapshot(holder.as_ref(), server.sees_all, snapshot_max));
    Ok(())
}

async fn within<T>(step: impl Future<Output = Result<T, StoreError>>) -> Result<T, StoreError> {
    crate::error::within(STEP_MAX, step).await
}
