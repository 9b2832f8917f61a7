//! The overview's list of *orphans*: fan-out copies that no plugin handles.

use maud::{Html, html};
use outboxd_core::CopyTopic;
use outboxd_plugin::PluginInfo;

use super::layout::text;
use crate::Admin;
use crate::operations::copies::confirmed;
use crate::operations::format::sentence;
use crate::operations::orphans::{Orphans, find};

pub async fn list(admin: &Admin, plugins: &[PluginInfo]) -> Html {
    let broken = plugins.iter().filter(|plugin| plugin.error.is_some());
    let broken: Vec<String> = broken.map(|plugin| plugin.name.clone()).collect();
    let is_loading = |copies: CopyTopic| {
        plugins.iter().any(|plugin| plugin.is_loading() && plugin.name == copies.plugin())
    };
    let has_plugin = |topic: &str| {
        admin.handlers.route(topic).is_some() || CopyTopic::parse(topic).is_some_and(is_loading)
    };
    // `find` guesses from the topics' names, and `confirmed` checks that they really hold copies.
    let suspected = find(&admin.snapshot.load().topics, has_plugin, &broken);
    let found = match confirmed(&*admin.store, suspected, Orphans::topic).await {
        Ok(found) => found,
        Err(error) => {
            return html! { p.problem { "Copies without a plugin could not be checked: " (text(&error.to_string(), 500)) } };
        }
    };
    html! {
        @if !found.is_empty() {
            div #orphans .panel.pad {
                h3 { "Copies without a plugin" }
                @for orphans in &found {
                    p.problem { (text(&sentence(&orphans.problem()), 2000)) "." }
                    p { "To deliver them, " (text(&orphans.to_deliver(), 2000)) "." }
                    p { "To drop them, run " code { (text(&orphans.to_discard(), 5000)) } }
                }
            }
        }
    }
}
