//! The database servers of the chaos tests.

use std::time::Duration;

use outboxd_test_support::mysql::TestMySql;
use outboxd_test_support::postgres::TestPostgres;
use outboxd_test_support::process::{SIGINT, SIGKILL, SIGQUIT, SIGTERM};
use outboxd_test_support::proxy::Proxy;
use sqlx::{Connection, MySqlConnection, PgConnection};

use crate::faults::FaultKind;
use crate::round::block_on;

/// A server with one database, and a proxy in front of it that injects network faults.
pub struct Server {
    process: Process,
    pub proxy: Proxy,
    pub url: String,
    /// The URL that leads through the proxy.
    pub proxy_url: String,
}

enum Process {
    Postgres(TestPostgres),
    MySql(TestMySql),
}

impl Server {
    pub fn postgres() -> Server {
        let server = TestPostgres::start();
        let proxy = Proxy::for_postgres(server.socket_folder());
        Server {
            url: server.url(),
            proxy_url: proxy.postgres_url("postgres"),
            proxy,
            process: Process::Postgres(server),
        }
    }

    pub fn mysql() -> Server {
        let server = TestMySql::start();
        let proxy = Proxy::for_socket(server.socket());
        let url = server.database();
        Server {
            proxy_url: TestMySql::url_through(&proxy, &url),
            url,
            proxy,
            process: Process::MySql(server),
        }
    }

    /// Kills, crashes or stops the server, and starts it again.
    pub fn restart(&self, kind: FaultKind) {
        match &self.process {
            Process::Postgres(server) => {
                server.stop_with(match kind {
                    FaultKind::DatabaseStopped => SIGINT,
                    FaultKind::DatabaseCrashed => SIGQUIT,
                    _ => SIGKILL,
                });
                server.restart();
            }
            Process::MySql(server) => {
                server.stop_with(if kind == FaultKind::DatabaseStopped {
                    SIGTERM
                } else {
                    SIGKILL
                });
                server.restart();
            }
        }
    }

    pub fn freeze(&self, duration: Duration) {
        // The sleeps are the fault itself, not a wait for an event.
        match &self.process {
            Process::Postgres(server) => {
                server.freeze();
                std::thread::sleep(duration);
                server.thaw();
            }
            Process::MySql(server) => {
                server.freeze();
                std::thread::sleep(duration);
                server.thaw();
            }
        }
    }

    /// Makes the server terminate every connection.
    pub fn terminate_backends(&self) {
        const TERMINATE: &str = "select count(pg_terminate_backend(pid)) from pg_stat_activity
            where pid <> pg_backend_pid() and backend_type = 'client backend'";
        const KILLS: &str = "select concat('kill ', id) from information_schema.processlist
            where db = database() and id <> connection_id()";
        let terminate = async {
            let Process::MySql(server) = &self.process else {
                return sqlx::query(TERMINATE)
                    .execute(&mut PgConnection::connect(&self.url).await?)
                    .await
                    .map(drop);
            };
            let mut connection = MySqlConnection::connect(&self.url).await?;
            for kill in sqlx::query_scalar::<_, String>(KILLS).fetch_all(&mut connection).await? {
                // The connection may have ended by itself meanwhile.
                let _ = server.execute(&kill);
            }
            Ok(())
        };
        block_on(terminate).expect("the server terminates its backends");
    }
}
