//! Adapts PostgreSQL's statements to one shard, by filling their `{slots}` differently.
//!
//! The tables are distributed by the column `tenant`. Most statements need only the shard's table
//! names, because a stored key begins with its tenant. Statements that insert rows must also fill
//! `tenant`, and have slots for that, which are empty on plain PostgreSQL.

use outboxd_core::{TableName, quoted};

use super::Shard;
use crate::postgres::Statements;
use crate::statement::Names;
use crate::table::literal;

/// Each slot's name, its SQL on plain PostgreSQL, and its SQL on a shard.
const SLOTS: [(&str, &str, &str); 13] = [
    // A key's row has the tenant of its messages, so that splitting a shard keeps them together.
    ("tenant", "", "tenant, "),
    ("and_tenant", "", ", tenant"),
    // The same column, under each table alias that the statements use.
    ("l.tenant", "", "l.tenant, "),
    ("m.tenant", "", "m.tenant, "),
    ("o.tenant", "", "o.tenant, "),
    // A key is stored as `tenant/key`, and handlers get it without the tenant.
    ("published_key", "m.key", "substr(m.key, strpos(m.key, '/') + 1) as key"),
    // Follow-ups and copies belong to the tenant of the message that caused them.
    ("tenant_and_seq", "", "tenant, seq, "),
    // The keys of a follow-up, which the statements call a draft, and of a copy. The function
    // `tenant_key` puts the tenant in front of a key.
    ("draft_key", "n.key", "{tenant_key}(c.tenant::text, n.key)"),
    ("original_dedup_key", "o.dedup_key", "{tenant_key}(o.tenant::text, o.dedup_key)"),
    // Rows of the audit log and the rollups need a tenant, and any tenant of the shard will do.
    // They reuse that of the existing rows, so that their upserts find those rows.
    (
        "audit_tenant",
        "",
        "coalesce((select tenant from {interventions} where id = $1 limit 1), {any_tenant}), ",
    ),
    (
        "rollup_tenant",
        "",
        "(select coalesce((select tenant from {tallies} limit 1), {any_tenant})), ",
    ),
    // On a shard, `true` replaces the SQL that makes a claim commit asynchronously. A shard move
    // waits only for WAL that has been written, so it could miss such a claim.
    ("async_commit", include_str!("../sql/fragments/async_commit.sql"), "true"),
    // The control table as writes name it. It is a reference table, with a copy on each node.
    // `{control}` is the local copy, and `{distributed_control}` makes Citus update all copies.
    ("control_everywhere", "{control}", "{distributed_control}"),
];

/// The slots that supply the values for the columns in `{tenant_and_seq}`. Each has the SQL for a
/// new message's tenant, topic, key, and position in its batch.
const NEW_MESSAGES: [(&str, [&str; 4]); 3] = [
    ("draft_tenant_and_seq", ["c.tenant", "n.topic", "{draft_key}", "n.place"]),
    ("copy_tenant_and_seq", ["o.tenant", "c.topic", "o.key", "c.place"]),
    ("replayed_tenant_and_seq", ["o.tenant", "n.copy ->> 'topic'", "o.key", "n.place"]),
];

/// Fills the slots for an outbox that is not distributed.
pub(crate) fn set_plain_slots(names: &mut Names) {
    SLOTS.into_iter().for_each(|(slot, plain, _)| names.set_fragment(slot, plain));
    NEW_MESSAGES.into_iter().for_each(|(slot, _)| names.set(slot, ""));
}

/// The names of the distributed tables, and of the objects that only Citus has.
pub(super) fn names(table: &TableName) -> Names {
    let mut names = Names::postgres(table);
    // Citus plans a query differently if it also names a local table.
    names.reads_on_primary = false;
    for slot in ["tenant_key", "tenant_in", "insert", "publish_for", "publish_citus", "unsupported"]
    {
        names.set(slot, qualified(table, &table.derived(slot)));
    }
    names.set("last_index", quoted(&table.derived("last")));
    names
}

/// Adds the application's table to [`names`].
pub(super) fn names_with_colocation(table: &TableName, colocate_with: &TableName) -> Names {
    let mut names = names(table);
    names.set("colocate_with_literal", literal(&qualified(colocate_with, colocate_with.table())));
    names
}

/// Returns `name`, quoted and qualified with the schema of `table`.
fn qualified(table: &TableName, name: &str) -> String {
    format!("{}.{}", quoted(table.schema_or_default()), quoted(name))
}

