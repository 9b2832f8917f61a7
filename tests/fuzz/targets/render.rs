//! Untrusted text in the admin UI and in the CLI's output. It must not change a page's structure,
//! or control a terminal.

use std::sync::{Arc, LazyLock};
use std::time::Duration;

use axum::body::{Body, to_bytes};
use axum::http::Request;
use outboxd::cli::format_message;
use outboxd_config::database_name::without_password;
use outboxd_core::{
    AttemptRecord, LeaseStatus, MessageId, Reason, Settlement, Transition, one_line, safe_text,
};
use outboxd_core::{Lane, OnDead, Order};
use outboxd_fakes::Shortcuts as _;
use outboxd_fakes::{MemoryMessage, MemoryStore};
use outboxd_store::OutboxAdmin as _;
use outboxd_store::delivery::DeliveryStore as _;
use scraper::Html;
use tower::ServiceExt as _;

use super::router::admin;
use crate::wait;

/// Puts the text into every place that an outsider can write to.
pub fn try_one(text: &str) {
    let safe = safe_text(text, 40);
    let line = one_line(text, 20);
    assert!(safe.len() <= 40 && !has_control_characters(&safe), "{safe:?}");
    assert!(
        line.chars().count() <= 20
            && !has_control_characters(&line)
            && !line.contains(['\n', '\t']),
        "{line:?}"
    );
    let shown = without_password(&format!(
        "postgres://user:canary{}@host/{text}",
        text.replace(['@', '/'], "")
    ));
    assert!(!shown.contains("canary") || text.contains("canary"), "{shown:?}");

    static HARMLESS: LazyLock<Vec<String>> = LazyLock::new(|| wait(render("harmless")).shapes);
    let hostile = wait(render(text));
    assert_eq!(hostile.shapes, *HARMLESS, "{text:?} breaks out of its place");
    assert!(!has_control_characters(&hostile.cli_output), "{:?}", hostile.cli_output);
}

fn has_control_characters(text: &str) -> bool {
    text.chars().any(|char| char.is_control() && char != '\n' && char != '\t')
}

struct Rendered {
    shapes: Vec<String>,
    cli_output: String,
}

/// The pages and the command line's output for a message that has `text` in every field.
async fn render(text: &str) -> Rendered {
    let store = Arc::new(MemoryStore::default());
    let id = store.put(MemoryMessage {
        topic: text.into(),
        key: Some(text.into()),
        payload: text.into(),
        headers: [(text.to_owned(), text.to_owned())].into(),
        ..MemoryMessage::default()
    });
    fail(&store, id, text).await;
    let message = store.show(id).await.expect("the memory store answers").expect("it is there");
    let admin = admin(store);
    let mut shapes = Vec::new();
    for path in ["/", "/messages?state=dead", "/keys", &format!("/messages/{}", id.0)] {
        let request = Request::get(path)
            .header("host", "127.0.0.1:8787")
            .body(Body::empty())
            .expect("a request");
        let response =
            outboxd_admin::router(admin.clone()).oneshot(request).await.expect("infallible");
        assert_eq!(response.status(), 200, "{path}");
        let body = to_bytes(response.into_body(), 16 << 20).await.expect("a body");
        shapes.push(shape(&String::from_utf8_lossy(&body)));
    }
    Rendered { shapes, cli_output: format_message(&message, &[]) }
}

/// Dead-letters the message with `text` as its error, so that it blocks its key.
async fn fail(store: &MemoryStore, id: MessageId, text: &str) {
    let order = Order::ByKey { on_dead: OnDead::Block };
    let lanes = [Lane::new(text, 1, order)];
    let claims = store
        .claim_oldest(&lanes, Duration::from_secs(9), 3)
        .await
        .expect("the memory store answers")
        .claims;
    let [claim] = &claims[..] else { panic!("{} claims", claims.len()) };
    assert_eq!(claim.message.id, id);
    let record = AttemptRecord {
        attempt: claim.attempt,
        took: Duration::ZERO,
        http_status: Some(500),
        response_excerpt: Some(text.into()),
        digest: Some(text.into()),
        clues: None,
        failed_write: None,
    };
    let transition = Transition::Dead { reason: Reason::Trap, error: text.into() };
    let settlement = Settlement { record, ..Settlement::of(claim, transition) };
    let settled = store.settle(&[settlement]).await.expect("the memory store answers");
    assert_eq!(settled, [LeaseStatus::Held]);
}

/// The elements in their order, with the names of their attributes: everything that a text could
/// break into.
fn shape(html: &str) -> String {
    let document = Html::parse_document(html);
    let shapes = document.root_element().descendent_elements().map(|element| {
        let mut names: Vec<&str> = element.value().attrs().map(|(name, _)| name).collect();
        names.sort_unstable();
        format!("{} {}", element.value().name(), names.join(" "))
    });
    shapes.collect::<Vec<_>>().join("\n")
}
