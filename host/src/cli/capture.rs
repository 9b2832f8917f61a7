//! The settings of `outboxd run --capture`, which records what plugins send instead of sending it.

use outboxd_admin::operations::environment::allows_capture;
use outboxd_egress::{Capture, HostPattern, TcpPeer};
use std::sync::Arc;
use tracing::{info, warn};

use super::options::Global;
use super::settings;
use outboxd_config::{Config, Overrides, Purpose, WrongSettings};

/// Reads the configuration, in which secrets may be unavailable. `passed` has the values of
/// `--pass`.
pub fn load(global: &Global, overrides: Overrides, passed: &[String]) -> anyhow::Result<Config> {
    let mut config = settings::load(global, overrides, Purpose::Outbox)?;
    apply(&mut config, passed).map_err(WrongSettings::one)?;
    // If this is the wrong database, its messages must still be there for a replay.
    config.retention.delivered = None;
    config.retention.dead = None;
    config.topic_retention = Default::default();
    Ok(config)
}

fn apply(config: &mut Config, passed: &[String]) -> Result<(), String> {
    // The relay then checks that each outbox has this environment's stamp.
    if !config.environment.as_deref().is_some_and(allows_capture) {
        return Err("--capture marks messages as delivered, so it needs an outbox that is stamped \"development\" or \"test\"; for such a database, set OUTBOXD_ENVIRONMENT=development and run \"outboxd environment stamp\"".into());
    }
    let mut capture = Capture::default();
    for target in passed {
        let invalid = |why| format!("--pass: {why}");
        if target.contains("://") {
            capture.passed_hosts.push(HostPattern::parse(target).map_err(invalid)?);
        } else if target.contains(':') {
            capture.passed_peers.push(TcpPeer::parse(target).map_err(invalid)?);
            let origins =
                ["http", "https"].map(|scheme| HostPattern::parse(&format!("{scheme}://{target}")));
            capture.passed_hosts.extend(origins.into_iter().flatten());
        } else if !config.brokers.contains_key(target) {
            return Err(invalid(format!(
                "{target:?} is not a broker with a URL in [brokers]; for HTTP, write an origin such as http://localhost:3000"
            )));
        }
    }
    // Without a client for a broker, nothing can connect to it.
    let captured = config.brokers.extract_if(.., |name, _| !passed.contains(name));
    capture.protocols = captured.map(|(name, broker)| (name, broker.protocol)).collect();
    Arc::make_mut(&mut config.plugin_settings).capture = Some(capture);
    config.secrets = config.secrets.for_capture();
    config.traces = None;
    Ok(())
}

pub fn announce(config: &Config) {
    warn!(
        "capturing: only the targets of --pass are called, and captured messages count as delivered; other relays on this outbox still send"
    );
    let missing = config.secrets.missing_names();
    if !missing.is_empty() {
        info!("these secrets have no value here, and get a dummy: {}", missing.join(", "));
    }
}