/// Returns the values of all slots for one shard.
fn shard_names(table: &TableName, shard: &Shard) -> Names {
    let mut names = names(table);
    names.set("distributed_control", qualified(table, &table.derived("control")));
    names.set("shard", shard.id.to_string());
    // Producers can't cancel messages on Citus.
    names.set("not_cancelled", "true");
    // Two arguments for `coalesce`: the tenant of any message, or else one that the function
    // `tenant_in` finds for this shard.
    names.set_fragment("any_tenant", "(select tenant from {table} limit 1), {tenant_in}({shard})");
    // Each table has its own shard ID, which is appended to its name, as in `outbox_keys_102040`.
    for (slot, name, id) in [
        ("table", table.table().to_owned(), shard.id),
        ("keys", table.derived("keys"), shard.keys),
        ("interventions", table.derived("interventions"), shard.interventions),
        ("tallies", table.derived("tallies"), shard.tallies),
        ("control", table.derived("control"), shard.control),
    ] {
        names.set(slot, qualified(table, &format!("{name}_{id}")));
    }
    SLOTS.into_iter().for_each(|(slot, _, on_shard)| names.set_fragment(slot, on_shard));
    // A new `seq` must exceed those of its key, as in the migration's insert function. It is the
    // time in microseconds or the key's highest `seq`, whichever is greater, plus the position.
    for (slot, [tenant, topic, key, position]) in NEW_MESSAGES {
        let values = names.render(&format!(
            "{tenant}, greatest((extract(epoch from statement_timestamp()) * 1000000)::bigint, (
                select p.seq from {{table}} as p
                where p.topic = {topic} and p.key = {key} and p.state <> 'delivered' and p.seq > 0
                order by p.seq desc
                limit 1
            )) + {position}, "
        ));
        names.set(slot, &*values);
    }
    names
}

/// The names of a shard's indexes, given those of a plain outbox. On Citus there is also the index
/// `last`, which finds a key's highest `seq`.
pub(crate) fn indexes(table: &TableName, shard: &Shard, plain: Vec<String>) -> Vec<String> {
    plain
        .into_iter()
        .chain([table.derived("last")])
        .map(|name| format!("{name}_{}", shard.id))
        .collect()
}

/// Returns the statements for one shard. Those of features that Citus doesn't support do nothing,
/// or fail.
pub(crate) fn of_shard(table: &TableName, shard: &Shard) -> Statements {
    let mut sql = Statements::new(&shard_names(table, shard));
    let common = &mut sql.common;
    // These only serve cancel and replace.
    for statement in
        [&mut sql.record_long_lease, &mut common.purge_replace_keys, &mut common.erase_replace_keys]
    {
        statement.replace("select where false");
    }
    // The function `unsupported` raises an error that names the feature.
    for statement in
        [&mut common.list_schedules, &mut common.register_schedule, &mut common.record_tick]
    {
        statement.replace("select {unsupported}('schedules')");
    }
    for statement in [
        &mut common.endpoints_of_tenants,
        &mut common.endpoints_with_secrets,
        &mut common.show_endpoint,
        &mut common.list_endpoints,
        &mut common.record_endpoint_health,
        &mut common.publish_endpoint_message,
        &mut common.add_endpoint,
        &mut common.update_endpoint,
        &mut common.write_endpoint_secrets,
        &mut common.mark_endpoint_notified,
        &mut common.endpoints_to_seal,
        &mut common.endpoints_by_key,
        &mut common.disable_endpoint,
        &mut common.enable_endpoint,
        &mut common.delete_endpoint,
        &mut common.endpoint_counts,
        &mut common.failing_tenants,
        &mut common.pause_key,
    ] {
        statement.replace("select {unsupported}('customer endpoints')");
    }
    sql
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    fn statements() -> Statements {
        let shard = Shard { id: 1, keys: 2, interventions: 3, tallies: 4, control: 5 };
        of_shard(&TableName::parse("shop.outbox").unwrap(), &shard)
    }

    #[test]
    fn a_claim_uses_only_its_shards_tables_and_a_pause_goes_through_citus() {
        let sql = statements();

        let tables =
            sql.take_keys.split("\"shop\".").skip(1).filter_map(|rest| rest.split('"').nth(1));
        assert_eq!(
            BTreeSet::from_iter(tables),
            BTreeSet::from(["outbox_1", "outbox_control_5", "outbox_keys_2"])
        );
        assert!(
            sql.pause_topic.contains(r#"insert into "shop"."outbox_control" as"#),
            "{}",
            *sql.pause_topic
        );
    }

    #[test]
    fn every_insert_into_a_shard_fills_the_tenant() {
        let sql = statements();

        for statement in [
            &sql.take_keys,
            &sql.settle,
            &sql.settle_delete,
            &sql.free_discarded_slots,
            &sql.publish_follow_ups,
            &sql.publish_copies,
            &sql.insert_replay_copies,
            &sql.write_audit_entry,
            &sql.add_rollups,
        ] {
            let (_, insert) = statement.split_once("insert into ").unwrap();
            assert!(insert.split_once('(').unwrap().1.starts_with("tenant,"), "{insert}");
        }
    }
}
