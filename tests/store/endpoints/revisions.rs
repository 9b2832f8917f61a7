//! The revision of the routines, which the objects of endpoints record.

use outboxd_store::migrate;

use super::{By, new_endpoint};
use crate::backend::TestStore;

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn outdated_routines_are_replaced_and_newer_ones_are_not() {
    let store = TestStore::postgres().await;
    for (revision, count) in [(99, 0), (0, 1)] {
        let comment =
            format!("comment on view outbox_endpoint_deliveries is 'outboxd revision {revision}'");
        store
            .execute(&format!("drop function if exists outbox_endpoint_test; {comment}"))
            .await
            .unwrap();

        migrate(&store.options).await.unwrap();

        assert_eq!(
            store
                .execute("select from pg_proc where proname = 'outbox_endpoint_test'")
                .await
                .unwrap(),
            count
        );
    }

    let store = TestStore::sqlite().await;
    for (revision, count) in [(99, 0), (0, 1)] {
        let other = format!(
            "drop trigger outbox_on_endpoint_call; create trigger outbox_on_endpoint_call after insert on outbox_endpoint_call
             begin /* outboxd revision {revision} */ delete from outbox_endpoint_call; end"
        );
        store.execute(&other).await.unwrap();

        migrate(&store.options).await.unwrap();

        By::Application.add(&store, &new_endpoint("acme")).await.unwrap();
        assert_eq!(store.admin.endpoints_of(&["acme".into()]).await.unwrap().len(), count);
    }
}
