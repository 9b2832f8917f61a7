//! Turns PostgreSQL's statements into those for one shard.
//!
//! Most need only other table names, because a stored key begins with its tenant. Those that insert rows must also fill the
//! column `tenant`. They are edited here instead of being copied, so that each rule stays in one file.

use outboxd_core::{TableName, quoted};

use super::Shard;
use crate::postgres::Statements;
use crate::table::{Names, Statement, literal};

/// The names of the distributed tables, and of the objects that only Citus has.
pub(super) fn names(table: &TableName) -> Names {
    let mut names = Names::postgres(table);
    for part in ["tenant_key", "lock_shard", "tenant_in", "insert", "publish_for", "publish_citus", "unsupported"] {
        names.set(part, qualified(table, &table.derived(part)));
    }
    names.set("lock_shard_literal", literal(&qualified(table, &table.derived("lock_shard"))));
    names.set("last_index", quoted(&table.derived("last")));
    names
}

/// Adds the application's table to [`names`].
pub(super) fn names_beside(table: &TableName, colocate_with: &TableName) -> Names {
    let mut names = names(table);
    names.set("colocate_with_literal", literal(&qualified(colocate_with, colocate_with.table())));
    names
}

/// Writes `name` in the schema of `table`.
fn qualified(table: &TableName, name: &str) -> String {
    format!("{}.{}", quoted(table.schema_or_default()), quoted(name))
}

fn names_in(table: &TableName, shard: &Shard) -> Names {
    let mut names = names(table);
    names.set("distributed_literal", literal(&qualified(table, table.table())));
    names.set("control_everywhere", qualified(table, &table.derived("control")));
    names.set("shard", shard.id.to_string());
    // Producers cannot cancel.
    names.set("not_cancelled", "true".into());
    for (part, part_literal, name, id) in [
        ("table", "table_literal", table.table().to_owned(), shard.id),
        ("keys", "keys_literal", table.derived("keys"), shard.keys),
        ("interventions", "interventions_literal", table.derived("interventions"), shard.interventions),
        ("tallies", "tallies_literal", table.derived("tallies"), shard.tallies),
        ("control", "control_literal", table.derived("control"), shard.control),
    ] {
        let name = qualified(table, &format!("{name}_{id}"));
        names.set(part_literal, literal(&name));
        names.set(part, name);
    }
    names
}

/// The names of a shard's indexes, given those of a plain outbox.
pub(crate) fn indexes(table: &TableName, shard: &Shard, plain: Vec<String>) -> Vec<String> {
    plain.into_iter().chain([table.derived("last")]).map(|name| format!("{name}_{}", shard.id)).collect()
}

pub(crate) fn of_shard(table: &TableName, shard: &Shard) -> Statements {
    let mut sql = Statements::new(&names_in(table, shard));
    edit_keys(&mut sql);
    edit_new_messages(&mut sql);
    edit_records(&mut sql);
    // Handlers get the key as it was published.
    for claim in [&mut sql.claim, &mut sql.claim_by_key] {
        claim.edit(|text| replace(text, "    m.key,\n", "    substr(m.key, strpos(m.key, '/') + 1) as key,\n"));
    }
    // Only Citus can write all copies of a reference table.
    for switch in [&mut sql.pause, &mut sql.resume] {
        switch.edit(|text| replace(text, "{control}", "{control_everywhere}"));
    }
    sql.missing_insert.edit(|text| text.replace("{table_literal}", "{distributed_literal}"));
    // These only serve cancel and replace.
    for needless in [&mut sql.long_lease, &mut sql.purge_replacements] {
        needless.edit(|_| "select where false".into());
    }
    reject("schedules", [&mut sql.schedules, &mut sql.register_schedule, &mut sql.publish_tick]);
    reject(
        "customer endpoints",
        [
            &mut sql.endpoint_of_tenants,
            &mut sql.endpoint_targets,
            &mut sql.endpoint_show,
            &mut sql.endpoint_list,
            &mut sql.endpoint_health,
            &mut sql.endpoint_publish,
            &mut sql.endpoint_add,
            &mut sql.endpoint_update,
            &mut sql.endpoint_rotate,
            &mut sql.endpoint_disable,
            &mut sql.endpoint_enable,
            &mut sql.endpoint_delete,
            &mut sql.endpoint_grant,
            &mut sql.endpoint_counts,
        ],
    );
    sql
}

/// A key's row has the tenant of its messages, so that a split keeps them together.
fn edit_keys(sql: &mut Statements) {
    let upsert = |text: &str| {
        insert_also(
            &replace(text, "on conflict (topic, key)", "on conflict (topic, key, tenant)"),
            "tenant",
            "l.tenant",
        )
    };
    sql.read_turns.edit(|text| {
        let text = replace(text, "select d.id, d.topic,", "select d.tenant, d.id, d.topic,");
        insert_also(&replace(&text, "lane.number, k.place,", "o.tenant, lane.number, k.place,"), "tenant", "due.tenant")
    });
    sql.write_turns.edit(|text| {
        let text = replace(text, "select l.ctid as place,", "select l.tenant, l.ctid as place,");
        upsert(&replace(&text, "select k.place,", "select k.tenant, k.place,"))
    });
    for statement in [&mut sql.settle, &mut sql.settle_delete, &mut sql.free_discarded] {
        statement.edit(|text| upsert(&replace(text, "select l.topic, l.key,", "select l.tenant, l.topic, l.key,")));
    }
}

