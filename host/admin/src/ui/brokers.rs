//! The brokers on the overview.

use maud::{Html, html};
use outboxd_brokers::BrokerInfo;

use super::layout::text;

/// Shows nothing if the relay has no broker.
pub fn section(brokers: &[BrokerInfo]) -> Html {
    html! {
        @if !brokers.is_empty() {
            section aria-labelledby="brokers" {
                h2 #brokers { "Brokers" }
                div #live-brokers { ul.cards { @for broker in brokers { (card(broker)) } } }
            }
        }
    }
}

fn card(broker: &BrokerInfo) -> Html {
    html! {
        li.card.stuck[broker.error.is_some()] {
            h3 { (text(&broker.name, 100)) " " small.tag { (broker.state) } }
            @if let Some(error) = &broker.error { p.problem { (text(error, 1000)) } }
            dl.facts {
                dt { "address" } dd { code { (text(&broker.url, 1000)) } }
                dt { "sends" } dd { (broker.confirmed) " confirmed, " (broker.failed) " failed" }
                @if let Some(error) = &broker.last_error { dt { "last error" } dd.error { (text(error, 1000)) } }
            }
        }
    }
}
