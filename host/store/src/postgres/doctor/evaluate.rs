//! Turns facts about the server and the outbox table into doctor's findings. The functions are
//! pure, so unit tests can cover conditions that are hard to cause on a real server.

use std::time::Duration;

use super::super::migrate::SERVER_MIN;
use super::{RelayVacuum, Server, Table};
use crate::SnapshotHolder;
use crate::admin::format_seconds;
use crate::doctor::Finding;

pub(super) fn server(server: &Server, took: Duration) -> Finding {
    const CHECK: &str = "database";
    let found = format!("PostgreSQL {}, responded in {} ms", server.version, took.as_millis());
    if is_old(server) {
        return Finding::fail(
            CHECK,
            found,
            format!("upgrade it: outboxd needs PostgreSQL {SERVER_MIN} or later"),
        );
    }
    if server.standby {
        let advice = "connect to the primary, or to a proxy or service that always routes to it";
        return Finding::fail(CHECK, format!("{found}: a standby, read-only"), advice);
    }
    if server.read_only {
        let advice = "connect to the primary, or turn default_transaction_read_only off for this role and database";
        return Finding::fail(CHECK, format!("{found}: transactions are read-only"), advice);
    }
    Finding::ok(CHECK, found)
}

pub(super) fn encoding(server: &Server) -> Option<Finding> {
    let found = "the database's encoding is SQL_ASCII: it stores invalid UTF-8, and one such topic stops all delivery";
    let advice =
        "use a database with the encoding UTF8, or make sure that every producer sends UTF-8";
    (!server.checks_encoding).then(|| Finding::warn("encoding", found, advice))
}

pub(super) fn is_old(server: &Server) -> bool {
    // Version 15.4 has the number 150004.
    server.version_number < SERVER_MIN as i32 * 10_000
}

pub(super) fn durability(server: &Server) -> Finding {
    const CHECK: &str = "durability";
    if !server.fsync {
        let advice =
            "set fsync = on: a crash of the machine may lose or corrupt committed messages";
        return Finding::fail(CHECK, "fsync is off", advice);
    }
    if ["off", "local"].contains(&server.synchronous_commit.as_str()) {
        let advice = "set it to on for producers and relay: a crash can lose messages that were already reported as committed";
        return Finding::warn(
            CHECK,
            format!("synchronous_commit is {}", server.synchronous_commit),
            advice,
        );
    }
    if !server.asynchronous_roles.is_empty() {
        let found =
            format!("synchronous_commit is weakened for {}", server.asynchronous_roles.join(", "));
        let advice = "\"alter role … reset synchronous_commit\" where such a role publishes: a crash loses what it committed last";
        return Finding::warn(CHECK, found, advice);
    }
    if !server.full_page_writes {
        let advice = "set full_page_writes = on, unless the file system never tears a page (ZFS)";
        return Finding::warn(CHECK, "full_page_writes is off", advice);
    }
    Finding::ok(CHECK, format!("fsync on, synchronous_commit {}", server.synchronous_commit))
}

pub(super) fn notify_queue(server: &Server) -> Finding {
    const CHECK: &str = "notify queue";
    let found = format!("{:.0} % full", server.notify_queue * 100.0);
    let advice = "end the session that LISTENs inside an old transaction (see \"snapshot\"): a full queue makes every publish fail at commit";
    match server.notify_queue {
        usage if usage > 0.9 => Finding::fail(CHECK, found, advice),
        usage if usage > 0.25 => Finding::warn(CHECK, found, advice),
        _ => Finding::ok(CHECK, found),
    }
}

pub(super) fn unused_indexes(table: &Table) -> Finding {
    const CHECK: &str = "unused indexes";
    match &table.unused_indexes[..] {
        [] => Finding::ok(CHECK, "none"),
        unused => Finding::warn(
            CHECK,
            format!("{}, never read since the statistics began", unused.join(", ")),
            "drop them if nothing else needs them: each one slows down publishing and settling",
        ),
    }
}

/// Checks that vacuum keeps up with the dead rows, which updates and deletes leave behind.
pub(super) fn vacuum(server: &Server, table: &Table, relay_vacuum: RelayVacuum) -> Finding {
    const CHECK: &str = "vacuum";
    const DEAD_MAX: i64 = 50_000;
    let last_vacuum = table
        .vacuumed_ago_s
        .map_or("never".into(), |ago| format!("{} ago", format_seconds(ago as f64)));
    let (note, extra_advice) = match relay_vacuum {
        RelayVacuum::Yes => ("", ""),
        RelayVacuum::Unknown => ("; could not find out whether relays vacuum it", ""),
        RelayVacuum::NotAllowed => (
            "; this role may not vacuum the table, so its relays leave that to autovacuum",
            ", and lower autovacuum_naptime or let relays do it (from PostgreSQL 17 on: grant maintain on it and on its keys' table)",
        ),
        RelayVacuum::OnlyPooler => (
            "; the server is only reachable through a pooler, so relays leave that to autovacuum",
            ", and lower autovacuum_naptime or let relays do it (set listen_database to a direct connection)",
        ),
    };
    let found = format!(
        "{} live and {} dead rows, last vacuum {last_vacuum}{note}",
        table.live, table.dead
    );
    if !server.autovacuum {
        let advice =
            "set autovacuum and track_counts to on: a queue's dead rows slow every claim down";
        return Finding::fail(CHECK, format!("autovacuum is off; {found}"), advice);
    }
    if !table.autovacuum {
        let advice = "\"alter table … reset (autovacuum_enabled)\": a queue's dead rows slow every claim down";
        return Finding::fail(CHECK, format!("autovacuum is off for the table; {found}"), advice);
    }
    let is_bloated = table.dead > DEAD_MAX && table.dead > 2 * table.live;
    if is_bloated {
        let advice = format!(
            "see \"snapshot\" for a transaction that blocks vacuum; else vacuum the table{extra_advice}"
        );
        return Finding::warn(CHECK, found, advice);
    }
    if relay_vacuum == RelayVacuum::Unknown {
        Finding::warn(CHECK, found, "try again")
    } else {
        Finding::ok(CHECK, found)
    }
}

