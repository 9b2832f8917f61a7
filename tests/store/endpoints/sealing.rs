//! Sealed endpoints, beside SQL routines that have no key.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use outboxd_client::Outbox;
use outboxd_core::endpoint_rules::{MASK, MOVES_HEADERS, STRAY_MASK};
use outboxd_fakes::Unaudited as _;
use outboxd_store::{
    EndpointChange, EndpointKeys, EndpointTarget, NewEndpoint, OutboxAdmin, Sealing, Store,
    StoreOptions, new_endpoint_secret,
};

use super::{By, lines, new_endpoint, target, with_client};
use crate::backend::{TestStore, on_every_database};

const URL: &str = "https://hooks.example/services/T01/canary0123456789canary?token=canary-query";
const HOUR: Duration = Duration::from_secs(3600);

on_every_database! {
    rotating_to_the_current_secret_changes_nothing
    posting_back_the_masks_keeps_the_values_and_a_stray_mask_is_refused
    an_endpoint_has_the_same_values_with_and_without_sealing
    sealing_during_rotations_loses_no_secret
    a_ciphertext_opens_only_with_its_key_and_for_its_endpoint
    a_key_is_changed_by_resealing_and_removed_by_unsealing
    an_endpoint_whose_key_is_lost_is_repaired_by_replacing_every_value
}

/// The store of a relay that has keys. The test's own store has none.
struct Keyed(Arc<dyn OutboxAdmin>);

impl Keyed {
    async fn new(store: &TestStore) -> Keyed {
        Keyed::with(store, &[&EndpointKeys::generate().unwrap()]).await
    }

    async fn with(store: &TestStore, keys: &[&str]) -> Keyed {
        let mask_url = |url: &str| format!("{}{MASK}", url.split("canary").next().unwrap());
        let endpoint_keys = EndpointKeys::parse(keys.iter().copied(), mask_url).unwrap();
        let options = StoreOptions { endpoint_keys, ..store.options.clone() };
        Keyed(Store::connect(&options).await.unwrap().admin)
    }

    /// Returns how many endpoints it has rewritten.
    async fn rewrite(&self, how: Sealing) -> u64 {
        let page = self.0.seal_endpoints(how, "").await.unwrap();
        assert_eq!(page.errors, [""; 0]);
        page.changed
    }

    async fn open(&self, id: &str) -> EndpointTarget {
        self.0.endpoint_targets(&[id.to_owned()]).await.unwrap().remove(0)
    }
}

fn with_credentials() -> NewEndpoint {
    let headers = [("authorization".into(), "Bearer canary".into())].into();
    NewEndpoint { url: URL.into(), headers, secret: "first canary".into(), ..new_endpoint("acme") }
}

fn rotate(secret: &str, grace: Duration) -> EndpointChange {
    EndpointChange::Rotate { secret: secret.into(), grace, force: false }
}

fn update(url: Option<&str>, headers: Option<BTreeMap<String, String>>) -> EndpointChange {
    EndpointChange::Update { url: url.map(Into::into), topics: None, headers, config: None }
}

fn values(target: EndpointTarget) -> (String, BTreeMap<String, String>, Vec<String>) {
    assert_eq!(target.open_error, None);
    (target.endpoint.url, target.headers, target.secrets)
}

async fn by_routine(store: &TestStore, id: &str, change: &EndpointChange) {
    assert_eq!(By::Application.change(store, "acme", id, change).await, Ok(true));
}

async fn has_plain_value(store: &TestStore, id: &str) -> bool {
    let select = format!(
        "select url, headers, secret, previous_secret, older_secrets, sealed from outbox_endpoints where id = '{id}'"
    );
    lines(&store.options.url, &select).await.unwrap()[0].contains("canary")
}

async fn rotating_to_the_current_secret_changes_nothing(store: TestStore) {
    let relay = Keyed::new(&store).await;
    let id = relay.0.add_endpoint(&with_credentials()).await.unwrap();
    relay.0.change_endpoint(&id, &rotate("second canary", HOUR)).await.unwrap();
    let signing = async || {
        let found = relay.open(&id).await;
        (found.secrets, found.endpoint.previous_secret_expires_at_ms)
    };
    let before = signing().await;
    assert_eq!(before.0, ["second canary", "first canary"]);

    for grace in [Duration::ZERO, 2 * HOUR] {
        relay.0.change_endpoint(&id, &rotate("second canary", grace)).await.unwrap();
        for _ in 0..2 {
            by_routine(&store, &id, &rotate("second canary", grace)).await;
            assert_eq!(signing().await, before);
        }

        assert_eq!(relay.rewrite(Sealing::Plain).await, 1);
        assert_eq!(signing().await, before);
        assert!(!has_plain_value(&store, &id).await);
    }
}

