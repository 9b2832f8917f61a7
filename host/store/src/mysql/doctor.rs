//! Examines a MySQL or MariaDB on one connection, which is set up as relays set theirs.

use std::time::{Duration, SystemTime};

use sqlx::Connection;

use super::Statements;
use super::connect::settings;
use super::driver::connector;
use super::literal::fill;
use super::privileges::PRIVILEGE_LACKING;
use super::procedures;
use super::repair::compare;
use super::server::server;
use super::session::{Session, answer};
use crate::doctor::{Finding, Verdict, clock, compared};
use crate::error::within;
use crate::from_row::from_row;
use crate::statement::Names;
use crate::{SnapshotHolder, StoreError, StoreOptions};

from_row! {
    struct Server {
        read_only: bool,
        flushes: bool,
        binlog_lags: bool,
        logs_statements: bool,
        logs_mixed: bool,
        packet_max: i64,
        now_ms: i64,
    }
}

pub(crate) async fn examine(options: &StoreOptions, snapshot_max: Duration) -> Vec<Finding> {
    let mut findings = Vec::new();
    let at_most = options.give_up_after().max(Duration::from_secs(10));
    if let Err(error) = within(at_most, look(options, snapshot_max, &mut findings)).await {
        let advice = match findings.is_empty() {
            true => "check the server, the URL, and its user and password",
            false => "the remaining checks were skipped",
        };
        findings.push(Finding::fail("database", error.to_string(), advice));
    }
    findings
}

async fn look(options: &StoreOptions, snapshot_max: Duration, findings: &mut Vec<Finding>) -> Result<(), StoreError> {
    let sql = Statements::new(&Names::mysql(&options.table));
    let mut connection = connector(options)?.open().await?.connection;
    let session = &mut Session::new(&mut connection, &sql);
    findings.push(Finding::ok("database", server(session).await?));
    session.queue(settings(&sql, options.statement_timeout, options.lock_timeout));
    let asked = SystemTime::now();
    let server: Server = session.row(fill!(sql.doctor_server)).await?;
    findings.push(clock(server.now_ms, asked, SystemTime::now()));
    findings.extend([server.durability(), server.writable(), server.packets(options.payload_max)]);
    let mut compared = compared(compare(session, &options.table).await);
    let is_there = compared[0].verdict != Verdict::Fail;
    findings.append(&mut compared);
    if is_there {
        let procedures = procedures::examine(session, &options.table).await;
        findings.push(procedures.unwrap_or_else(|error| Finding::unknown("procedures", &error)));
    }
    findings.push(snapshot(session, snapshot_max).await.unwrap_or_else(|error| Finding::unknown("snapshot", &error)));
    // An error while closing changes nothing: all answers are there.
    let _ = connection.close().await;
    Ok(())
}

impl Server {
    fn durability(&self) -> Finding {
        const CHECK: &str = "durability";
        if !self.flushes {
            let found = "commits do not wait for the disk: a crash may undo rows whose messages were delivered";
            Finding::warn(CHECK, found, "set innodb_flush_log_at_trx_commit = 1")
        } else if self.binlog_lags {
            let found = "the binary log is not synced at each commit: a power cut may undo the latest commits";
            Finding::warn(CHECK, found, "set sync_binlog = 1")
        } else {
            Finding::ok(CHECK, "each commit is on disk")
        }
    }

    fn writable(&self) -> Finding {
        const CHECK: &str = "writable";
        if self.read_only {
            Finding::fail(CHECK, "the server is read-only", "point the URL at the primary")
        } else if self.logs_statements {
            let found = "the binary log holds statements, so the server refuses writes at READ COMMITTED";
            Finding::fail(CHECK, found, "set binlog_format = ROW or MIXED")
        } else if self.logs_mixed {
            let found = "binlog_format is MIXED, so a trigger that publishes with a dedup key or cancels blocks other rows' writers";
            Finding::warn(CHECK, found, "set binlog_format = ROW")
        } else {
            Finding::ok(CHECK, "the server accepts writes")
        }
    }

    /// A payload may take twice its size in a statement.
    fn packets(&self, payload_max: u64) -> Finding {
        let needed = payload_max.saturating_mul(2).saturating_add(1 << 20).max(16 << 20);
        let found = format!("max_allowed_packet is {} bytes", self.packet_max);
        match self.packet_max as u64 >= needed {
            true => Finding::ok("packets", found),
            false => {
                Finding::warn("packets", found, format!("set it to {needed}: a larger statement ends its connection"))
            }
        }
    }
}

async fn snapshot(session: &mut Session<'_>, longest: Duration) -> Result<Finding, StoreError> {
    const CHECK: &str = "snapshot";
    let holder = match session.rows::<SnapshotHolder>(fill!(session.sql.oldest_snapshot)).await {
        Err(error) if answer(&error).is_some_and(|answer| answer.number() == PRIVILEGE_LACKING) => {
            return Ok(Finding::warn(CHECK, "this account can't see open transactions", "grant process on *.* to it"));
        }
        holders => holders?.pop(),
    };
    let Some(holder) = holder else { return Ok(Finding::ok(CHECK, "none is open")) };
    let found = format!("the oldest is held {}", holder.told());
    Ok(match holder.age_s > Some(longest.as_secs_f64()) {
        true => {
            Finding::warn(CHECK, found, "end it (kill CONNECTION): until then, claims get slower with every message")
        }
        false => Finding::ok(CHECK, found),
    })
}
