-- Written by 00921a6, and migrated by d80ab875 without --enable-features. Don't edit this file: see ../README.md.
-- sent /ledger blocked-1 01a2f54b-38ac-7954-b463-95f16211b21c
-- sent /ledger in-flight-1 01a2f54b-3a7a-77e8-8305-0af6da5ddf47
-- sent /ledger retrying-1 01a2f54b-38ad-795d-9277-e28c0b30a25b
-- sent /orders dead 01a2f54b-38a6-7dc6-9bf7-a4ef453bc7a6
-- sent /orders delivered 01a2f54b-38a4-73a0-81d3-d354cec4f1f5
-- sent /orders discarded 01a2f54b-38a6-726e-848f-273db989d9b9
-- sent /orders expired 01a2f54b-38ab-7fdd-aead-ef47a0c82687
-- sent /orders in-flight 01a2f54b-3a6a-789c-9b47-1e4f0351c691
-- sent /orders retrying 01a2f54b-38a5-7c78-bb2f-71a396c87424
-- sent /quotas throttled-1 01a2f54b-38ba-7827-97b0-1271d08adbac

pragma journal_mode = wal;
begin;
CREATE TABLE "outbox_versions" (
    version integer primary key,
    -- The oldest schema version whose binaries work on this one.
    works_with integer not null,
    applied_at integer not null default (cast(round((julianday('now') - 2440587.5) * 86400000) as integer))
);
insert into outbox_versions (rowid, version, works_with, applied_at) values (1, 1, 1, 1799411675229);
insert into outbox_versions (rowid, version, works_with, applied_at) values (2, 2, 1, 1799411675229);
insert into outbox_versions (rowid, version, works_with, applied_at) values (3, 3, 1, 1799411675234);
insert into outbox_versions (rowid, version, works_with, applied_at) values (4, 4, 1, 1799411675235);
insert into outbox_versions (rowid, version, works_with, applied_at) values (5, 5, 1, 1799411678418);
insert into outbox_versions (rowid, version, works_with, applied_at) values (6, 6, 1, 1799411678418);
insert into outbox_versions (rowid, version, works_with, applied_at) values (7, 7, 1, 1799411678418);
insert into outbox_versions (rowid, version, works_with, applied_at) values (8, 8, 1, 1799411678418);
CREATE TABLE "outbox" (
    -- UUID version 7: milliseconds, then random bits.
    id text primary key not null default (
        substr(printf('%012x', cast(round((julianday('now') - 2440587.5) * 86400000) as integer)), 1, 8)
        || '-' || substr(printf('%012x', cast(round((julianday('now') - 2440587.5) * 86400000) as integer)), 9, 4)
        || '-7' || substr(lower(hex(randomblob(2))), 2)
        || '-' || substr('89ab', 1 + (random() & 3), 1) || substr(lower(hex(randomblob(2))), 2)
        || '-' || lower(hex(randomblob(6)))
    ) check (typeof(id) = 'text' and length(id) = 36),
    topic text not null check (typeof(topic) = 'text' and topic <> '' and instr(topic, char(0)) = 0),
    key text check (key is null or (typeof(key) = 'text' and instr(key, char(0)) = 0)),
    -- JSON, as the producer wrote it.
    payload text not null check (json_valid(payload)),
    headers text not null default '{}' check (json_valid(headers) and json_type(headers) = 'object'),
    dedup_key text check (dedup_key is null or (typeof(dedup_key) = 'text' and instr(dedup_key, char(0)) = 0)),
    state text not null default 'pending' check (state in ('pending', 'processing', 'held', 'delivered', 'dead')),
    attempts integer not null default 0 check (typeof(attempts) = 'integer' and attempts >= 0),
    -- When a pending message is due, and when the lease of a processing one ends: one index serves both.
    available_at integer not null default (cast(round((julianday('now') - 2440587.5) * 86400000) as integer))
        check (typeof(available_at) = 'integer'),
    lease_id text,
    -- Leases that were lost without a settle.
    lapses integer not null default 0 check (typeof(lapses) = 'integer' and lapses >= 0),
    last_error text,
    reason text,
    expires_at integer check (expires_at is null or typeof(expires_at) = 'integer'),
    created_at integer not null default (cast(round((julianday('now') - 2440587.5) * 86400000) as integer))
        check (typeof(created_at) = 'integer'),
    delivered_at integer,
    dead_at integer,
    -- The last 20 attempts.
    history text not null default '[]' check (json_valid(history) and json_type(history) = 'array')
, checkpoint blob);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (1, '01a2f54b-38a4-73a0-81d3-d354cec4f1f5', 'orders', null, '{"name": "delivered",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', 'order-1', 'delivered', 1, 1799411687375, null, 0, null, null, null, 1799411677348, 1799411677422, null, '[{"attempt":1,"digest":"4bcfd61d63d9c50f91d3ba38ada2cd6f49661056268dc0b37514ad67fcfd6d1b","http_status":200,"response":"status 200 for delivered","result":"delivered","took_ms":30,"at_ms":1799411677422}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (2, '01a2f54b-38a5-7c78-bb2f-71a396c87424', 'orders', null, '{"name": "retrying",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"region": "Zürich"}', null, 'pending', 1, 1799411737432, null, 0, 'answered 500: status 500 for retrying', 'retry', null, 1799411677349, null, null, '[{"attempt":1,"digest":"4bcfd61d63d9c50f91d3ba38ada2cd6f49661056268dc0b37514ad67fcfd6d1b","error":"answered 500: status 500 for retrying","http_status":500,"reason":"retry","response":"status 500 for retrying","result":"retry","took_ms":34,"at_ms":1799411677432}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (3, '01a2f54b-38a6-7dc6-9bf7-a4ef453bc7a6', 'orders', null, '{"name": "dead",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"region": "Zürich"}', null, 'dead', 1, 1799411687375, null, 0, 'answered 410: status 410 for dead', 'cancelled', null, 1799411677350, null, 1799411677432, '[{"attempt":1,"digest":"4bcfd61d63d9c50f91d3ba38ada2cd6f49661056268dc0b37514ad67fcfd6d1b","error":"answered 410: status 410 for dead","http_status":410,"reason":"cancelled","response":"status 410 for dead","result":"dead","took_ms":22,"at_ms":1799411677432}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (4, '01a2f54b-38a6-726e-848f-273db989d9b9', 'orders', null, '{"name": "discarded",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"region": "Zürich"}', null, 'dead', 1, 1799411687375, null, 0, 'discarded by a person', 'discarded', null, 1799411677350, null, 1799411677724, '[{"attempt":1,"digest":"4bcfd61d63d9c50f91d3ba38ada2cd6f49661056268dc0b37514ad67fcfd6d1b","error":"answered 410: status 410 for discarded","http_status":410,"reason":"cancelled","response":"status 410 for discarded","result":"dead","took_ms":27,"at_ms":1799411677422}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (5, '01a2f54b-38ab-7fdd-aead-ef47a0c82687', 'orders', null, '{"name": "expired",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'delivered', 1, 1799411687441, null, 0, null, null, 1799411677454, 1799411677355, 1799411677462, null, '[{"attempt":1,"digest":"4bcfd61d63d9c50f91d3ba38ada2cd6f49661056268dc0b37514ad67fcfd6d1b","http_status":200,"response":"status 200 for expired","result":"delivered","took_ms":13,"at_ms":1799411677462}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (6, '01a2f54b-38ac-7954-b463-95f16211b21c', 'ledger', 'Zoë', '{"name": "blocked-1",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'dead', 1, 1799411687431, null, 0, 'answered 410: status 410 for blocked-1', 'cancelled', null, 1799411677356, null, 1799411677473, '[{"attempt":1,"digest":"fb00feffa2948bd311f504c31f52beb2885eaafa752b3a77df162807598a65b1","error":"answered 410: status 410 for blocked-1","http_status":410,"reason":"cancelled","response":"status 410 for blocked-1","result":"dead","took_ms":24,"at_ms":1799411677473}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (7, '01a2f54b-38ac-7bcc-80e5-08282c9d282c', 'ledger', 'Zoë', '{"name": "blocked-2",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'held', 0, 1799411677355, null, 0, null, null, null, 1799411677356, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (8, '01a2f54b-38ac-7856-8fcb-fb2c8128bc19', 'ledger', 'Zoë', '{"name": "blocked-3",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'held', 0, 1799411677355, null, 0, null, null, null, 1799411677356, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (9, '01a2f54b-38ad-795d-9277-e28c0b30a25b', 'ledger', 'retrying', '{"name": "retrying-1",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'pending', 1, 1799411737479, null, 0, 'answered 500: status 500 for retrying-1', 'retry', null, 1799411677357, null, null, '[{"attempt":1,"digest":"fb00feffa2948bd311f504c31f52beb2885eaafa752b3a77df162807598a65b1","error":"answered 500: status 500 for retrying-1","http_status":500,"reason":"retry","response":"status 500 for retrying-1","result":"retry","took_ms":26,"at_ms":1799411677479}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (10, '01a2f54b-38ad-7478-935b-0b0c081e885b', 'ledger', 'retrying', '{"name": "retrying-2",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'held', 0, 1799411677357, null, 0, null, null, null, 1799411677357, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (11, '01a2f54b-38ba-7827-97b0-1271d08adbac', 'quotas', 'throttled', '{"name": "throttled-1",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'pending', 1, 1799411737479, null, 0, 'answered 429: status 429 for throttled-1', 'retry', null, 1799411677370, null, null, '[{"attempt":1,"digest":"44cf3bd44216681c40ff892a0c64ccc2d56779219f069fb48a2bb71e009c84da","error":"answered 429: status 429 for throttled-1","http_status":429,"reason":"retry","response":"status 429 for throttled-1","result":"retry","took_ms":22,"at_ms":1799411677479}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (12, '01a2f54b-3a6a-789c-9b47-1e4f0351c691', 'orders', null, '{"name": "in-flight",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'processing', 1, 1799411687829, '4835f7c9a73661dde9bf67a23f411ff3', 0, null, null, null, 1799411677802, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (13, '01a2f54b-3a7a-77e8-8305-0af6da5ddf47', 'ledger', 'in-flight', '{"name": "in-flight-1",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'processing', 1, 1799411687837, '7a1fda15ff11608a89338f9ab2db0ac9', 0, null, null, null, 1799411677818, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (14, '01a2f54b-3a82-72b6-af9a-887e7d08a1c2', 'ledger', 'in-flight', '{"name": "in-flight-2",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'held', 0, 1799411677815, null, 0, null, null, null, 1799411677826, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (15, '01a2f54b-3bc8-7779-9628-e477061add52', 'orders', 'customer-7', '{"name": "waiting",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"region": "Zürich"}', null, 'pending', 0, 1799411678150, null, 0, null, null, 4953011678150, 1799411678152, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (16, '01a2f54b-3bc9-76bd-afe6-8e7fce8f5215', 'orders', null, '{"name": "delayed",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'pending', 0, 4953011678152, null, 0, null, null, null, 1799411678153, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (17, '01a2f54b-3bcf-7b24-883a-e503947553e1', 'reports', null, '{"name": "paused",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'pending', 0, 1799411678154, null, 0, null, null, null, 1799411678159, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (18, '01a2f54b-3bd0-7d14-b4f0-985cf7d82ce7', 'ledger', 'Zoë', '{"name": "blocked-4",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'pending', 0, 1799411678159, null, 0, null, null, null, 1799411678160, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (19, '01a2f54b-3bd1-7e9d-9cfe-638fc7385995', 'ledger', 'waiting', '{"name": "waiting-1",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'pending', 0, 1799411678160, null, 0, null, null, null, 1799411678161, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (20, '01a2f54b-3bd1-7ec6-abb6-cece4d03759e', 'ledger', 'waiting', '{"name": "waiting-2",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'pending', 0, 1799411678160, null, 0, null, null, null, 1799411678161, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (21, '01a2f54b-3bd2-79e0-9f59-30f9093a0a44', 'ledger', 'waiting', '{"name": "waiting-3",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'pending', 0, 1799411678160, null, 0, null, null, null, 1799411678162, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (22, '01a2f54b-3bd7-74a7-bd9b-905d74aa4924', 'quotas', 'throttled', '{"name": "throttled-2",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'pending', 0, 1799411678166, null, 0, null, null, null, 1799411678167, null, null, '[]', null);
CREATE TABLE "outbox_control" (
    topic text not null,
    key text not null default '',
    paused_at integer,
    primary key (topic, key)
) without rowid;
insert into outbox_control (topic, key, paused_at) values ('reports', '', 1799411677763);
CREATE TABLE "outbox_keys" (
    topic text not null,
    key text not null,
    -- The only message of the key that may be claimed: it waits for its attempt or a retry, is being processed, or is dead and
    -- blocks the key. Null: the next one is to be chosen.
    head text,
    -- Since when it is null.
    free_at integer not null, turns text not null default '[]', failures integer not null default 0, cause text,
    primary key (topic, key)
);
insert into outbox_keys (rowid, topic, key, head, free_at, turns, failures, cause) values (1, 'ledger', 'Zoë', '01a2f54b-38ac-7954-b463-95f16211b21c', 1799411677388, '[]', 0, null);
insert into outbox_keys (rowid, topic, key, head, free_at, turns, failures, cause) values (2, 'ledger', 'retrying', '01a2f54b-38ad-795d-9277-e28c0b30a25b', 1799411677388, '[]', 1, null);
insert into outbox_keys (rowid, topic, key, head, free_at, turns, failures, cause) values (3, 'quotas', 'throttled', null, 1799411737478, '[]', 5, 'retry-after');
insert into outbox_keys (rowid, topic, key, head, free_at, turns, failures, cause) values (4, 'ledger', 'in-flight', '01a2f54b-3a7a-77e8-8305-0af6da5ddf47', 1799411677834, '[]', 0, null);
CREATE TABLE "outbox_interventions" (
    id text primary key,
    made_at integer not null,
    who text not null,
    via text not null,
    action text not null,
    what text not null,
    changed integer,
    -- The list reads this index backwards.
    unique (made_at, id)
) without rowid;
CREATE TABLE "outbox_tallies" (
    slot_ms integer not null,
    slot integer not null,
    topic text not null,
    -- The cause of the failed attempts; empty beside the other numbers.
    cause text not null,
    delivered integer not null,
    failed integer not null,
    waited_ms integer not null,
    primary key (slot_ms, slot, topic, cause)
) without rowid;
CREATE TABLE "outbox_replacements" (
    topic text not null,
    replace_key text not null,
    -- The latest message.
    message_id text,
    -- An earlier message that reached its maximum wait, and is left for the relay.
    spared_id text,
    -- The start of the maximum wait.
    first_at integer not null default 0,
    -- When the latest message is due, and whether the maximum wait decided that.
    due_at integer not null default 0,
    is_forced integer not null default 0,
    -- Variables of the trigger below.
    last_state text,
    spared_state text,
    old_spared_id text,
    primary key (topic, replace_key)
) without rowid;
CREATE TABLE "outbox_cancelled" (
    id text primary key,
    outcome text not null
) without rowid;
CREATE TABLE "outbox_cancel" (topic, key, id, slot integer primary key default 0) without rowid;
CREATE TABLE "outbox_replace" (topic, replace_key, payload, key, headers, delay_ms, max_wait_ms, expires_ms, dedup_key, slot integer primary key default 0) without rowid;
CREATE TABLE "outbox_schedules" (
    name text primary key,
    -- The cron expression and time zone, and when they were registered.
    timetable text not null,
    since_ms integer not null,
    last_tick_ms integer
) without rowid;
CREATE TABLE "outbox_publish_binary" (topic, payload, content_type, key, headers, dedup_key, delay_ms, expires_ms, slot integer primary key default 0) without rowid;
CREATE TABLE "outbox_endpoints" (
    id text primary key,
    tenant text not null,
    -- Numbers a tenant's endpoints from 1, up to the limit.
    slot integer not null,
    url text not null,
    -- A JSON array and a JSON object.
    topics text not null default '["*"]',
    headers text not null default '{}',
    secret text not null,
    -- After a rotation, it signs too until it expires.
    previous_secret text,
    previous_secret_expires_at integer,
    state text not null default 'enabled' check (state in ('enabled', 'disabled')),
    disabled_at integer,
    disabled_reason text,
    -- The first failure since the last success. It stays while the endpoint is disabled.
    failing_since integer,
    last_error text,
    -- Rises when the URL or the state changes, so that the result of an earlier attempt cannot disable the endpoint.
    revision integer not null default 1,
    created_at integer not null default (cast(round((julianday('now') - 2440587.5) * 86400000) as integer)),
    updated_at integer not null default (cast(round((julianday('now') - 2440587.5) * 86400000) as integer)),
    unique (tenant, slot)
) without rowid;
CREATE TABLE "outbox_limits" (
    name text primary key,
    revision integer not null,
    relay_shares text not null
) without rowid;
CREATE TABLE "outbox_endpoint_call" (
    action,
    tenant text,
    id not null on conflict replace default (
        'ep_' || printf('%012x', cast(round((julianday('now') - 2440587.5) * 86400000) as integer)) || '7' || substr(lower(hex(randomblob(10))), 2)
    ),
    url,
    topics,
    headers,
    secret not null on conflict replace default ('whsec_' || substr('ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/', 1 + (random() & 63), 1)
        || substr('ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/', 1 + (random() & 63), 1)
        || substr('ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/', 1 + (random() & 63), 1)
        || substr('ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/', 1 + (random() & 63), 1)
        || substr('ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/', 1 + (random() & 63), 1)
        || substr('ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/', 1 + (random() & 63), 1)
        || substr('ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/', 1 + (random() & 63), 1)
        || substr('ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/', 1 + (random() & 63), 1)
        || substr('ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/', 1 + (random() & 63), 1)
        || substr('ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/', 1 + (random() & 63), 1)
        || substr('ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/', 1 + (random() & 63), 1)
        || substr('ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/', 1 + (random() & 63), 1)
        || substr('ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/', 1 + (random() & 63), 1)
        || substr('ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/', 1 + (random() & 63), 1)
        || substr('ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/', 1 + (random() & 63), 1)
        || substr('ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/', 1 + (random() & 63), 1)
        || substr('ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/', 1 + (random() & 63), 1)
        || substr('ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/', 1 + (random() & 63), 1)
        || substr('ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/', 1 + (random() & 63), 1)
        || substr('ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/', 1 + (random() & 63), 1)
        || substr('ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/', 1 + (random() & 63), 1)
        || substr('ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/', 1 + (random() & 63), 1)
        || substr('ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/', 1 + (random() & 63), 1)
        || substr('ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/', 1 + (random() & 63), 1)
        || substr('ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/', 1 + (random() & 63), 1)
        || substr('ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/', 1 + (random() & 63), 1)
        || substr('ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/', 1 + (random() & 63), 1)
        || substr('ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/', 1 + (random() & 63), 1)
        || substr('ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/', 1 + (random() & 63), 1)
        || substr('ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/', 1 + (random() & 63), 1)
        || substr('ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/', 1 + (random() & 63), 1)
        || substr('ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/', 1 + (random() & 63), 1)),
    grace_ms,
    reason,
    message_id not null default (
        substr(printf('%012x', cast(round((julianday('now') - 2440587.5) * 86400000) as integer)), 1, 8)
        || '-' || substr(printf('%012x', cast(round((julianday('now') - 2440587.5) * 86400000) as integer)), 9, 4)
        || '-7' || substr(lower(hex(randomblob(2))), 2)
        || '-' || substr('89ab', 1 + (random() & 3), 1) || substr(lower(hex(randomblob(2))), 2)
        || '-' || lower(hex(randomblob(6)))
    ),
    slot integer primary key default 0
) without rowid;
CREATE INDEX "outbox_due" on "outbox" (topic, available_at, id) where state in ('pending', 'processing');
CREATE UNIQUE INDEX "outbox_dedup" on "outbox" (dedup_key, topic) where dedup_key is not null;
CREATE INDEX "outbox_delivered" on "outbox" (delivered_at) where state = 'delivered';
CREATE INDEX "outbox_dead" on "outbox" (dead_at) where state = 'dead';
CREATE INDEX "outbox_waiting" on "outbox" (topic, key) where key is not null and state in ('pending', 'held');
CREATE INDEX "outbox_free" on "outbox_keys" (topic, free_at, key) where head is null;
CREATE INDEX "outbox_held" on "outbox" (topic, key) where state = 'held';
CREATE TRIGGER "outbox_ids" after insert on "outbox"
when new.id <> lower(new.id) or not (
    lower(new.id) not glob '*[^0-9a-f-]*' and length(replace(new.id, '-', '')) = 32 and substr(new.id, 9, 1) || substr(new.id, 14, 1) || substr(new.id, 19, 1) || substr(new.id, 24, 1) = '----'
)
begin
    select raise(abort, 'the id of an outbox message must be a UUID') where not (
        lower(new.id) not glob '*[^0-9a-f-]*' and length(replace(new.id, '-', '')) = 32 and substr(new.id, 9, 1) || substr(new.id, 14, 1) || substr(new.id, 19, 1) || substr(new.id, 24, 1) = '----'
    );
    -- Published a second time: the first one counts, and the second is dropped without an error.
    delete from "outbox"
    where rowid = new.rowid
        and new.id <> lower(new.id)
        and exists (select 1 from "outbox" as other where other.id = lower(new.id));
    update "outbox" set id = lower(id) where rowid = new.rowid;
end;
CREATE TRIGGER "outbox_names" after insert on "outbox"
when length(cast(new.topic as blob)) > 1048576 or length(cast(new.key as blob)) > 1048576
begin
    select raise(abort, 'the topic and the key of an outbox message may have 1 MiB each');
end;
CREATE TRIGGER "outbox_on_publish_binary" after insert on "outbox_publish_binary"
begin
    delete from "outbox_publish_binary";
    select raise(abort, 'publishing binary payloads is not enabled: stop all older relays, then run "outboxd migrate --enable-features"')
    where (select max(works_with) from "outbox_versions") < 6;
    select raise(abort, 'the content type is invalid; use a media type such as application/x-protobuf')
    from (select substr(new.content_type, 1, instr(new.content_type || ';', ';') - 1) as essence)
    where (
        essence glob '[^/]*/[^/]*'
        and essence not glob '*/*/*'
        and essence not glob '*[^A-Za-z0-9!#$&^_.+/-]*'
        and new.content_type not glob '*[^ -z|~]*'
        and instr(new.content_type, char(0)) = 0
        and length(new.content_type) <= 255
    ) is not 1;
    select raise(abort, 'the payload is null; pass an empty blob for an empty payload') where new.payload is null;
    insert into "outbox" (topic, key, payload, headers, dedup_key, available_at, expires_at)
    values (
        new.topic, new.key, '"hex:' || hex(new.payload) || '"',
        json_set(coalesce(new.headers, '{}'), '$."outboxd-content-type"', new.content_type), new.dedup_key,
        cast(round((julianday('now') - 2440587.5) * 86400000) as integer) + coalesce(new.delay_ms, 0),
        cast(round((julianday('now') - 2440587.5) * 86400000) as integer) + new.expires_ms
    )
    on conflict do nothing;
end;
CREATE TRIGGER "outbox_on_cancel" after insert on "outbox_cancel"
begin
    delete from "outbox_cancel";
    select raise(abort, 'cancel is not enabled: stop all older relays, then run "outboxd migrate --enable-features"')
    where (select max(works_with) from "outbox_versions") < 6;
    select raise(abort, 'cancel needs a topic and a key, or a message ID alone')
    where (new.topic is null) <> (new.key is null) or (new.topic is null) = (new.id is null);
    delete from "outbox_cancelled";
    insert into "outbox_cancelled" (id, outcome)
    select id, case when state = 'processing' then 'in_flight' when attempts > 0 or reason is not null then 'attempted' else 'cancelled' end
    from "outbox"
    where rowid in (
        with all_copy_topics as (
            -- The topics in which fan-out copies may be waiting or in flight, each with the topic of their originals. It skips from topic
-- to topic in two indexes.
with recursive live (topic) as (
    select min(topic) from "outbox" where state in ('pending', 'processing')
    union all
    select (select min(m.topic) from "outbox" as m where m.state in ('pending', 'processing') and m.topic > live.topic)
    from live
    where live.topic is not null
),
held (topic) as (
    select min(topic) from "outbox" where state = 'held'
    union all
    select (select min(m.topic) from "outbox" as m where m.state = 'held' and m.topic > held.topic)
    from held
    where held.topic is not null
)
select topic, substr(topic, instr(topic, '/') + 1) as original
from (select topic from live union select topic from held)
where instr(topic, '/') > 0
        ),
        topics (topic) as (
            select new.topic where new.topic is not null
            union all
            select topic from all_copy_topics where original = new.topic
        ),
        copy_topics (topic) as (
            select topic
            from all_copy_topics
            where new.id is not null
                and coalesce((
                    select o.state = 'delivered' and original in (o.topic, '@endpoints') from "outbox" as o where o.id = lower(new.id)
                ), 1)
            union all
            select topic from all_copy_topics where new.id is null and original = '@endpoints'
        )
        select m.rowid
        from topics as t
        cross join "outbox" as m
        where m.topic = t.topic
            and m.key = new.key
            and m.state in ('pending', 'held')
            and (m.topic = new.topic or json_extract(m.headers, '$."outboxd-original"') is not null)
        union all
        select m.rowid
        from topics as t
        cross join "outbox" as m
        where m.topic = t.topic
            and m.key = new.key
            and m.state in ('pending', 'processing')
            and +m.state = 'processing'
            and m.available_at <= -- No index finds messages in flight by key, since it would slow down claims. Their due time is the end of their lease, which
-- is at most five minutes away unless a relay has recorded a longer one.
(
    select case count(*) when 0 then cast(round((julianday('now') - 2440587.5) * 86400000) as integer) + 300000 else 9e18 end
    from "outbox_control" as c
    where c.topic = '' and c.key = 'long lease'
)
            and (m.topic = new.topic or json_extract(m.headers, '$."outboxd-original"') is not null)
        union all
        select m.rowid from "outbox" as m where m.id = lower(new.id) and m.state not in ('delivered', 'dead')
        union all
        select place
        from (
            select m.rowid as place, m.headers
            from copy_topics as t
            cross join "outbox" as m
            where m.topic = t.topic and m.state in ('pending', 'processing')
            union all
            select m.rowid, m.headers from copy_topics as t cross join "outbox" as m where m.topic = t.topic and m.state = 'held'
        )
        where lower(new.id) in (json_extract(headers, '$."outboxd-original"'), json_extract(headers, '$."outboxd-via"'))
            or lower(new.id) = json_extract(headers, '$."outboxd-stable-id"')
            or json_extract(headers, '$."outboxd-key"') = cast(new.key as text)
                and json_extract(headers, '$."outboxd-topic"') = cast(new.topic as text)
    );
    -- A follow-up's key has at most 255 bytes.
    insert into "outbox_control" (topic, key)
    select topic, key
    from (
        with found as (
            select
                id, topic, state, json_extract(headers, '$."outboxd-series"') as series,
                case when topic <> new.topic then json_extract(headers, '$."outboxd-original"') end as original
            from "outbox"
            where id in (select id from "outbox_cancelled")
        )
        select topic, id || iif(state = 'processing', '', ' deleted') as key from found
        union all
        select new.topic, original || ' copied' from found where length(original) = 36
        union all
        select topic, id || ' copied' from "outbox" where id = lower(new.id) and state = 'delivered' and exists (select 1 from found)
        union all
        select new.topic, coalesce(series, original, id) || ' ' || new.key || ' series'
        from found
        where state = 'processing' and length(coalesce(series, original, id)) = 36 and length(cast(new.key as blob)) <= 255
    )
    where true
    on conflict do nothing;
    delete from "outbox" where id in (select id from "outbox_cancelled" where outcome <> 'in_flight');
    -- A cancelled message must not suppress a new one as its duplicate.
    update "outbox" set dedup_key = null where id in (select id from "outbox_cancelled") and +dedup_key is not null;
end;
CREATE TRIGGER "outbox_on_replace" after insert on "outbox_replace"
begin
    delete from "outbox_replace";
    select raise(abort, 'replace is not enabled: stop all older relays, then run "outboxd migrate --enable-features"')
    where (select max(works_with) from "outbox_versions") < 6;
    select raise(abort, 'replace needs a topic and a replace key') where coalesce(new.topic, '') = '' or coalesce(new.replace_key, '') = '';
    select raise(abort, 'a replace key cannot be combined with a dedup key; use one of them') where new.dedup_key is not null;
    select raise(abort, 'max_wait is negative') where new.max_wait_ms < 0;
    insert into "outbox_replacements" (topic, replace_key) values (new.topic, new.replace_key) on conflict do nothing;
    update "outbox_replacements"
    set last_state = (
            select case when m.state in ('processing', 'delivered') then 'started' when m.attempts > 0 or m.state = 'dead' then 'failed' else 'new' end
            from "outbox" as m
            where m.id = message_id
        ),
        spared_state = (
            select case when m.state in ('processing', 'delivered') then 'started' when m.attempts > 0 or m.state = 'dead' then 'failed' else 'new' end
            from "outbox" as m
            where m.id = spared_id
        ),
        old_spared_id = spared_id
    where topic = new.topic and replace_key = new.replace_key;
    -- From here on, due_at is the current time until it gets its new value.
    update "outbox_replacements"
    set spared_id = case
            when spared_state = 'new' then spared_id
            when is_forced and due_at <= cast(round((julianday('now') - 2440587.5) * 86400000) as integer) and last_state is not 'failed' then message_id
            when spared_state is not 'failed' then spared_id
        end,
        due_at = cast(round((julianday('now') - 2440587.5) * 86400000) as integer)
    where topic = new.topic and replace_key = new.replace_key;
    update "outbox_replacements"
    set first_at = due_at
    where topic = new.topic and replace_key = new.replace_key and (last_state is not 'new' or spared_id is message_id);
    update "outbox_replacements"
    set is_forced = coalesce(first_at + new.max_wait_ms <= due_at + coalesce(new.delay_ms, 0), 0),
        due_at = case
            when first_at + new.max_wait_ms <= due_at + coalesce(new.delay_ms, 0) then first_at + new.max_wait_ms
            when new.delay_ms + 0 > 0 then due_at + new.delay_ms
            else min(first_at, due_at)
        end
    where topic = new.topic and replace_key = new.replace_key;
    insert into "outbox" (topic, key, payload, headers, available_at, expires_at)
    select
        new.topic, coalesce(new.key, new.replace_key), new.payload, coalesce(new.headers, '{}'), due_at,
        cast(round((julianday('now') - 2440587.5) * 86400000) as integer) + new.expires_ms
    from "outbox_replacements"
    where topic = new.topic and replace_key = new.replace_key;
    -- "insert or ignore" applies inside a trigger too.
    select raise(abort, 'the replacing message is invalid') where changes() = 0;
    insert into "outbox_control" (topic, key)
    select new.topic, superseded.id || case when m.state not in ('processing', 'delivered') then ' deleted' else '' end
    from (
        select nullif(message_id, spared_id) as id from "outbox_replacements" where topic = new.topic and replace_key = new.replace_key
        union all
        select old_spared_id from "outbox_replacements" where topic = new.topic and replace_key = new.replace_key and spared_state = 'failed'
    ) as superseded
    left join "outbox" as m on m.id = superseded.id
    where superseded.id is not null
    union all
    select topic, spared_id || ' spared' from "outbox_replacements"
    where topic = new.topic and replace_key = new.replace_key and spared_id = message_id
    on conflict do nothing;
    delete from "outbox"
    where id in (
            select nullif(message_id, spared_id) from "outbox_replacements" where topic = new.topic and replace_key = new.replace_key
            union all
            select old_spared_id from "outbox_replacements" where topic = new.topic and replace_key = new.replace_key and spared_state = 'failed'
        )
        and state not in ('processing', 'delivered');
    update "outbox_replacements"
    set message_id = (select id from "outbox" where rowid = last_insert_rowid())
    where topic = new.topic and replace_key = new.replace_key;
end;
CREATE TRIGGER "outbox_on_endpoint_call" after insert on "outbox_endpoint_call"
begin /* outboxd revision 5 */
    delete from "outbox_endpoint_call";
    select raise(abort, 'endpoints are not enabled: stop all older relays, then run "outboxd migrate --enable-features"')
    where (select max(works_with) from "outbox_versions") < 7;
    select raise(abort, 'invalid endpoint action: use add, update, rotate, disable, enable, delete or test')
    where (new.action in ('add', 'update', 'rotate', 'disable', 'enable', 'delete', 'test')) is not 1;
    select raise(abort, 'endpoint not found: the tenant has none with this ID')
    where new.action <> 'add' and not exists (select 1 from "outbox_endpoints" where id = new.id and tenant = new.tenant);
    select raise(abort, 'invalid endpoint tenant: use 1 to 255 bytes without control characters')
    where new.action = 'add' and (
        typeof(new.tenant) = 'text'
        and length(cast(new.tenant as blob)) between 1 and 255
        and instr(new.tenant, char(0)) = 0
        and new.tenant not glob '*[' || char(1) || '-' || char(31, 127) || ']*'
    ) is not 1;
    select raise(abort, 'invalid endpoint URL: use http(s)://host[:port]/path in at most 2048 ASCII characters, without spaces, user or fragment')
    from (
        select substr(authority, 1, host_end) as host, substr(authority, host_end + 1) as port
        from (
            select authority, case when authority glob '[[]*' then instr(authority, ']') else instr(authority || ':', ':') - 1 end as host_end
            from (
                select substr(rest, 1, instr(rest, '/') - 1) as authority
                from (select replace(substr(new.url, instr(new.url, '://') + 3), '?', '/') || '/' as rest)
            )
        )
    )
    where (new.action = 'add' or new.url is not null) and (
        typeof(new.url) = 'text'
        and length(new.url) <= 2048
        and instr(new.url, char(0)) = 0
        and (new.url glob 'http://*' or new.url glob 'https://*')
        and new.url not glob '*[^!"$-~]*'
        and (
            (host <> '' and host not glob '*[^A-Za-z0-9._-]*')
            or (host glob '[[]?*]' and substr(host, 2, length(host) - 2) not glob '*[^0-9A-Fa-f:.]*')
        )
        and (port = '' or (port glob ':[1-9]*' and port not glob ':*[^0-9]*' and cast(substr(port, 2) as integer) <= 65535))
    ) is not 1;
    -- Older versions of SQLite end a JSON string at an escaped NUL. Django's parser would misread a backslash in a string.
    select raise(abort, 'invalid endpoint topics: list 1 to 100 patterns of 1 to 255 bytes, with "*" only at the end, as in "orders.*"')
    where case
        when new.topics is null then 0
        when typeof(new.topics) <> 'text' or not json_valid(new.topics) then 1
        else json_array_length(new.topics) not between 1 and 100 or instr(replace(new.topics, char(92, 92), ''), char(92) || 'u0000') or exists (
            select 1
            from json_each(new.topics) as t
            where t.type <> 'text'
                or length(cast(t.value as blob)) not between 1 and 255
                or t.value glob '*[*]?*'
                or t.value glob '*[' || char(1) || '-' || char(31, 127) || ']*'
        )
    end;
    select raise(abort, 'invalid endpoint headers: use an object of at most 20 names such as x-api-key, with ASCII strings of at most 16 KiB in total')
    where case
        when new.headers is null then 0
        when typeof(new.headers) <> 'text' or not json_valid(new.headers) then 1
        else json_type(new.headers) <> 'object' or instr(replace(new.headers, char(92, 92), ''), char(92) || 'u0000') or (
            select count(*) > 20 or total(length(h.key) + length(h.value)) > 16384 or max(
                length(h.key) not between 1 and 100
                or h.key glob '*[^A-Za-z0-9_-]*'
                or h.type <> 'text'
                or h.value glob '*[^ -~]*'
            )
            from json_each(new.headers) as h
        )
    end;
    select raise(abort, 'invalid endpoint headers: remove those that outboxd sets, such as webhook-*, proxy-*, content-type, host and connection')
    from json_each(new.headers) as h
    where lower(h.key) glob 'webhook-*' or lower(h.key) glob 'proxy-*' or lower(h.key) in ('host', 'content-length', 'content-type', 'content-encoding', 'transfer-encoding', 'connection', 'keep-alive', 'te', 'trailer', 'upgrade', 'expect', 'http2-settings', 'idempotency-key');
    select raise(abort, 'invalid endpoint secret: use 8 to 255 ASCII characters, without spaces around them')
    where (
        typeof(new.secret) = 'text'
        and length(new.secret) between 8 and 255
        and instr(new.secret, char(0)) = 0
        and new.secret not glob '*[^ -~]*'
        and new.secret = trim(new.secret)
    ) is not 1;
    select raise(abort, 'invalid endpoint grace period: use 0 to 30 days')
    where new.grace_ms not between 0 and 2592000000;
    select raise(abort, 'the tenant already has 100 endpoints, which is the limit; delete one first')
    where new.action = 'add' and (select count(*) from "outbox_endpoints" where tenant = new.tenant) >= 100;
    select raise(abort, 'the endpoint is disabled; enable it before you send a test event')
    from "outbox_endpoints"
    where new.action = 'test' and id = new.id and state = 'disabled';

    insert into "outbox_endpoints" (id, tenant, slot, url, topics, headers, secret)
    select new.id, new.tenant, free.slot, new.url, coalesce(new.topics, '["*"]'), coalesce(new.headers, '{}'), new.secret
    from (
        select 1 as slot
        union select slot + 1 from "outbox_endpoints" where tenant = new.tenant
        except select slot from "outbox_endpoints" where tenant = new.tenant
        order by 1
        limit 1
    ) as free
    where new.action = 'add';
    -- A new URL has not failed yet.
    update "outbox_endpoints"
    set failing_since = case when url <> new.url and state = 'enabled' then null else failing_since end,
        last_error = case when url <> new.url and state = 'enabled' then null else last_error end,
        revision = revision + case when url <> new.url then 1 else 0 end,
        url = coalesce(new.url, url),
        topics = coalesce(new.topics, topics),
        headers = coalesce(new.headers, headers),
        updated_at = cast(round((julianday('now') - 2440587.5) * 86400000) as integer)
    where new.action = 'update' and id = new.id;
    -- Passing the current secret changes nothing, so a retry does not end the grace period.
    update "outbox_endpoints"
    set previous_secret = secret,
        previous_secret_expires_at = cast(round((julianday('now') - 2440587.5) * 86400000) as integer) + cast(coalesce(new.grace_ms, 86400000) as integer),
        secret = new.secret,
        updated_at = cast(round((julianday('now') - 2440587.5) * 86400000) as integer)
    where new.action = 'rotate' and id = new.id and secret <> new.secret;
    update "outbox_endpoints"
    set state = 'disabled',
        disabled_at = cast(round((julianday('now') - 2440587.5) * 86400000) as integer),
        disabled_reason = substr(coalesce(new.reason, 'manual'), 1, 255),
        revision = revision + 1,
        updated_at = cast(round((julianday('now') - 2440587.5) * 86400000) as integer)
    where new.action = 'disable' and id = new.id and state = 'enabled';
    update "outbox_endpoints"
    set state = 'enabled', disabled_at = null, disabled_reason = null, failing_since = null, last_error = null,
        revision = revision + 1, updated_at = cast(round((julianday('now') - 2440587.5) * 86400000) as integer)
    where new.action = 'enable' and id = new.id and (state = 'disabled' or failing_since is not null);
    delete from "outbox_endpoints" where new.action = 'delete' and id = new.id;
    insert into "outbox" (id, topic, payload, headers)
    select
        new.message_id,
        'outboxd.endpoint.test',
        json_object('type', 'outboxd.endpoint.test', 'data', json_object('endpoint_id', new.id)),
        json_object('outboxd-tenant', new.tenant, 'outboxd-endpoint', new.id)
    where new.action = 'test';
end;
commit;