async fn posting_back_the_masks_keeps_the_values_and_a_stray_mask_is_refused(store: TestStore) {
    let relay = Keyed::new(&store).await;
    let id = relay.0.add_endpoint(&with_credentials()).await.unwrap();
    let before = relay.open(&id).await;
    let outbox = Outbox::of(store.options.table.clone());
    let acme = outbox.endpoints("acme");
    let shown = with_client!(store, false, |open| acme.get(open, &id).await).unwrap().unwrap();
    assert!(shown.url.contains(MASK) && shown.headers["authorization"] == MASK);

    let posted = update(Some(&shown.url), Some(shown.headers.clone()));
    by_routine(&store, &id, &posted).await;
    relay.0.change_endpoint(&id, &posted).await.unwrap();

    for stray in [
        update(Some(&shown.url.replace("hooks.", "other.")), None),
        update(Some(&shown.url.replace(MASK, "%5Bsecret%5D")), None),
        update(None, Some([("authorization".into(), format!("Bearer {MASK}"))].into())),
        update(None, Some([("x-other".into(), MASK.into())].into())),
    ] {
        let by_routine = By::Application.change(&store, "acme", &id, &stray).await.unwrap_err();
        let by_store = relay.0.change_endpoint(&id, &stray).await.unwrap_err().to_string();
        assert_eq!([by_routine, by_store], [STRAY_MASK; 2]);
    }
    let moved = update(Some("https://other.example"), Some(shown.headers.clone()));
    let by_routine = By::Application.change(&store, "acme", &id, &moved).await.unwrap_err();
    let by_store = relay.0.change_endpoint(&id, &moved).await.unwrap_err().to_string();
    assert_eq!([by_routine, by_store], [MOVES_HEADERS; 2]);
    for by in By::all(&store) {
        let url = NewEndpoint { url: shown.url.clone(), ..new_endpoint("acme") };
        let headers = NewEndpoint { headers: shown.headers.clone(), ..new_endpoint("acme") };
        let encoded =
            NewEndpoint { url: url.url.replace(MASK, "%5Bsecret%5D"), ..new_endpoint("acme") };
        for copied in [url, headers, encoded] {
            assert_eq!(by.add(&store, &copied).await, Err(STRAY_MASK.into()));
        }
    }
    let after = relay.open(&id).await;
    assert_eq!(after.endpoint.revision, before.endpoint.revision);
    assert_eq!(values(after), values(before));
}

/// Makes the same random changes to a sealed endpoint, and to one that is never sealed.
async fn an_endpoint_has_the_same_values_with_and_without_sealing(store: TestStore) {
    let relay = Keyed::new(&store).await;
    let id = By::Application.add(&store, &with_credentials()).await.unwrap();
    let model = outboxd_fakes::MemoryStore::default();
    let model: &dyn OutboxAdmin = &model;
    let model_id = [model.add_endpoint(&with_credentials()).await.unwrap()];
    let mut dice = fastrand::Rng::with_seed(1);

    for step in 0..150 {
        let mut header = || (format!("h{}", dice.u8(..3)), format!("canary {}", dice.u8(..3)));
        let headers = BTreeMap::from([header(), header()]);
        let change = match dice.u8(..4) {
            0 => update(Some(&format!("{URL}{}", dice.u8(..2))), None),
            1 => update(None, Some(headers)),
            _ => rotate(&format!("canary secret {}", dice.u8(..3)), HOUR * dice.u32(..2)),
        };
        // A routine can't tell that a sealed secret is the current one, and ends the older ones.
        let current = model.endpoint_targets(&model_id).await.unwrap().remove(0).secrets.remove(0);
        if change == rotate(&current, Duration::ZERO) {
            continue;
        }
        model.change_endpoint(&model_id[0], &change).await.unwrap();
        if dice.u8(..4) == 0 {
            relay.0.change_endpoint(&id, &change).await.unwrap();
            assert!(!has_plain_value(&store, &id).await, "step {step}");
        } else {
            by_routine(&store, &id, &change).await;
        }
        if dice.bool() {
            relay.rewrite(Sealing::Plain).await;
            assert!(!has_plain_value(&store, &id).await, "step {step}");
        }

        let expected = model.endpoint_targets(&model_id).await.unwrap().remove(0);
        assert_eq!(values(relay.open(&id).await), values(expected), "step {step}");
    }
}