/// Follow-ups and copies belong to the tenant of their cause.
fn edit_new_messages(sql: &mut Statements) {
    sql.publish_drafts.edit(|text| {
        let key = "{tenant_key}(c.tenant::text, n.key)";
        let text = replace(text, "select m.id, m.lease_id", "select m.tenant, m.id, m.lease_id");
        let text = replace(&text, "n.topic, n.key,", &format!("n.topic, {key},"));
        insert_also(&text, "tenant, seq", &format!("c.tenant, {} + n.place", last_seq("n.topic", key)))
    });
    sql.publish_copies.edit(|text| {
        let text = replace(text, "select m.id, m.lease_id,", "select m.tenant, m.id, m.lease_id,");
        let text = replace(&text, "|| o.dedup_key,", "|| {tenant_key}(o.tenant::text, o.dedup_key),");
        insert_also(&text, "tenant, seq", &format!("o.tenant, {} + c.place", last_seq("c.topic", "o.key")))
    });
    sql.insert_copies.edit(|text| {
        let text = replace(text, "select m.key,", "select m.tenant, m.key,");
        insert_also(&text, "tenant, seq", &format!("o.tenant, {} + n.place", last_seq("n.copy ->> 'topic'", "o.key")))
    });
}

/// The `seq` that a key's new messages must exceed, as in the migration's insert function.
fn last_seq(topic: &str, key: &str) -> String {
    format!(
        "greatest((extract(epoch from statement_timestamp()) * 1000000)::bigint, (
            select p.seq from {{table}} as p
            where p.topic = {topic} and p.key = {key} and p.state <> 'delivered' and p.seq > 0
            order by p.seq desc
            limit 1
        ))"
    )
}

/// The audit log and the charts need some tenant of the shard. They keep the one that they have, so that their upserts
/// find the earlier rows.
fn edit_records(sql: &mut Statements) {
    let tenant = |own: &str| {
        format!(
            "coalesce((select tenant from {own} limit 1), (select tenant from {{table}} limit 1), {{tenant_in}}({{shard}}))"
        )
    };
    sql.keep.edit(|text| {
        let text = replace(text, "values ($1, now(), $2, $3, $4, $5, $6)", "select $1, now(), $2, $3, $4, $5, $6");
        let text = replace(&text, "on conflict (id)", "on conflict (id, tenant)");
        insert_also(&text, "tenant", &tenant("{interventions} where id = $1"))
    });
    sql.add_tallies.edit(|text| {
        let text = replace(text, "order by 1, 3, 4", "order by p.slot_ms, n.topic, n.cause");
        let text = replace(&text, "topic, cause) do update", "topic, cause, tenant) do update");
        insert_also(&text, "tenant", &format!("(select {})", tenant("{tallies}")))
    });
}

fn reject<const N: usize>(feature: &str, statements: [&mut Statement; N]) {
    for statement in statements {
        statement.edit(|_| format!("select {{unsupported}}({})", literal(feature)));
    }
}

/// The texts are constants, so the test below finds an edit that no longer fits its statement.
fn replace(text: &str, old: &str, new: &str) -> String {
    assert_eq!(text.matches(old).count(), 1, "{old:?} must occur once in: {text}");
    text.replace(old, new)
}

/// Adds columns to the front of a statement's `insert into … (…) select`.
fn insert_also(text: &str, columns: &str, values: &str) -> String {
    let (before, insert) = text.split_once("insert into ").expect("the statement inserts");
    let (table, rest) = insert.split_once('(').expect("the insert lists its columns");
    let select = if rest.contains("select distinct") { "select distinct" } else { "select" };
    let (old_columns, old_values) = rest.split_once(select).expect("the insert has a select");
    format!("{before}insert into {table}({columns}, {old_columns}{select} {values},{old_values}")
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
    fn a_claim_names_only_the_tables_of_its_shard_and_a_pause_goes_through_citus() {
        let sql = statements();

        let tables = sql.claim_by_key.split("\"shop\".").skip(1).filter_map(|rest| rest.split('"').nth(1));
        assert_eq!(BTreeSet::from_iter(tables), BTreeSet::from(["outbox_1", "outbox_control_5", "outbox_keys_2"]));
        assert!(sql.pause.contains(r#"insert into "shop"."outbox_control" as"#), "{}", *sql.pause);
    }

    #[test]
    fn every_insert_into_a_shard_fills_the_tenant() {
        let sql = statements();

        for statement in [
            &sql.read_turns,
            &sql.write_turns,
            &sql.settle,
            &sql.settle_delete,
            &sql.free_discarded,
            &sql.publish_drafts,
            &sql.publish_copies,
            &sql.insert_copies,
            &sql.keep,
            &sql.add_tallies,
        ] {
            let (_, insert) = statement.split_once("insert into ").unwrap();
            assert!(insert.split_once('(').unwrap().1.starts_with("tenant, "), "{insert}");
        }
    }
}
