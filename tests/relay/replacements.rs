//! The latest version of a replace key arrives last, also if an earlier one is in flight.

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use outboxd_test_support::receiver::{Answer, Receiver};
use outboxd_test_support::sql::execute;
use outboxd_test_support::stage::{PATIENCE, Stage};
use outboxd_test_support::wait_for;

crate::on_every_database! {
    a_replacement_waits_for_the_call_in_flight_of_an_owner,
    a_replacement_waits_for_the_call_in_flight_of_a_subscriber,
}

const SLOW: Duration = Duration::from_secs(3);

fn replace(stage: &Stage, key: &str, version: u32) {
    let values = format!("'prices', '{key}', '{version}'");
    let sql = match stage.database.split(':').next() {
        Some("sqlite") => {
            format!("insert into outbox_replace (topic, replace_key, payload) values ({values})")
        }
        Some("mysql") => {
            format!("begin; call outbox_replace({values}, null, null, null, null, null); commit")
        }
        _ => format!("begin; select pg_current_xact_id(); select outbox_replace({values}); commit"),
    };
    execute(&stage.database, &sql);
}

fn a_replacement_waits_for_the_call_in_flight_of_an_owner(stage: Stage) {
    assert_latest_wins(&stage, "topics");
}

fn a_replacement_waits_for_the_call_in_flight_of_a_subscriber(stage: Stage) {
    assert_latest_wins(&stage, "subscribe");
}

fn assert_latest_wins(stage: &Stage, relation: &str) {
    let target = Receiver::start();
    let arrivals = Arc::new(Mutex::new(vec![]));
    let noted = arrivals.clone();
    target.answer(move |request| {
        noted.lock().unwrap().push((request.json(), Instant::now()));
        Answer::status(200).after(if request.json() == 1 { SLOW } else { Duration::ZERO })
    });
    let url = target.url("/");
    let manifest = format!(
        "component = 'builtin:webhook'\n{relation} = ['prices']\ngrants.hosts = ['{}']\nsettings.url = '{url}'",
        target.url("")
    );
    std::fs::write(stage.plugins().join("index.toml"), manifest).unwrap();
    let _relays = [stage.relay(), stage.relay()];
    let arrival = |version: u32| {
        let find = || {
            arrivals.lock().unwrap().iter().find(|(body, _)| *body == version).map(|(_, at)| *at)
        };
        assert!(wait_for(PATIENCE, || find().is_some()), "version {version} is missing");
        find().unwrap()
    };

    replace(stage, "tea", 1);
    let first = arrival(1);
    replace(stage, "tea", 2);
    replace(stage, "tea", 3);
    replace(stage, "milk", 4);

    assert!(arrival(3) >= first + SLOW);
    assert!(arrival(4) < arrival(3), "another key has waited");
}