async fn sealing_during_rotations_loses_no_secret(store: TestStore) {
    let key = EndpointKeys::generate().unwrap();
    let relays = [Keyed::with(&store, &[&key]).await, Keyed::with(&store, &[&key]).await];
    let id = By::Application.add(&store, &with_credentials()).await.unwrap();
    let is_done = AtomicBool::new(false);
    let seal = async |relay: &Keyed, how| {
        while !is_done.load(Relaxed) {
            relay.rewrite(how).await;
        }
    };
    let rotations = async {
        let mut signing = vec![with_credentials().secret];
        for round in 1..=40 {
            let secret = new_endpoint_secret();
            let grace = if round % 8 == 0 { Duration::ZERO } else { HOUR };
            by_routine(&store, &id, &rotate(&secret, grace)).await;
            signing.retain(|_| !grace.is_zero());
            signing.insert(0, secret);
            assert_eq!(relays[0].open(&id).await.secrets, signing);
        }
        is_done.store(true, Relaxed);
        signing.remove(0)
    };

    // Unsealing keeps the other relay writing all the time.
    let (last, (), ()) = tokio::join!(
        rotations,
        seal(&relays[0], Sealing::Plain),
        seal(&relays[1], Sealing::Unseal)
    );

    let (url, headers, secrets) = values(relays[0].open(&id).await);
    assert_eq!((&*url, headers, &secrets[0]), (URL, with_credentials().headers, &last));
}

async fn a_ciphertext_opens_only_with_its_key_and_for_its_endpoint(store: TestStore) {
    let relay = Keyed::new(&store).await;
    let id = relay.0.add_endpoint(&with_credentials()).await.unwrap();
    let assert_closed = |found: EndpointTarget, why: &str| {
        assert!(found.open_error.as_ref().is_some_and(|error| error.contains(why)), "{found:?}");
        assert!(found.secrets.is_empty() && found.headers.is_empty());
    };

    assert_closed(target(&store, &id).await, "not in endpoint_keys");
    assert_closed(Keyed::new(&store).await.open(&id).await, "not in endpoint_keys");
    assert!(store.admin.change_endpoint(&id, &rotate("other secret", HOUR)).await.is_err());
    let disable = EndpointChange::Disable { reason: "needs no key".into() };
    assert!(store.admin.change_endpoint(&id, &disable).await.unwrap());

    store.execute("update outbox_endpoints set tenant = 'globex'").await.unwrap();
    assert_closed(relay.open(&id).await, "another ID or tenant");
    store.execute("update outbox_endpoints set tenant = 'acme', id = 'ep_2'").await.unwrap();
    assert_closed(relay.open("ep_2").await, "another ID or tenant");
    store.execute(&format!("update outbox_endpoints set id = '{id}'")).await.unwrap();
    assert_eq!(relay.open(&id).await.secrets, ["first canary"]);
}

async fn a_key_is_changed_by_resealing_and_removed_by_unsealing(store: TestStore) {
    let [old, new] = [(); 2].map(|()| EndpointKeys::generate().unwrap());
    let id = By::Application.add(&store, &with_credentials()).await.unwrap();
    by_routine(&store, &id, &rotate("second canary", HOUR)).await;
    let before = target(&store, &id).await;
    let only_new = Keyed::with(&store, &[&new]).await;
    let new_first = Keyed::with(&store, &[&new, &old]).await;
    assert_eq!(Keyed::with(&store, &[&old, &new]).await.rewrite(Sealing::Plain).await, 1);

    assert_eq!(only_new.0.seal_endpoints(Sealing::Reseal, "").await.unwrap().errors.len(), 1);
    assert_eq!(new_first.rewrite(Sealing::Plain).await, 0);
    assert_eq!(new_first.rewrite(Sealing::Reseal).await, 1);
    assert_eq!(new_first.rewrite(Sealing::Reseal).await, 0);
    assert_eq!(only_new.open(&id).await.endpoint, before.endpoint);

    assert_eq!(only_new.rewrite(Sealing::Unseal).await, 1);
    let after = target(&store, &id).await;
    assert_eq!(after.endpoint, before.endpoint);
    assert_eq!(values(after), values(before));
}

async fn an_endpoint_whose_key_is_lost_is_repaired_by_replacing_every_value(store: TestStore) {
    for by in By::all(&store) {
        let id = Keyed::new(&store).await.0.add_endpoint(&with_credentials()).await.unwrap();
        let relay = Keyed::new(&store).await;
        let change = async |change| match by {
            By::Operator => drop(relay.0.change_endpoint(&id, &change).await.unwrap()),
            By::Application => by_routine(&store, &id, &change).await,
        };
        let too_early = relay.0.change_endpoint(&id, &rotate("new canary", Duration::ZERO)).await;
        assert!(too_early.unwrap_err().to_string().contains("enter the URL and the headers again"));

        change(update(Some(URL), Some(BTreeMap::new()))).await;
        assert!(relay.open(&id).await.open_error.is_some());
        change(rotate("new canary", Duration::ZERO)).await;

        let expected = (URL.to_owned(), BTreeMap::new(), vec!["new canary".to_owned()]);
        assert_eq!(values(relay.open(&id).await), expected);
        relay.rewrite(Sealing::Plain).await;
        assert!(!has_plain_value(&store, &id).await);
        assert_eq!(values(relay.open(&id).await), expected);
    }
}
