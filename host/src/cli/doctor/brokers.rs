//! Checks that each broker is reachable, accepts the credentials and can take messages. No consumer
//! receives anything from these checks.

use std::collections::BTreeSet;

use futures::future::join_all;
use outboxd_brokers::{Route, connect};
use outboxd_egress::BrokerTarget;
use outboxd_store::Finding;

use super::manifests::PluginFolder;
use outboxd_config::Config;

const CHECK: &str = "broker";

pub async fn examine(config: &Config, folder: &PluginFolder) -> Vec<Finding> {
    let routes = outboxd_daemon::broker_routes(config, &[]);
    let mut findings = join_all(routes.iter().map(|(name, route)| check_broker(name, route))).await;
    let granted: BTreeSet<&str> = folder
        .plugins
        .iter()
        .flat_map(|manifest| manifest.grants.brokers.keys())
        .map(|name| BrokerTarget::of(name).broker)
        .collect();
    findings.extend(granted.into_iter().filter(|name| !config.brokers.contains_key(*name)).map(
        |name| {
            let found = format!("a manifest grants {name:?}, but there is no such broker");
            Finding::fail(CHECK, found, "add it to [brokers] of outboxd.toml")
        },
    ));
    findings
}

async fn check_broker(name: &str, route: &Route) -> Finding {
    let broker = format!("{name} ({})", route.options.url());
    match connect(route).await {
        Ok(connection) => match route.within_limit(connection.probe()).await {
            Ok(()) => {
                Finding::ok(CHECK, format!("{broker} is reachable and accepts the connection"))
            }
            Err(why) => Finding::fail(
                CHECK,
                format!("{broker} takes no messages: {why}"),
                "check the broker's log",
            ),
        },
        Err(why) if why.is_denied() => Finding::fail(
            CHECK,
            format!("{broker}: {why}"),
            format!("correct brokers.{name} in outboxd.toml"),
        ),
        Err(why) => Finding::fail(
            CHECK,
            format!("{broker} cannot be reached: {why}"),
            format!("check that it runs, its certificate, and url and tls of brokers.{name}"),
        ),
    }
}
