//! Reads the key `citus` of an entry of `[outboxes]`.
//!
//! On Citus the outbox table is distributed, and a relay treats each shard as a separate outbox,
//! which it reaches on the shard's worker node. The caller queries the shards, and this module
//! turns them into outbox settings without any I/O.

use std::time::Duration;

use outboxd_base::toml_reader::Reader;
use outboxd_core::DatabaseKind;
use outboxd_store::citus::{Placement, Shards, TABLE_BYTES_MAX};
use outboxd_store::{Pooler, TableName};

use super::{INTERVAL_MIN, Listing, MigrateMode, OutboxConfig};

const INTERVAL_DEFAULT: Duration = Duration::from_secs(2);

/// An outbox that is distributed by Citus.
#[derive(Clone, Debug)]
pub struct Cluster {
    /// The settings of the entry, whose URL points to the Citus coordinator.
    pub coordinator: OutboxConfig,
    /// The application's distributed table.
    pub colocate_with: TableName,
    /// How often the shards are listed again. Default 2 s.
    pub interval: Duration,
    /// The one shard that `--outbox` selects.
    pub only: Option<String>,
}

impl Cluster {
    /// Reads `citus`, and reports the entry's other settings that can't be combined with it.
    pub(super) fn read(
        entry: &Reader,
        coordinator: OutboxConfig,
        only: Option<&str>,
    ) -> Option<Cluster> {
        if !entry.is_table("citus") {
            entry.error("citus", r#"must be a table; write { colocate_with = "orders" }"#);
            return None;
        }
        for key in ["discover", "listen_database"].into_iter().filter(|key| entry.has(key)) {
            entry.error(key, "cannot be combined with citus; remove it");
        }
        if coordinator.migrate == MigrateMode::Auto {
            entry.error("migrate", r#"must be "off" with citus; run "outboxd migrate" instead"#);
        }
        if DatabaseKind::of(&coordinator.database).is_ok_and(|kind| kind != DatabaseKind::Postgres)
        {
            entry.error("database", "must be the postgres:// URL of the coordinator");
        }
        if TableName::parse(&coordinator.table)
            .is_ok_and(|table| table.table().len() > TABLE_BYTES_MAX)
        {
            entry.error(
                "table",
                format!("has at most {TABLE_BYTES_MAX} bytes with citus, without its schema"),
            );
        }
        let reader = entry.table("citus")?;
        let interval = reader.duration("interval").unwrap_or(INTERVAL_DEFAULT);
        if interval < INTERVAL_MIN {
            reader.error("interval", "must be at least 1s");
        }
        if !reader.has("colocate_with") {
            reader.error(
                "colocate_with",
                "is required; name a distributed table of your application",
            );
        }
        let colocate_with = TableName::parse(&reader.string("colocate_with")?);
        let colocate_with = colocate_with.map_err(|why| reader.error("colocate_with", why)).ok()?;
        Some(Cluster { coordinator, colocate_with, interval, only: only.map(str::to_owned) })
    }

    /// Returns the settings of an outbox for each shard, and a warning for the shards that can't be
    /// used. Fails if `--outbox` selects a shard that doesn't exist.
    pub fn listing(&self, Shards { placed, mut rejected }: Shards) -> Result<Listing, String> {
        let is_selected = |id: i64| self.only.as_ref().is_none_or(|only| *only == id.to_string());
        let mut outboxes = Vec::new();
        for placement in placed.into_iter().filter(|placement| is_selected(placement.shard.id)) {
            let id = placement.shard.id;
            match self.outbox(placement) {
                Ok(outbox) => outboxes.push(outbox),
                Err(why) => rejected.push((id, why)),
            }
        }
        rejected.retain(|(id, _)| is_selected(*id));
        let has_found_nothing = outboxes.is_empty() && rejected.is_empty();
        if has_found_nothing && let Some(only) = &self.only {
            return Err(format!("there is no shard {only:?}; \"outboxd stats\" lists them"));
        }
        // One cause usually affects many shards, so shards with the same reason share a warning.
        rejected.sort_by(|(a_id, a_why), (b_id, b_why)| a_why.cmp(b_why).then(a_id.cmp(b_id)));
        let mut warnings = Vec::new();
        for group in rejected.chunk_by(|(_, a_why), (_, b_why)| a_why == b_why) {
            let (id, why) = &group[0];
            warnings.push(match group.len() - 1 {
                0 => format!("shard {id} is not delivered: {why}"),
                others => format!("shard {id} is not delivered, like {others} more: {why}"),
            });
        }
        Ok(Listing { outboxes, rejected: warnings })
    }

    fn outbox(&self, placement: Placement) -> Result<OutboxConfig, String> {
        let coordinator = &self.coordinator;
        // Citus knows the workers' own addresses, so those connections never pass a pooler. A shard
        // without a node is on the coordinator itself.
        let (database, pooler) = match &placement.node {
            Some(node) => (node.url(&coordinator.database)?, Pooler::None),
            None => (coordinator.database.clone(), coordinator.pooler),
        };
        let name = format!("{}/{}", coordinator.name, placement.shard.id);
        Ok(OutboxConfig {
            name,
            database,
            pooler,
            placement: Some(placement),
            ..coordinator.clone()
        })
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use outboxd_store::citus::{Node, Shard};

    use super::*;
    use crate::print::configuration;
    use crate::{Changes, Config, Environment, OutboxSource, Overrides, Purpose, resolve};

    const ENTRY: &str = "[outboxes.shop]\ndatabase = 'postgres://relay:canary@coordinator:6432/shop?sslmode=require'\n";
    const CITUS: &str = "citus = { colocate_with = 'orders' }\n";

    fn read(text: &str, outbox: Option<&str>) -> Result<Config, Vec<String>> {
        let overrides = Overrides { outbox: outbox.map(str::to_owned), ..Overrides::default() };
        resolve(Some((Path::new("f"), text)), overrides, &Environment::default(), Purpose::Outbox)
            .map_err(|errors| errors.iter().map(ToString::to_string).collect())
    }

    fn cluster(outbox: Option<&str>) -> Cluster {
        let mut config = read(&format!("{ENTRY}{CITUS}pooler = 'transaction'"), outbox).unwrap();
        let OutboxSource::Citus(cluster) = config.outboxes.remove(0) else {
            panic!("it is no cluster")
        };
        *cluster
    }

    fn shards(placed: &[(i64, &str)]) -> Shards {
        let place = |&(id, host): &(i64, &str)| Placement {
            shard: Shard { id, keys: 0, interventions: 0, tallies: 0, control: 0 },
            node: Some(Node { host: host.into(), port: 5432 }),
        };
        Shards { placed: placed.iter().map(place).collect(), rejected: vec![] }
    }

    #[test]
    fn a_shard_uses_its_workers_address_and_the_coordinators_credentials() {
        let outbox = cluster(None).listing(shards(&[(7, "w1")])).unwrap().outboxes.remove(0);

        assert_eq!(outbox.name, "shop/7");
        assert_eq!(outbox.database, "postgres://relay:canary@w1:5432/shop?sslmode=require");
        assert_eq!((outbox.pooler, outbox.migrate), (Pooler::None, MigrateMode::Off));
        assert_eq!(
            outbox.filled("postgres://relay:rotated@coordinator/shop"),
            "postgres://relay:rotated@w1:5432/shop"
        );
    }

    #[test]
    fn a_moved_or_split_shard_is_removed_and_its_successors_are_added() {
        let list = |placed: &[(i64, &str)]| cluster(None).listing(shards(placed)).unwrap().outboxes;
        let before = list(&[(1, "w1"), (2, "w1"), (3, "w2")])
            .into_iter()
            .map(|outbox| (outbox.name, outbox.placement))
            .collect();

        let changes =
            Changes::between(&before, list(&[(1, "w1"), (2, "w2"), (4, "w2"), (5, "w2")]));

        assert_eq!(changes.removed, ["shop/2", "shop/3"]);
        assert_eq!(
            Vec::from_iter(changes.added.iter().map(|outbox| outbox.name.as_str())),
            ["shop/2", "shop/4", "shop/5"]
        );
    }

    #[test]
    fn shards_that_are_rejected_for_one_reason_share_a_line() {
        let listing =
            cluster(None).listing(shards(&[(1, "w1/x?"), (2, "w2"), (3, "w1/x?")])).unwrap();

        assert_eq!(listing.outboxes.len(), 1);
        assert_eq!(
            listing.rejected,
            ["shard 1 is not delivered, like 1 more: \"w1/x?\" is not a host name"]
        );
    }

    #[test]
    fn one_shard_can_be_selected() {
        let listing = |outbox| cluster(Some(outbox)).listing(shards(&[(1, "w1"), (2, "w2")]));

        assert_eq!(listing("shop/2").unwrap().outboxes[0].name, "shop/2");
        assert!(listing("shop/3").unwrap_err().starts_with("there is no shard \"3\""));
    }

    #[test]
    fn the_printed_settings_can_be_read_back() {
        let printed = configuration(&read(&format!("{ENTRY}{CITUS}"), None).unwrap());

        assert!(
            printed.contains("[outboxes.shop.citus]") && !printed.contains("canary"),
            "{printed}"
        );
        assert_eq!(configuration(&read(&printed, None).unwrap()), printed);
    }

    #[test]
    fn each_mistake_gets_one_error_without_the_password() {
        for (text, expected) in [
            (format!("{ENTRY}citus = 'postgres://relay:canary@db'"), "must be a table"),
            (format!("{ENTRY}citus = {{}}"), "colocate_with: is required"),
            (format!("{ENTRY}citus = {{ colocate_with = 'a.b.c' }}"), "more than two parts"),
            (format!("{ENTRY}{CITUS}migrate = 'auto'"), "run \"outboxd migrate\" instead"),
            (
                format!("{ENTRY}{CITUS}discover = {{ query = 'q' }}"),
                "cannot be combined with citus",
            ),
            (format!("{ENTRY}{CITUS}table = '{}'", "a".repeat(31)), "at most 30 bytes"),
            (format!("[outboxes.a]\ndatabase = 'sqlite:a'\n{CITUS}"), "URL of the coordinator"),
        ] {
            let errors = read(&text, None).unwrap_err();

            assert!(
                errors.len() == 1 && errors[0].contains(expected) && !errors[0].contains("canary"),
                "{errors:?}"
            );
        }
    }
}
