//! Relays are killed while endpoints are added, rotated, moved, disabled and deleted.
//! `OUTBOXD_CHAOS_MINUTES` makes the run longer, and `OUTBOXD_SEED` repeats its changes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use outboxd_store::EndpointChange;
use outboxd_test_support::chaos_run::ChaosRun;
use outboxd_test_support::receiver::{Answer, Received};
use outboxd_test_support::wait_for;
use serde_json::Value;

use super::{COPIES, Customer, Shop};
use outboxd_test_support::stage::{PATIENCE, Stage};

const TENANTS: [&str; 3] = ["acme", "globex", "initech"];
const ORDERS: usize = 8;
const KILLS_MIN: usize = 5;
const ENDPOINTS_MAX: usize = 15;

/// What the test knows about an endpoint. Its URL is `/NUMBER/…`, where the number is its index.
struct KnownEndpoint {
    customer: Customer,
    tenant: &'static str,
    secrets: Vec<String>,
    /// The messages that were published after it was added.
    expected: BTreeSet<String>,
    /// The messages that were published after it was deleted.
    forbidden: Option<BTreeSet<String>>,
}

/// The endpoints' numbers and the message IDs that got a 200.
type Accepted = Arc<Mutex<BTreeSet<(usize, String)>>>;

fn number_of(request: &Received) -> usize {
    request.path.split('/').nth(1).unwrap().parse().unwrap()
}

#[test]
fn changing_endpoints_and_killed_relays_lose_nothing_and_send_nothing_to_another_tenant() {
    let stage = Stage::any();
    let mut run =
        ChaosRun::begin(&format!("endpoints on {}", stage.database.split(':').next().unwrap()));
    let seed = std::env::var("OUTBOXD_SEED")
        .map_or_else(|_| fastrand::u64(..), |seed| seed.parse().unwrap());
    eprintln!("OUTBOXD_SEED={seed}");
    run.seeds = seed.to_string();
    let mut dice = fastrand::Rng::with_seed(seed);
    let config = std::fs::read_to_string(stage.config()).unwrap();
    std::fs::write(stage.config(), config.replace("[relay]", "[relay]\nmax_lapses = 100")).unwrap();
    stage.lease("2s");
    let shop = Shop::open(
        stage,
        "retry.max_attempts = 999\nlimits = { concurrency = 8, deadline = \"2s\" }",
    );
    let accepted = respond_by_url(&shop);
    let mut known = Vec::new();
    let mut tenants = BTreeMap::new();
    TENANTS.iter().for_each(|tenant| add(&shop, &mut known, tenant));
    let mut relays = [shop.stage.relay(), shop.stage.relay()];

    while run.sums.kills < KILLS_MIN || run.continues() {
        relays[0].wait_for_log("delivering from");
        for tenant in TENANTS {
            let ids = shop.publish_many(tenant, ORDERS);
            for endpoint in known.iter_mut().filter(|endpoint| endpoint.tenant == tenant) {
                endpoint
                    .forbidden
                    .as_mut()
                    .unwrap_or(&mut endpoint.expected)
                    .extend(ids.iter().cloned());
            }
            tenants.extend(ids.into_iter().map(|id| (id, tenant)));
            change(&shop, &mut known, &mut dice);
            change(&shop, &mut known, &mut dice);
        }
        relays[0] = shop.stage.relay();
        relays.reverse();
        run.sums.kills += 1;
    }

    // Every customer repairs its endpoint, and asks for what it missed.
    let live = || known.iter().enumerate().filter(|(_, endpoint)| endpoint.forbidden.is_none());
    for (number, endpoint) in live() {
        shop.move_to(&endpoint.customer, &format!("/{number}/repaired"));
        shop.change(&endpoint.customer, EndpointChange::Enable);
    }
    assert!(
        wait_for(PATIENCE * 2, || is_drained(&shop)),
        "{}",
        shop.stage.outboxd(&["stats"]).ok()
    );
    for (_, endpoint) in live() {
        shop.stage.outboxd(&[
            "redrive",
            "--topic",
            COPIES,
            "--key",
            &endpoint.customer.id,
            "--yes",
        ]);
    }
    assert!(
        wait_for(PATIENCE * 2, || is_drained(&shop)),
        "{}",
        shop.stage.outboxd(&["stats"]).ok()
    );

    let received = shop.receiver.received();
    let accepted = accepted.lock().unwrap();
    for (number, endpoint) in live() {
        let lost: Vec<_> = endpoint
            .expected
            .iter()
            .filter(|id| !accepted.contains(&(number, id.to_string())))
            .collect();
        assert!(lost.is_empty(), "endpoint {number} never got {lost:?}");
    }
    for request in &received {
        let endpoint = &known[number_of(request)];
        let id = request.id();
        assert!(
            tenants[id] == endpoint.tenant && request.json()["tenant"] == endpoint.tenant,
            "wrong tenant: {request:?}"
        );
        assert!(
            !endpoint.forbidden.as_ref().is_some_and(|ids| ids.contains(id)),
            "sent after its deletion: {request:?}"
        );
    }
    assert_eq!(
        received
            .iter()
            .filter(|request| !is_signed_only_with(request, &known[number_of(request)].secrets))
            .count(),
        0
    );
    run.sums.messages = accepted.len();
    run.sums.duplicates = received.len() - accepted.len();
}

