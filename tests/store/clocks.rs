//! The database's clock decides everything that hosts must agree on. So tests of other modules run
//! again here, on servers whose clocks are an hour ahead of the host's and an hour behind.

use std::sync::OnceLock;

use outboxd_test_support::clock::FakeClock;
use outboxd_test_support::postgres::TestPostgres;

use crate::backend::TestStore;

const HOUR_S: i64 = 3600;

type Server = OnceLock<(FakeClock, TestPostgres)>;

static AHEAD: (Server, i64) = (OnceLock::new(), HOUR_S);
static BEHIND: (Server, i64) = (OnceLock::new(), -HOUR_S);

/// Returns the server with this shift of its clock, and starts it on first use.
fn server((server, ahead_s): &'static (Server, i64)) -> &'static TestPostgres {
    &server.get_or_init(|| start(*ahead_s)).1
}

fn start(ahead_s: i64) -> (FakeClock, TestPostgres) {
    let clock = FakeClock::start();
    clock.set(ahead_s);
    let server = TestPostgres::start_with_clock(&clock);
    (clock, server)
}

macro_rules! with_shifted_clocks {
    ($($module:ident $body:ident)*) => {
        on_shifted_server!(ahead AHEAD $($module $body)*);
        on_shifted_server!(behind BEHIND $($module $body)*);
    };
}

macro_rules! on_shifted_server {
    ($where:ident $server:ident $($module:ident $body:ident)*) => {
        mod $where {
            $(#[tokio::test]
            #[ignore = "needs PostgreSQL and libfaketime"]
            async fn $body() {
                let server = super::server(&super::$server);
                crate::$module::$body(super::TestStore::postgres_on(server).await).await
            })*
        }
    };
}

with_shifted_clocks! {
    claim a_claim_leaves_future_messages_and_other_topics_alone
    claim a_claimed_message_is_not_claimed_again_while_its_lease_lasts
    claim an_expired_lease_is_counted_and_replaced
    claim a_message_past_its_expiry_is_marked
    claim a_delayed_message_is_due_after_its_delay
    claim due_topics_come_oldest_first_with_their_wait
    lease a_renewed_lease_lasts_from_now
    lease a_lost_lease_is_not_renewed
    lease an_expired_lease_that_nobody_took_is_renewed
    lease a_released_message_waits_for_the_given_delay
    settle a_retry_is_due_after_its_delay_and_keeps_its_attempt
    settle a_late_result_is_written_if_nobody_has_claimed_the_message_since
    admin a_redrive_takes_the_oldest_dead_letters_and_spreads_them_over_time
    admin a_purge_measures_age_from_when_a_message_finished
    keys a_key_is_paused_as_long_as_its_settlement_says
}
