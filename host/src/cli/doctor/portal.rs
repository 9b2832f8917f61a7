//! Checks that the customer portal has a plugin with a catalog.

use outboxd_admin::operations::format::counted;
use outboxd_admin::portal::Offer;
use outboxd_config::Config;
use outboxd_store::Finding;

use super::manifests::PluginFolder;

const CHECK: &str = "portal";

/// Returns `None` without a portal, or if the plugins are on another machine.
pub fn examine(config: &Config, folder: &PluginFolder) -> Option<Finding> {
    let portal = config.portal.as_ref().filter(|_| config.plugins.exists())?;
    let names = folder.routing.iter().map(|routing| routing.plugin.clone());
    let plugins = names.zip(folder.plugins.iter().cloned()).collect();
    Some(match Offer::choose(plugins, portal.plugin.as_deref()) {
        Ok(offer) => {
            let types = counted(offer.catalog().event_types.len() as u64, "event type");
            Finding::ok(CHECK, format!("{} offers {types}", portal.url))
        }
        Err(why) => Finding::fail(CHECK, why, "fix it: customers get an error page"),
    })
}
