-- Written by 00921a6. Don't edit this file: see ../README.md.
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
);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history) values (1, '01a2f54b-38a4-73a0-81d3-d354cec4f1f5', 'orders', null, '{"name": "delivered",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', 'order-1', 'delivered', 1, 1799411687375, null, 0, null, null, null, 1799411677348, 1799411677422, null, '[{"attempt":1,"digest":"4bcfd61d63d9c50f91d3ba38ada2cd6f49661056268dc0b37514ad67fcfd6d1b","http_status":200,"response":"status 200 for delivered","result":"delivered","took_ms":30,"at_ms":1799411677422}]');
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history) values (2, '01a2f54b-38a5-7c78-bb2f-71a396c87424', 'orders', null, '{"name": "retrying",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"region": "Zürich"}', null, 'pending', 1, 1799411737432, null, 0, 'answered 500: status 500 for retrying', 'retry', null, 1799411677349, null, null, '[{"attempt":1,"digest":"4bcfd61d63d9c50f91d3ba38ada2cd6f49661056268dc0b37514ad67fcfd6d1b","error":"answered 500: status 500 for retrying","http_status":500,"reason":"retry","response":"status 500 for retrying","result":"retry","took_ms":34,"at_ms":1799411677432}]');
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history) values (3, '01a2f54b-38a6-7dc6-9bf7-a4ef453bc7a6', 'orders', null, '{"name": "dead",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"region": "Zürich"}', null, 'dead', 1, 1799411687375, null, 0, 'answered 410: status 410 for dead', 'cancelled', null, 1799411677350, null, 1799411677432, '[{"attempt":1,"digest":"4bcfd61d63d9c50f91d3ba38ada2cd6f49661056268dc0b37514ad67fcfd6d1b","error":"answered 410: status 410 for dead","http_status":410,"reason":"cancelled","response":"status 410 for dead","result":"dead","took_ms":22,"at_ms":1799411677432}]');
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history) values (4, '01a2f54b-38a6-726e-848f-273db989d9b9', 'orders', null, '{"name": "discarded",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"region": "Zürich"}', null, 'dead', 1, 1799411687375, null, 0, 'discarded by a person', 'discarded', null, 1799411677350, null, 1799411677724, '[{"attempt":1,"digest":"4bcfd61d63d9c50f91d3ba38ada2cd6f49661056268dc0b37514ad67fcfd6d1b","error":"answered 410: status 410 for discarded","http_status":410,"reason":"cancelled","response":"status 410 for discarded","result":"dead","took_ms":27,"at_ms":1799411677422}]');
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history) values (5, '01a2f54b-38ab-7fdd-aead-ef47a0c82687', 'orders', null, '{"name": "expired",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'delivered', 1, 1799411687441, null, 0, null, null, 1799411677454, 1799411677355, 1799411677462, null, '[{"attempt":1,"digest":"4bcfd61d63d9c50f91d3ba38ada2cd6f49661056268dc0b37514ad67fcfd6d1b","http_status":200,"response":"status 200 for expired","result":"delivered","took_ms":13,"at_ms":1799411677462}]');
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history) values (6, '01a2f54b-38ac-7954-b463-95f16211b21c', 'ledger', 'Zoë', '{"name": "blocked-1",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'dead', 1, 1799411687431, null, 0, 'answered 410: status 410 for blocked-1', 'cancelled', null, 1799411677356, null, 1799411677473, '[{"attempt":1,"digest":"fb00feffa2948bd311f504c31f52beb2885eaafa752b3a77df162807598a65b1","error":"answered 410: status 410 for blocked-1","http_status":410,"reason":"cancelled","response":"status 410 for blocked-1","result":"dead","took_ms":24,"at_ms":1799411677473}]');
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history) values (7, '01a2f54b-38ac-7bcc-80e5-08282c9d282c', 'ledger', 'Zoë', '{"name": "blocked-2",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'held', 0, 1799411677355, null, 0, null, null, null, 1799411677356, null, null, '[]');
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history) values (8, '01a2f54b-38ac-7856-8fcb-fb2c8128bc19', 'ledger', 'Zoë', '{"name": "blocked-3",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'held', 0, 1799411677355, null, 0, null, null, null, 1799411677356, null, null, '[]');
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history) values (9, '01a2f54b-38ad-795d-9277-e28c0b30a25b', 'ledger', 'retrying', '{"name": "retrying-1",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'pending', 1, 1799411737479, null, 0, 'answered 500: status 500 for retrying-1', 'retry', null, 1799411677357, null, null, '[{"attempt":1,"digest":"fb00feffa2948bd311f504c31f52beb2885eaafa752b3a77df162807598a65b1","error":"answered 500: status 500 for retrying-1","http_status":500,"reason":"retry","response":"status 500 for retrying-1","result":"retry","took_ms":26,"at_ms":1799411677479}]');
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history) values (10, '01a2f54b-38ad-7478-935b-0b0c081e885b', 'ledger', 'retrying', '{"name": "retrying-2",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'held', 0, 1799411677357, null, 0, null, null, null, 1799411677357, null, null, '[]');
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history) values (11, '01a2f54b-38ba-7827-97b0-1271d08adbac', 'quotas', 'throttled', '{"name": "throttled-1",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'pending', 1, 1799411737479, null, 0, 'answered 429: status 429 for throttled-1', 'retry', null, 1799411677370, null, null, '[{"attempt":1,"digest":"44cf3bd44216681c40ff892a0c64ccc2d56779219f069fb48a2bb71e009c84da","error":"answered 429: status 429 for throttled-1","http_status":429,"reason":"retry","response":"status 429 for throttled-1","result":"retry","took_ms":22,"at_ms":1799411677479}]');
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history) values (12, '01a2f54b-3a6a-789c-9b47-1e4f0351c691', 'orders', null, '{"name": "in-flight",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'processing', 1, 1799411687829, '4835f7c9a73661dde9bf67a23f411ff3', 0, null, null, null, 1799411677802, null, null, '[]');
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history) values (13, '01a2f54b-3a7a-77e8-8305-0af6da5ddf47', 'ledger', 'in-flight', '{"name": "in-flight-1",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'processing', 1, 1799411687837, '7a1fda15ff11608a89338f9ab2db0ac9', 0, null, null, null, 1799411677818, null, null, '[]');
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history) values (14, '01a2f54b-3a82-72b6-af9a-887e7d08a1c2', 'ledger', 'in-flight', '{"name": "in-flight-2",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'held', 0, 1799411677815, null, 0, null, null, null, 1799411677826, null, null, '[]');
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history) values (15, '01a2f54b-3bc8-7779-9628-e477061add52', 'orders', 'customer-7', '{"name": "waiting",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"region": "Zürich"}', null, 'pending', 0, 1799411678150, null, 0, null, null, 4953011678150, 1799411678152, null, null, '[]');
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history) values (16, '01a2f54b-3bc9-76bd-afe6-8e7fce8f5215', 'orders', null, '{"name": "delayed",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'pending', 0, 4953011678152, null, 0, null, null, null, 1799411678153, null, null, '[]');
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history) values (17, '01a2f54b-3bcf-7b24-883a-e503947553e1', 'reports', null, '{"name": "paused",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'pending', 0, 1799411678154, null, 0, null, null, null, 1799411678159, null, null, '[]');
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history) values (18, '01a2f54b-3bd0-7d14-b4f0-985cf7d82ce7', 'ledger', 'Zoë', '{"name": "blocked-4",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'pending', 0, 1799411678159, null, 0, null, null, null, 1799411678160, null, null, '[]');
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history) values (19, '01a2f54b-3bd1-7e9d-9cfe-638fc7385995', 'ledger', 'waiting', '{"name": "waiting-1",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'pending', 0, 1799411678160, null, 0, null, null, null, 1799411678161, null, null, '[]');
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history) values (20, '01a2f54b-3bd1-7ec6-abb6-cece4d03759e', 'ledger', 'waiting', '{"name": "waiting-2",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'pending', 0, 1799411678160, null, 0, null, null, null, 1799411678161, null, null, '[]');
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history) values (21, '01a2f54b-3bd2-79e0-9f59-30f9093a0a44', 'ledger', 'waiting', '{"name": "waiting-3",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'pending', 0, 1799411678160, null, 0, null, null, null, 1799411678162, null, null, '[]');
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history) values (22, '01a2f54b-3bd7-74a7-bd9b-905d74aa4924', 'quotas', 'throttled', '{"name": "throttled-2",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'pending', 0, 1799411678166, null, 0, null, null, null, 1799411678167, null, null, '[]');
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
commit;