/// Responds as the URL says, after a short time so that kills meet calls in flight.
fn respond_by_url(shop: &Shop) -> Accepted {
    let accepted = Accepted::default();
    let seen = accepted.clone();
    shop.receiver.answer(move |request| match request.path.rsplit('/').next() {
        Some("gone") => Answer::status(410),
        Some("broken") => Answer::status(500),
        _ => {
            seen.lock().unwrap().insert((number_of(request), request.id().to_owned()));
            Answer::status(200).after(Duration::from_millis(15))
        }
    });
    accepted
}

fn add(shop: &Shop, known: &mut Vec<KnownEndpoint>, tenant: &'static str) {
    let customer = shop.add(tenant, &format!("/{}/first", known.len()), "orders.*");
    let secrets = vec![customer.secret.clone()];
    known.push(KnownEndpoint {
        customer,
        tenant,
        secrets,
        expected: BTreeSet::new(),
        forbidden: None,
    });
}

fn change(shop: &Shop, known: &mut Vec<KnownEndpoint>, dice: &mut fastrand::Rng) {
    let live: Vec<usize> =
        (0..known.len()).filter(|number| known[*number].forbidden.is_none()).collect();
    let number = live[dice.usize(..live.len())];
    let customer = known[number].customer.clone();
    match dice.u8(..10) {
        0..=1 if live.len() < ENDPOINTS_MAX => {
            add(shop, known, TENANTS[dice.usize(..TENANTS.len())])
        }
        2..=3 => {
            known[number].secrets.push(shop.rotate(&customer, Duration::from_secs(dice.u64(..3))))
        }
        4 => shop.change(&customer, EndpointChange::Disable { reason: "chaos".into() }),
        5 => shop.move_to(&customer, &format!("/{number}/gone")),
        6 => shop.move_to(&customer, &format!("/{number}/broken")),
        // The first endpoints stay, so that each tenant has one whose messages are all checked.
        7 if number >= TENANTS.len() => {
            shop.change(&customer, EndpointChange::Delete);
            known[number].forbidden = Some(BTreeSet::new());
        }
        _ => {
            shop.move_to(&customer, &format!("/{number}/moved"));
            shop.change(&customer, EndpointChange::Enable);
        }
    }
}

/// Returns whether a request has a signature, and each of them is by one of `secrets`.
fn is_signed_only_with(request: &Received, secrets: &[String]) -> bool {
    let header = |name| request.header(name).unwrap_or_default();
    let signed_by =
        secrets.iter().filter(|secret| request.verify_signature(secret).is_ok()).count();
    signed_by == header("webhook-signature").split(' ').count()
}

/// Nothing waits, except for the notifications, which no plugin handles here.
fn is_drained(shop: &Shop) -> bool {
    let stats: Vec<Value> =
        serde_json::from_str(&shop.stage.outboxd(&["stats", "--json"]).ok()).unwrap();
    let mut handled = stats.iter().filter(|topic| topic["topic"] != "outboxd.endpoint.disabled");
    handled.all(|topic| ["pending", "processing", "held"].iter().all(|state| topic[state] == 0))
}
