//! What the store records and looks up for plugin deploys: proofs that a version has delivered, and
//! the backlog of a key.

use outboxd_core::{MessageId, TopicPattern, Transition};
use outboxd_fakes::Unaudited as _;
use outboxd_store::{PauseChange, Paused, PluginPause};

use crate::backend::{TOPIC, TestStore, dead, draft, on_every_database};
use crate::keys::BLOCK;

const EARLIER: MessageId = MessageId(uuid::Uuid::nil());
const LATER: MessageId = MessageId(uuid::Uuid::max());

on_every_database! {
    a_change_of_pauses_needs_its_required_record
    each_plugin_keeps_its_latest_proofs_and_nothing_else_reads_them
    a_key_has_a_backlog_until_its_last_message_has_ended
    a_backlog_that_is_too_long_to_read_may_have_any_key
}

async fn a_change_of_pauses_needs_its_required_record(store: TestStore) {
    let admin = &store.admin;
    let [old, new] = ["mail.*", "sms.*"].map(|pattern| PluginPause {
        plugin: "mail".into(),
        paused: Paused::Pattern(TopicPattern::parse(pattern).unwrap()),
    });
    let extension = [PauseChange::Add(new.clone())];

    assert!(!admin.change_pauses(Some(&old), &extension).await.unwrap());
    assert_eq!(admin.plugin_pauses().await.unwrap(), []);

    assert!(admin.change_pauses(None, &[PauseChange::Add(old.clone())]).await.unwrap());
    assert!(admin.change_pauses(Some(&old), &extension).await.unwrap());
    assert_eq!(admin.plugin_pauses().await.unwrap(), [old, new]);
}

async fn each_plugin_keeps_its_latest_proofs_and_nothing_else_reads_them(store: TestStore) {
    let deploys = &store.admin;
    deploys.add_proof("mail", "m").await.unwrap();
    for id in ["g", "f", "e", "d", "c", "b", "a", "a"] {
        deploys.add_proof("crm", id).await.unwrap();
    }

    assert_eq!(store.admin.complete_cancellations(100).await.unwrap(), 0);
    assert!(
        store.admin.environments().await.unwrap().is_empty()
            && store.admin.stats().await.unwrap().is_empty()
    );
    store.admin.stamp(None).await.unwrap();
    let mut proofs = Vec::from_iter(deploys.proofs().await.unwrap().into_iter().map(|(_, id)| id));
    proofs.sort();
    assert_eq!(proofs, ["a", "b", "c", "d", "e", "m"]);
}

async fn a_key_has_a_backlog_until_its_last_message_has_ended(store: TestStore) {
    let deploys = &store.admin;
    let backlogs = async || {
        [
            deploys.may_have_backlog(TOPIC, "a", LATER).await.unwrap(),
            deploys.may_have_backlog(TOPIC, "b", LATER).await.unwrap(),
        ]
    };
    store
        .publish(vec![draft(TOPIC).key("a"), draft(TOPIC).key("a"), draft("other").key("b")])
        .await;

    for transition in [Transition::Delivered, dead()] {
        assert_eq!(backlogs().await, [true, false]);
        let claims = store.claim_by_key(10, BLOCK).await;
        assert_eq!(backlogs().await, [true, false]);
        assert!(!deploys.may_have_backlog(TOPIC, "a", EARLIER).await.unwrap());
        store.settle_one(&claims[0], transition).await;
    }

    assert_eq!(backlogs().await, [true, false], "the dead letter blocks its key");
    store.admin.skip_key(TOPIC, "a").await.unwrap();
    assert_eq!(backlogs().await, [false; 2]);
}

async fn a_backlog_that_is_too_long_to_read_may_have_any_key(store: TestStore) {
    store.publish(vec![draft(TOPIC).key("a"); 1000]).await;

    assert!(store.admin.may_have_backlog(TOPIC, "b", LATER).await.unwrap());
}
