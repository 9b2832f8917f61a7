//! An operator's change commits together with its entry in the audit log, and a form's submission
//! begins once.

use outboxd_store::{
    Changed, EndpointChange, EndpointState, Intervention, NewEndpoint, OperatorChange, Submission,
    new_endpoint_id,
};
use uuid::Uuid;

use crate::backend::{TestStore, on_every_database, on_every_store};

on_every_store! {
    only_a_change_that_applies_leaves_an_entry
    a_submission_begins_once_and_keeps_a_long_result
}

mod without_audit_log {
    use super::*;

    on_every_database! { a_change_is_undone_if_its_entry_cannot_be_written }
}

fn entry(id: &str) -> Intervention {
    Intervention { id: id.into(), changed: Some(1), ..Intervention::default() }
}

async fn add_endpoint(store: &TestStore) -> String {
    let id = new_endpoint_id();
    let new = &NewEndpoint {
        tenant: "acme".into(),
        url: "https://a.example/".into(),
        topics: vec!["*".into()],
        headers: Default::default(),
        secret: "first-secret".into(),
        config: None,
    };
    store
        .admin
        .apply(OperatorChange::AddEndpoint { id: &id, new }, Some(&entry("add")))
        .await
        .unwrap();
    id
}

async fn only_a_change_that_applies_leaves_an_entry(store: TestStore) {
    let id = &add_endpoint(&store).await;
    let at_ms = store.admin.endpoint(id).await.unwrap().unwrap().updated_at_ms;
    let change = &EndpointChange::Disable { reason: "unpaid".into() };
    let disable = async |at_ms, name| {
        let change = OperatorChange::Endpoint {
            id,
            updated_at_ms: Some(at_ms),
            change,
            resume_in: &["t".into()],
        };
        let changed = store.admin.apply(change, Some(&entry(name))).await.unwrap();
        (changed, store.admin.endpoint(id).await.unwrap().unwrap().state)
    };

    assert_eq!(disable(at_ms - 1, "stale").await, (Changed::No, EndpointState::Enabled));
    assert_eq!(disable(at_ms, "current").await, (Changed::Yes, EndpointState::Disabled));

    let entries = store.admin.interventions(9).await.unwrap();
    assert_eq!(Vec::from_iter(entries.iter().map(|entry| &entry.id)), ["current", "add"]);
}

async fn a_change_is_undone_if_its_entry_cannot_be_written(store: TestStore) {
    let id = &add_endpoint(&store).await;
    store.execute("drop table outbox_interventions").await.unwrap();
    let change = &EndpointChange::Delete;
    let delete = OperatorChange::Endpoint { id, updated_at_ms: None, change, resume_in: &[] };

    let error = store.admin.apply(delete, Some(&entry("delete"))).await.unwrap_err();

    assert!(error.is_broken(), "{error}");
    assert!(store.admin.endpoint(id).await.unwrap().is_some());
    assert_eq!(store.admin.apply(delete, None).await.unwrap(), Changed::Yes);
}

async fn a_submission_begins_once_and_keeps_a_long_result(store: TestStore) {
    let [id, other] = [(); 2].map(|()| Uuid::now_v7());
    let admin = &store.admin;
    let result = String::from_iter((0..2000).map(|number| format!("{number} 'é\\\". ")));

    let begun = tokio::join!(admin.begin_submission(id), admin.begin_submission(id));

    assert_ne!(begun.0.unwrap(), begun.1.unwrap());
    assert_eq!(admin.submission(id).await.unwrap(), Some(Submission::Begun));
    admin.begin_submission(other).await.unwrap();
    admin.finish_submission(id, &result).await.unwrap();
    assert_eq!(admin.complete_cancellations(100).await.unwrap(), 0);
    assert_eq!(admin.submission(id).await.unwrap(), Some(Submission::Finished { result }));
    admin.delete_submission(id).await.unwrap();
    assert_eq!(admin.submission(id).await.unwrap(), None);
    assert_eq!(admin.submissions().await.unwrap(), [other]);
    assert!(admin.now_ms().await.unwrap() > 1_700_000_000_000);
}
