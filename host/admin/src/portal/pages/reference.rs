//! The pages that a customer's developers read: the event types, and how to verify a signature.

use axum::Extension;
use axum::http::StatusCode;
use axum::response::Response;
use maud::html;

use super::frame::Site;
use super::parts::code_block;
use crate::portal::tenant::Tenant;
use crate::ui::layout::text;

/// Each language, the command that installs its library, and its code.
const EXAMPLES: [(&str, &str, &str); 2] = [
    (
        "Node.js",
        "npm install standardwebhooks",
        "import { Webhook } from 'standardwebhooks';\n\n// Pass the raw body. It throws if the signature is wrong.\nnew Webhook(secret).verify(body, headers);",
    ),
    (
        "Python",
        "pip install standardwebhooks",
        "from standardwebhooks import Webhook\n\n# Pass the raw body. It raises an error if the signature is wrong.\nWebhook(secret).verify(body, headers)",
    ),
];

pub async fn event_types(tenant: Tenant, Extension(site): Extension<Site>) -> Response {
    let content = html! {
        h1 { "Event types" }
        p.lead { "These are the events that an endpoint can receive, each with an example of its data." }
        ul.panel.rows.types {
            @for event_type in tenant.offer().catalog().event_types {
                li {
                    div { h2 { code { (text(&event_type.name, 255)) } } p { (text(&event_type.description, 2000)) } }
                    div { (code_block(&format!("Example of {}", event_type.name), event_type.example.get())) }
                }
            }
        }
    };
    site.page("Event types", StatusCode::OK, content)
}

pub async fn signatures(Extension(site): Extension<Site>) -> Response {
    let content = html! {
        h1 { "Verify a signature" }
        p.lead {
            "Anyone can send a request to your endpoint, so check that it is from us. We sign each one with the endpoint's secret, as "
            a href="https://www.standardwebhooks.com" target="_blank" rel="noreferrer" { "Standard Webhooks" }
            " specifies. Pass the body exactly as it arrived, before you parse it."
        }
        div.cards {
            @for (language, install, code) in EXAMPLES {
                div.card { h2 { (language) } (code_block(&format!("Install for {language}"), install)) (code_block(language, code)) }
            }
        }
        h2 { "Without a library" }
        div.panel.pad {
            ol.steps {
                li { "Remove " code { "whsec_" } " from your secret, and decode the rest from base64. That is the key." }
                li { "Join the header " code { "webhook-id" } ", the header " code { "webhook-timestamp" } " and the body, with a dot between them." }
                li { "Compute the HMAC-SHA256 of that with the key, encode it in base64, and put " code { "v1," } " before it." }
                li { "Compare it in constant time with each signature in " code { "webhook-signature" } ". Spaces separate them, and one must match." }
                li { "Reject the request if its timestamp, in seconds, is more than five minutes from now." }
            }
        }
        h2 { "Duplicates and tests" }
        p { "An event can arrive more than once. It always has the same " code { "webhook-id" } ", so you can ignore the repeats. A test has the header " code { "webhook-test: true" } "." }
    };
    site.page("Verify a signature", StatusCode::OK, content)
}