/// Warns if the oldest snapshot is older than `age_max`, since it stops vacuum from removing dead
/// rows.
pub(super) fn snapshot(
    holder: Option<&SnapshotHolder>,
    sees_all_sessions: bool,
    age_max: Duration,
) -> Finding {
    const CHECK: &str = "snapshot";
    let Some(holder) = holder else { return Finding::ok(CHECK, "none is open") };
    let age_and_holder = holder.told();
    let found = format!("the oldest is held {age_and_holder}");
    let is_session = holder.holder.starts_with("pid ");
    let advice = "end it (select pg_terminate_backend(PID), rollback prepared, end the standby's query, or drop the slot): until then, vacuum cannot remove dead rows";
    match holder.age_s {
        Some(age) if age > age_max.as_secs_f64() => Finding::warn(CHECK, found, advice),
        Some(_) => Finding::ok(CHECK, found),
        // A replication slot or a standby has an age only if messages were delivered since its
        // snapshot. Without an age, it is expected to advance by itself.
        None if !is_session => Finding::ok(CHECK, found),
        None if !sees_all_sessions => Finding::warn(
            CHECK,
            found,
            "grant pg_read_all_stats to this role, to see its owner and age",
        ),
        None => Finding::ok(CHECK, found),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::doctor::Verdict;

    fn healthy() -> Server {
        Server {
            version: "15.4".into(),
            version_number: 150_004,
            standby: false,
            read_only: false,
            checks_encoding: true,
            fsync: true,
            full_page_writes: true,
            synchronous_commit: "on".into(),
            asynchronous_roles: vec![],
            autovacuum: true,
            notify_queue: 0.0,
            sees_all: true,
            listeners: 0,
            now_ms: 0,
        }
    }

    #[test]
    fn an_old_server_and_a_standby_fail() {
        let took = Duration::ZERO;

        assert_eq!(server(&healthy(), took).verdict, Verdict::Ok);
        let old = Server { version_number: 140_010, ..healthy() };
        assert_eq!(server(&old, took).verdict, Verdict::Fail);
        let standby = Server { standby: true, ..healthy() };
        assert!(server(&standby, took).found.contains("standby"));
    }

    #[test]
    fn an_encoding_that_accepts_any_bytes_causes_a_warning() {
        assert_eq!(encoding(&healthy()), None);
        assert_eq!(
            encoding(&Server { checks_encoding: false, ..healthy() }).unwrap().verdict,
            Verdict::Warn
        );
    }

    #[test]
    fn a_sequence_behind_its_table_is_reported_with_its_fix() {
        assert_eq!(crate::postgres::sequence::finding(7, 7, "outbox_seq").verdict, Verdict::Ok);
        let behind = crate::postgres::sequence::finding(0, 7, "outbox_seq");
        assert_eq!(behind.advice.as_deref(), Some("run: select setval('outbox_seq', 1000007)"));
    }

    #[test]
    fn disabled_full_page_writes_cause_a_warning() {
        let torn = Server { full_page_writes: false, ..healthy() };

        assert_eq!(durability(&torn).verdict, Verdict::Warn);
    }

    #[test]
    fn the_notify_queue_is_reported_before_it_is_full() {
        let verdict = |usage| notify_queue(&Server { notify_queue: usage, ..healthy() }).verdict;

        assert_eq!(
            [verdict(0.1), verdict(0.5), verdict(0.95)],
            [Verdict::Ok, Verdict::Warn, Verdict::Fail]
        );
    }

    #[test]
    fn the_advice_on_dead_rows_says_how_to_let_relays_vacuum() {
        let table = Table {
            live: 10,
            dead: 60_000,
            vacuumed_ago_s: None,
            autovacuum: true,
            missing_indexes: vec![],
            unused_indexes: vec![],
        };
        let advice =
            |relay_vacuum| vacuum(&healthy(), &table, relay_vacuum).advice.expect("advice");

        assert!(advice(RelayVacuum::Yes).ends_with("else vacuum the table"));
        assert!(advice(RelayVacuum::NotAllowed).contains("grant maintain"));
        assert!(advice(RelayVacuum::OnlyPooler).contains("listen_database"));
    }

    #[test]
    fn a_snapshot_with_a_hidden_age_names_the_missing_privilege() {
        let holder = SnapshotHolder { holder: "pid 7".into(), age_s: None, query: None };

        let finding = snapshot(Some(&holder), false, Duration::from_secs(60));

        assert_eq!(finding.verdict, Verdict::Warn);
        assert!(finding.advice.is_some_and(|advice| advice.contains("pg_read_all_stats")));
    }
}
