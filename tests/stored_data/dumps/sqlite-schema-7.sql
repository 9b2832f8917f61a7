-- Written by eb63d810. Don't edit this file: see ../README.md.
-- sent /acme webhook-delivered 01a2f545-2b66-75da-b269-5ec0f66e63e7
-- sent /acme webhook-retrying 01a2f545-2f09-74be-bc81-4e9cc2472dda
-- sent /crm copy-dead 01a2f545-2c17-79cb-bc92-265f0a03fef1
-- sent /crm copy-in-flight 01a2f545-331b-7969-99eb-ef58fcb25f44
-- sent /crm copy-ordered-1 01a2f545-2c17-7693-8075-3733522e74a3
-- sent /crm copy-ordered-2 01a2f545-2d16-7e63-ad0a-8f22882f8909
-- sent /crm copy-retrying 01a2f545-2bf9-7ff1-b27c-25cb76d75abb
-- sent /initech webhook-in-flight 01a2f545-3310-7407-a4e3-b44f453e4e09
-- sent /lake copy-dead 01a2f545-2c17-76a7-bf35-cd445ba9394d
-- sent /lake copy-in-flight 01a2f545-331b-751d-bc23-08d68a1ea5a8
-- sent /lake copy-ordered-1 01a2f545-2c17-7bce-80e1-b78234d7f34d
-- sent /lake copy-retrying 01a2f545-2bf9-7735-8361-9f62fa8efa97
-- sent /ledger blocked-1 01a2f545-2a35-75d7-a2c9-a10a82b4a0ae
-- sent /ledger in-flight-1 01a2f545-32b3-7b44-830e-89ad4d4c53bd
-- sent /ledger retrying-1 01a2f545-2a77-7fcb-9c0d-3536b4a43c39
-- sent /orders cancelled-in-flight 01a2f545-32d5-71eb-9160-1c6c0a541877
-- sent /orders dead 01a2f545-29d9-7ec1-ae82-e10997aa2e78
-- sent /orders delivered 01a2f545-29b6-7510-81fd-46f8e25d44d0
-- sent /orders discarded 01a2f545-29d9-7665-9522-70e3ec8c7cb8
-- sent /orders in-flight 01a2f545-328c-7052-9473-71eb6f9555ad
-- sent /orders retrying 01a2f545-29d8-7098-ad72-42eb25d54b0c
-- sent /quotas throttled-1 01a2f545-2aa7-79f7-a57f-46e30f507e60
-- sent /steps/1 checkpoint 01a2f545-2b45-76f8-8e99-07bd5caf6c8b
-- sent /steps/2 checkpoint 01a2f545-2b45-76f8-8e99-07bd5caf6c8b-s1
-- sent /ticks unnamed 01a2f545-2888-7444-9db4-a4ce4986024c

pragma journal_mode = wal;
begin;
CREATE TABLE "outbox_versions" (
    version integer primary key,
    -- The oldest schema version whose binaries work on this one.
    works_with integer not null,
    applied_at integer not null default (cast(round((julianday('now') - 2440587.5) * 86400000) as integer))
);
insert into outbox_versions (rowid, version, works_with, applied_at) values (1, 1, 1, 1799411258969);
insert into outbox_versions (rowid, version, works_with, applied_at) values (2, 2, 1, 1799411258974);
insert into outbox_versions (rowid, version, works_with, applied_at) values (3, 3, 1, 1799411258991);
insert into outbox_versions (rowid, version, works_with, applied_at) values (4, 4, 1, 1799411258994);
insert into outbox_versions (rowid, version, works_with, applied_at) values (5, 5, 1, 1799411258999);
insert into outbox_versions (rowid, version, works_with, applied_at) values (6, 6, 6, 1799411259006);
insert into outbox_versions (rowid, version, works_with, applied_at) values (7, 7, 7, 1799411259022);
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
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (1, '01a2f545-2888-7444-9db4-a4ce4986024c', 'ticks', 'ticks', '{"schedule":"ticks","scheduled_at":"2027-01-08T12:28:00+00:00"}', '{"outboxd-schedule":"ticks","outboxd-scheduled-at":"2027-01-08T12:28:00+00:00"}', null, 'delivered', 1, 1799411290028, null, 0, null, null, null, 1799411280008, 1799411280091, null, '[{"attempt":1,"digest":"d72721f47d689c9912f6128f851c8ae62b476213b07d77cd461788386d028991","http_status":200,"response":"status 200 for unnamed","result":"delivered","took_ms":36,"at_ms":1799411280091}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (2, '01a2f545-29b6-7510-81fd-46f8e25d44d0', 'orders', null, '{"name": "delivered",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', 'order-1', 'delivered', 1, 1799411290354, null, 0, null, null, null, 1799411280310, 1799411280478, null, '[{"attempt":1,"digest":"d6c4cd8eae801948885268d0bf9dcce7f58e68f5197c328602953da9c845411a","http_status":200,"response":"status 200 for delivered","result":"delivered","took_ms":60,"at_ms":1799411280478}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (3, '01a2f545-29d8-7098-ad72-42eb25d54b0c', 'orders', null, '{"name": "retrying",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"region": "Zürich"}', null, 'pending', 1, 1799411340529, null, 0, 'answered 500: status 500 for retrying', 'retry', null, 1799411280344, null, null, '[{"attempt":1,"digest":"d6c4cd8eae801948885268d0bf9dcce7f58e68f5197c328602953da9c845411a","error":"answered 500: status 500 for retrying","http_status":500,"reason":"retry","request":"POST http://receiver.invalid/orders","response":"status 500 for retrying","result":"retry","took_ms":73,"at_ms":1799411280529}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (4, '01a2f545-29d9-7ec1-ae82-e10997aa2e78', 'orders', null, '{"name": "dead",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"region": "Zürich"}', null, 'dead', 1, 1799411290354, null, 0, 'answered 410: status 410 for dead', 'cancelled', null, 1799411280345, null, 1799411280529, '[{"attempt":1,"digest":"d6c4cd8eae801948885268d0bf9dcce7f58e68f5197c328602953da9c845411a","error":"answered 410: status 410 for dead","http_status":410,"reason":"cancelled","request":"POST http://receiver.invalid/orders","response":"status 410 for dead","result":"dead","took_ms":72,"at_ms":1799411280529}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (5, '01a2f545-29d9-7665-9522-70e3ec8c7cb8', 'orders', null, '{"name": "discarded",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"region": "Zürich"}', null, 'dead', 1, 1799411290354, null, 0, 'discarded by a person', 'discarded', null, 1799411280345, null, 1799411282331, '[{"attempt":1,"digest":"d6c4cd8eae801948885268d0bf9dcce7f58e68f5197c328602953da9c845411a","error":"answered 410: status 410 for discarded","http_status":410,"reason":"cancelled","request":"POST http://receiver.invalid/orders","response":"status 410 for discarded","result":"dead","took_ms":59,"at_ms":1799411280529}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (6, '01a2f545-2a1a-7845-aeb8-c8c60fd77b29', 'orders', null, '{"name": "expired",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'dead', 1, 1799411290487, null, 0, 'expired before it could be delivered', 'expired', 1799411280478, 1799411280410, null, 1799411280566, '[{"attempt":1,"error":"expired before it could be delivered","reason":"expired","result":"dead","took_ms":0,"at_ms":1799411280566}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (7, '01a2f545-2a35-75d7-a2c9-a10a82b4a0ae', 'ledger', 'Zoë', '{"name": "blocked-1",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'dead', 1, 1799411290609, null, 0, 'answered 410: status 410 for blocked-1', 'cancelled', null, 1799411280437, null, 1799411280785, '[{"attempt":1,"digest":"6240bb232709fa569bae09a1fb05990e4128daec3d4590977cacd7ab2474c25e","error":"answered 410: status 410 for blocked-1","http_status":410,"reason":"cancelled","request":"POST http://receiver.invalid/ledger","response":"status 410 for blocked-1","result":"dead","took_ms":46,"at_ms":1799411280785}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (8, '01a2f545-2a35-745f-8619-ccd9e0461c70', 'ledger', 'Zoë', '{"name": "blocked-2",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'held', 0, 1799411280426, null, 0, null, null, null, 1799411280437, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (9, '01a2f545-2a36-76c3-908c-6ed9e7e01a3d', 'ledger', 'Zoë', '{"name": "blocked-3",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'held', 0, 1799411280427, null, 0, null, null, null, 1799411280438, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (10, '01a2f545-2a77-7fcb-9c0d-3536b4a43c39', 'ledger', 'retrying', '{"name": "retrying-1",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'pending', 1, 1799411340840, null, 0, 'answered 500: status 500 for retrying-1', 'retry', null, 1799411280503, null, null, '[{"attempt":1,"digest":"6240bb232709fa569bae09a1fb05990e4128daec3d4590977cacd7ab2474c25e","error":"answered 500: status 500 for retrying-1","http_status":500,"reason":"retry","request":"POST http://receiver.invalid/ledger","response":"status 500 for retrying-1","result":"retry","took_ms":25,"at_ms":1799411280840}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (11, '01a2f545-2a78-79c6-869e-a88099b46720', 'ledger', 'retrying', '{"name": "retrying-2",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'held', 0, 1799411280462, null, 0, null, null, null, 1799411280504, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (12, '01a2f545-2aa7-79f7-a57f-46e30f507e60', 'quotas', 'throttled', '{"name": "throttled-1",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'pending', 1, 1799411340974, null, 0, 'answered 429: status 429 for throttled-1', 'retry', null, 1799411280551, null, null, '[{"attempt":1,"digest":"4fafe5d55971011d5ac944f0f4873c53b7f5b27f5b0dc0f0b3becafd69bb64af","error":"answered 429: status 429 for throttled-1","http_status":429,"reason":"retry","request":"POST http://receiver.invalid/quotas","response":"status 429 for throttled-1","result":"retry","took_ms":35,"at_ms":1799411280974}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (13, '01a2f545-2aed-73f7-b81c-09fcb691d620', 'events', null, '{"name": "copy-retrying",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'delivered', 1, 1799411290705, null, 0, null, null, null, 1799411280621, 1799411280889, null, '[{"attempt":1,"result":"delivered","took_ms":0,"at_ms":1799411280889}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (14, '01a2f545-2aed-7e11-ad65-6403317d52dd', 'events', null, '{"name": "copy-dead",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'delivered', 1, 1799411290705, null, 0, null, null, null, 1799411280621, 1799411280943, null, '[{"attempt":1,"result":"delivered","took_ms":0,"at_ms":1799411280943}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (15, '01a2f545-2b38-70b6-9606-6f2654ac15f8', 'events', 'ordered', '{"name": "copy-ordered-1",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'delivered', 1, 1799411290847, null, 0, null, null, null, 1799411280696, 1799411280943, null, '[{"attempt":1,"result":"delivered","took_ms":0,"at_ms":1799411280943}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (16, '01a2f545-2b38-7d1c-a436-7a40d51baa12', 'events', 'ordered', '{"name": "copy-ordered-2",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'delivered', 1, 1799411291090, null, 0, null, null, null, 1799411280696, 1799411281209, null, '[{"attempt":1,"result":"delivered","took_ms":0,"at_ms":1799411281209}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (17, '01a2f545-2b45-76f8-8e99-07bd5caf6c8b', 'verbs', null, '{"name": "checkpoint", "do": "steps", "url": "http://receiver.invalid/steps", "topic": "receipts"}', '{}', null, 'pending', 1, 1799411341497, null, 0, 'step 2: Ok(Response { status: 500, headers: [("content-length", "25"), ("connection", "close")], body: [115, 116, 97, 116, 117, 115, 32, 53, 48, 48, 32, 102, 111, 114, 32, 99, 104, 101, 99, 107, 112, 111, 105, 110, 116] })', 'retry', null, 1799411280709, null, null, '[{"attempt":1,"digest":"455c7140ccee9c4a2d84b8f2176a3ccd7a459de0dc725f7740b1fd5447c9422b","error":"step 2: Ok(Response { status: 500, headers: [(\"content-length\", \"25\"), (\"connection\", \"close\")], body: [115, 116, 97, 116, 117, 115, 32, 53, 48, 48, 32, 102, 111, 114, 32, 99, 104, 101, 99, 107, 112, 111, 105, 110, 116] })","http_status":500,"reason":"retry","request":"POST http://receiver.invalid/steps/2","response":"status 500 for checkpoint","result":"retry","took_ms":530,"at_ms":1799411281497}]', x'0000000163686172676564');
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (18, '01a2f545-2b66-75da-b269-5ec0f66e63e7', 'invoices', null, '{"name": "webhook-delivered",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"tenant": "acme"}', null, 'delivered', 1, 1799411290904, null, 0, null, null, null, 1799411280742, 1799411281008, null, '[{"attempt":1,"result":"delivered","took_ms":0,"at_ms":1799411281008}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (19, '01a2f545-2bf9-7ff1-b27c-25cb76d75abb', 'crm/events', null, '{"name": "copy-retrying",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"outboxd-original":"01a2f545-2aed-73f7-b81c-09fcb691d620"}', null, 'pending', 1, 1799411341236, null, 0, 'answered 500: status 500 for copy-retrying', 'retry', null, 1799411280621, null, null, '[{"attempt":1,"digest":"736ff9152918020fc2226c715b808e766bb0806b52dafb3a1e4224867e2dff48","error":"answered 500: status 500 for copy-retrying","http_status":500,"reason":"retry","request":"POST http://receiver.invalid/crm","response":"status 500 for copy-retrying","result":"retry","took_ms":136,"at_ms":1799411281236}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (20, '01a2f545-2bf9-7735-8361-9f62fa8efa97', 'lake/events', null, '{"name": "copy-retrying",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"outboxd-original":"01a2f545-2aed-73f7-b81c-09fcb691d620"}', null, 'delivered', 1, 1799411290989, null, 0, null, null, null, 1799411280621, 1799411281236, null, '[{"attempt":1,"digest":"88e8dec00ebb29affb57268a5b3dbd35c722be81750cc45f9efa5350c7e1ee62","http_status":200,"response":"status 200 for copy-retrying","result":"delivered","took_ms":145,"at_ms":1799411281236}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (21, '01a2f545-2c17-79cb-bc92-265f0a03fef1', 'crm/events', null, '{"name": "copy-dead",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"outboxd-original":"01a2f545-2aed-7e11-ad65-6403317d52dd"}', null, 'dead', 1, 1799411290948, null, 0, 'answered 410: status 410 for copy-dead', 'cancelled', null, 1799411280621, null, 1799411281300, '[{"attempt":1,"digest":"736ff9152918020fc2226c715b808e766bb0806b52dafb3a1e4224867e2dff48","error":"answered 410: status 410 for copy-dead","http_status":410,"reason":"cancelled","request":"POST http://receiver.invalid/crm","response":"status 410 for copy-dead","result":"dead","took_ms":146,"at_ms":1799411281300}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (22, '01a2f545-2c17-76a7-bf35-cd445ba9394d', 'lake/events', null, '{"name": "copy-dead",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"outboxd-original":"01a2f545-2aed-7e11-ad65-6403317d52dd"}', null, 'delivered', 1, 1799411290989, null, 0, null, null, null, 1799411280621, 1799411281236, null, '[{"attempt":1,"digest":"88e8dec00ebb29affb57268a5b3dbd35c722be81750cc45f9efa5350c7e1ee62","http_status":200,"response":"status 200 for copy-dead","result":"delivered","took_ms":93,"at_ms":1799411281236}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (23, '01a2f545-2c17-7693-8075-3733522e74a3', 'crm/events', 'ordered', '{"name": "copy-ordered-1",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"outboxd-original":"01a2f545-2b38-70b6-9606-6f2654ac15f8"}', null, 'delivered', 1, 1799411290948, null, 0, null, null, null, 1799411280696, 1799411281236, null, '[{"attempt":1,"digest":"736ff9152918020fc2226c715b808e766bb0806b52dafb3a1e4224867e2dff48","http_status":200,"response":"status 200 for copy-ordered-1","result":"delivered","took_ms":135,"at_ms":1799411281236}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (24, '01a2f545-2c17-7bce-80e1-b78234d7f34d', 'lake/events', 'ordered', '{"name": "copy-ordered-1",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"outboxd-original":"01a2f545-2b38-70b6-9606-6f2654ac15f8"}', null, 'pending', 1, 1799411341362, null, 0, 'answered 500: status 500 for copy-ordered-1', 'retry', null, 1799411280696, null, null, '[{"attempt":1,"digest":"88e8dec00ebb29affb57268a5b3dbd35c722be81750cc45f9efa5350c7e1ee62","error":"answered 500: status 500 for copy-ordered-1","http_status":500,"reason":"retry","request":"POST http://receiver.invalid/lake","response":"status 500 for copy-ordered-1","result":"retry","took_ms":221,"at_ms":1799411281362}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (25, '01a2f545-2c70-7764-a4cf-a59017a996a6', 'hooks/invoices', null, '{"name": "webhook-delivered",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"tenant":"acme","outboxd-original":"01a2f545-2b66-75da-b269-5ec0f66e63e7"}', null, 'delivered', 1, 1799411291065, null, 0, null, null, null, 1799411280742, 1799411281277, null, '[{"attempt":1,"result":"delivered","took_ms":33,"at_ms":1799411281277}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (26, '01a2f545-2d16-7e63-ad0a-8f22882f8909', 'crm/events', 'ordered', '{"name": "copy-ordered-2",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"outboxd-original":"01a2f545-2b38-7d1c-a436-7a40d51baa12"}', null, 'delivered', 1, 1799411291244, null, 0, null, null, null, 1799411280696, 1799411281466, null, '[{"attempt":1,"digest":"736ff9152918020fc2226c715b808e766bb0806b52dafb3a1e4224867e2dff48","http_status":200,"response":"status 200 for copy-ordered-2","result":"delivered","took_ms":49,"at_ms":1799411281466}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (27, '01a2f545-2d16-7bec-83ff-3e922b42900c', 'lake/events', 'ordered', '{"name": "copy-ordered-2",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"outboxd-original":"01a2f545-2b38-7d1c-a436-7a40d51baa12"}', null, 'held', 0, 1799411281174, null, 0, null, null, null, 1799411280696, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (28, '01a2f545-2d72-7aeb-ab01-3deb2deb4b97', 'hooks/@endpoints', 'ep_01a2f544d783767db346b03865c8a44f', '{"name": "webhook-delivered",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"tenant":"acme","outboxd-original":"01a2f545-2b66-75da-b269-5ec0f66e63e7","outboxd-tenant":"acme","outboxd-topic":"invoices"}', null, 'delivered', 1, 1799411291475, null, 0, null, null, null, 1799411280742, 1799411281573, null, '[{"attempt":1,"digest":"0a7facfa0f1fdcb140f0286ac24668b273f505c9b067bad09753bf519c4d4845","http_status":200,"response":"status 200 for webhook-delivered","result":"delivered","took_ms":66,"at_ms":1799411281573}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (29, '01a2f545-2f09-74be-bc81-4e9cc2472dda', 'invoices', null, '{"name": "webhook-retrying",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"tenant": "acme"}', null, 'delivered', 1, 1799411291681, null, 0, null, null, null, 1799411281673, 1799411281724, null, '[{"attempt":1,"result":"delivered","took_ms":0,"at_ms":1799411281724}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (30, '01a2f545-2f28-72e9-8faf-672c159c6733', 'invoices', null, '{"name": "webhook-disabled",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"tenant": "globex"}', null, 'delivered', 1, 1799411291728, null, 0, null, null, null, 1799411281704, 1799411281772, null, '[{"attempt":1,"result":"delivered","took_ms":0,"at_ms":1799411281772}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (31, '01a2f545-2f3c-7391-98f3-3341d9211e5a', 'hooks/invoices', null, '{"name": "webhook-retrying",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"tenant":"acme","outboxd-original":"01a2f545-2f09-74be-bc81-4e9cc2472dda"}', null, 'delivered', 1, 1799411291775, null, 0, null, null, null, 1799411281673, 1799411281818, null, '[{"attempt":1,"result":"delivered","took_ms":5,"at_ms":1799411281818}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (32, '01a2f545-2f67-7b0f-a160-3bc312a5a649', 'hooks/invoices', null, '{"name": "webhook-disabled",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"tenant":"globex","outboxd-original":"01a2f545-2f28-72e9-8faf-672c159c6733"}', null, 'delivered', 1, 1799411291775, null, 0, null, null, null, 1799411281704, 1799411281847, null, '[{"attempt":1,"result":"delivered","took_ms":11,"at_ms":1799411281847}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (33, '01a2f545-2f91-7b45-bb2e-34373f9ad826', 'hooks/@endpoints', 'ep_01a2f544d783767db346b03865c8a44f', '{"name": "webhook-retrying",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"tenant":"acme","outboxd-original":"01a2f545-2f09-74be-bc81-4e9cc2472dda","outboxd-tenant":"acme","outboxd-topic":"invoices"}', null, 'pending', 1, 1799411341987, null, 0, 'answered 500: status 500 for webhook-retrying', 'retry', null, 1799411281673, null, null, '[{"attempt":1,"digest":"0a7facfa0f1fdcb140f0286ac24668b273f505c9b067bad09753bf519c4d4845","error":"answered 500: status 500 for webhook-retrying","http_status":500,"reason":"retry","request":"POST http://receiver.invalid/acme","response":"status 500 for webhook-retrying","result":"retry","took_ms":54,"at_ms":1799411281987}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (34, '01a2f545-2fb4-7016-b2ed-de058e02b9b8', 'hooks/@endpoints', 'ep_01a2f544d83474ebb2faf4b201a734e9', '{"name": "webhook-disabled",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"tenant":"globex","outboxd-original":"01a2f545-2f28-72e9-8faf-672c159c6733","outboxd-tenant":"globex","outboxd-topic":"invoices"}', null, 'dead', 1, 1799411291889, null, 0, 'endpoint "ep_01a2f544d83474ebb2faf4b201a734e9" is disabled; enable it, and resend what it missed', 'endpoint-disabled', null, 1799411281704, null, 1799411281945, '[{"attempt":1,"error":"endpoint \"ep_01a2f544d83474ebb2faf4b201a734e9\" is disabled; enable it, and resend what it missed","reason":"endpoint-disabled","result":"dead","took_ms":6,"at_ms":1799411281945}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (35, '01a2f545-328c-7052-9473-71eb6f9555ad', 'orders', null, '{"name": "in-flight",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'processing', 1, 1799411292625, 'ab0ccb8feb3726a0d2543affa9689443', 0, null, null, null, 1799411282572, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (36, '01a2f545-32b3-7b44-830e-89ad4d4c53bd', 'ledger', 'in-flight', '{"name": "in-flight-1",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'processing', 1, 1799411292709, '28f49c36c5f80c676d5a1570ed4443ef', 0, null, null, null, 1799411282611, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (37, '01a2f545-32b3-739d-88fc-7b3165ae5c3a', 'ledger', 'in-flight', '{"name": "in-flight-2",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'held', 0, 1799411282573, null, 0, null, null, null, 1799411282611, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (38, '01a2f545-32b6-7763-9528-df42175c39d2', 'events', null, '{"name": "copy-in-flight",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'delivered', 1, 1799411292652, null, 0, null, null, null, 1799411282614, 1799411282720, null, '[{"attempt":1,"result":"delivered","took_ms":0,"at_ms":1799411282720}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (39, '01a2f545-32d5-71eb-9160-1c6c0a541877', 'orders', 'cancelled', '{"name": "cancelled-in-flight",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'processing', 1, 1799411292727, 'a24aa168028d6159bf4cf44657044af9', 0, null, null, null, 1799411282645, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (40, '01a2f545-3310-7407-a4e3-b44f453e4e09', 'invoices', null, '{"name": "webhook-in-flight",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"tenant": "initech"}', null, 'delivered', 1, 1799411292727, null, 0, null, null, null, 1799411282704, 1799411282742, null, '[{"attempt":1,"result":"delivered","took_ms":0,"at_ms":1799411282742}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (41, '01a2f545-331b-7969-99eb-ef58fcb25f44', 'crm/events', null, '{"name": "copy-in-flight",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"outboxd-original":"01a2f545-32b6-7763-9528-df42175c39d2"}', null, 'processing', 1, 1799411292749, '0725bc0cc51e3434d5f46cf71d07eec6', 0, null, null, null, 1799411282614, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (42, '01a2f545-331b-751d-bc23-08d68a1ea5a8', 'lake/events', null, '{"name": "copy-in-flight",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"outboxd-original":"01a2f545-32b6-7763-9528-df42175c39d2"}', null, 'delivered', 1, 1799411292754, null, 0, null, null, null, 1799411282614, 1799411282822, null, '[{"attempt":1,"digest":"88e8dec00ebb29affb57268a5b3dbd35c722be81750cc45f9efa5350c7e1ee62","http_status":200,"response":"status 200 for copy-in-flight","result":"delivered","took_ms":26,"at_ms":1799411282822}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (43, '01a2f545-3332-7112-8ea3-240126c5ca68', 'hooks/invoices', null, '{"name": "webhook-in-flight",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"tenant":"initech","outboxd-original":"01a2f545-3310-7407-a4e3-b44f453e4e09"}', null, 'delivered', 1, 1799411292786, null, 0, null, null, null, 1799411282704, 1799411282793, null, '[{"attempt":1,"result":"delivered","took_ms":0,"at_ms":1799411282793}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (44, '01a2f545-3369-7b72-840b-573969a31db3', 'hooks/@endpoints', 'ep_01a2f544d8c47328b6fbb4b0d94a9cc2', '{"name": "webhook-in-flight",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"tenant":"initech","outboxd-original":"01a2f545-3310-7407-a4e3-b44f453e4e09","outboxd-tenant":"initech","outboxd-topic":"invoices"}', null, 'processing', 1, 1799411292865, '7deb4f384f6bc5a81a27d3d35043ee35', 0, null, null, null, 1799411282704, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (45, '01a2f545-35c9-78ac-a9fc-c8908e19cc0b', 'orders', 'customer-7', '{"name": "waiting",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"region": "Zürich"}', null, 'pending', 0, 1799411283378, null, 0, null, null, 4953011283378, 1799411283401, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (46, '01a2f545-35d0-7bc0-a213-b239fe242591', 'orders', null, '{"name": "delayed",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'pending', 0, 4953011283402, null, 0, null, null, null, 1799411283408, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (47, '01a2f545-35e7-7341-982e-8e0e464df281', 'reports', null, '{"name": "paused",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'pending', 0, 1799411283409, null, 0, null, null, null, 1799411283431, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (48, '01a2f545-35ed-797a-b688-8e5b197083ea', 'ledger', 'Zoë', '{"name": "blocked-4",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'pending', 0, 1799411283432, null, 0, null, null, null, 1799411283437, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (49, '01a2f545-3603-7de4-90e9-7f6a0db6ed81', 'ledger', 'waiting', '{"name": "waiting-1",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'pending', 0, 1799411283438, null, 0, null, null, null, 1799411283459, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (50, '01a2f545-3604-71b3-addf-d60d023da06c', 'ledger', 'waiting', '{"name": "waiting-2",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'pending', 0, 1799411283438, null, 0, null, null, null, 1799411283460, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (51, '01a2f545-3604-7597-b220-ccbaba9ccc25', 'ledger', 'waiting', '{"name": "waiting-3",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'pending', 0, 1799411283438, null, 0, null, null, null, 1799411283460, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (52, '01a2f545-361b-7c2a-9170-b41174f8a724', 'quotas', 'throttled', '{"name": "throttled-2",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'pending', 0, 1799411283461, null, 0, null, null, null, 1799411283483, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (53, '01a2f545-362d-713f-bd13-15e471a298ee', 'events', null, '{"name": "copy-waiting",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'pending', 0, 1799411283483, null, 0, null, null, null, 1799411283501, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (54, '01a2f545-3648-7e65-997f-7dd1ec533f6c', 'invoices', null, '{"name": "webhook-waiting",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"tenant": "acme"}', null, 'pending', 0, 1799411283502, null, 0, null, null, null, 1799411283528, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (55, '01a2f545-367d-774e-a293-f7d7f7335dff', 'orders', null, '"hex:000102030405060708090A0B0C0D0E0F101112131415161718191A1B1C1D1E1F202122232425262728292A2B2C2D2E2F303132333435363738393A3B3C3D3E3F404142434445464748494A4B4C4D4E4F505152535455565758595A5B5C5D5E5F606162636465666768696A6B6C6D6E6F707172737475767778797A7B7C7D7E7F808182838485868788898A8B8C8D8E8F909192939495969798999A9B9C9D9E9FA0A1A2A3A4A5A6A7A8A9AAABACADAEAFB0B1B2B3B4B5B6B7B8B9BABBBCBDBEBFC0C1C2C3C4C5C6C7C8C9CACBCCCDCECFD0D1D2D3D4D5D6D7D8D9DADBDCDDDEDFE0E1E2E3E4E5E6E7E8E9EAEBECEDEEEFF0F1F2F3F4F5F6F7F8F9FAFBFCFDFEFF"', '{"outboxd-content-type":"application/x-protobuf"}', null, 'pending', 0, 1799411283581, null, 0, null, null, null, 1799411283581, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (57, '01a2f545-36a1-72de-97d9-ffc76885e9be', 'orders', 'cart-1', '{"name": "replacement",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'pending', 0, 1799411283600, null, 0, null, null, null, 1799411283617, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (58, '01a2f545-36a5-74c7-9c04-b2cc65e86d45', 'reports', 'report-1', '{"name": "replaced-after-the-upgrade",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'pending', 0, 1799411283621, null, 0, null, null, null, 1799411283621, null, null, '[]', null);
CREATE TABLE "outbox_control" (
    topic text not null,
    key text not null default '',
    paused_at integer,
    primary key (topic, key)
) without rowid;
insert into outbox_control (topic, key, paused_at) values ('orders', '01a2f545-32d5-71eb-9160-1c6c0a541877', null);
insert into outbox_control (topic, key, paused_at) values ('orders', '01a2f545-365c-71b4-8f0b-7a8c6d0f44cf deleted', null);
insert into outbox_control (topic, key, paused_at) values ('orders', '01a2f545-3690-784c-a892-59ef6abdcd01 deleted', null);
insert into outbox_control (topic, key, paused_at) values ('reports', '', 1799411282462);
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
insert into outbox_keys (rowid, topic, key, head, free_at, turns, failures, cause) values (1, 'ledger', 'Zoë', '01a2f545-2a35-75d7-a2c9-a10a82b4a0ae', 1799411280569, '[]', 0, null);
insert into outbox_keys (rowid, topic, key, head, free_at, turns, failures, cause) values (2, 'ledger', 'retrying', '01a2f545-2a77-7fcb-9c0d-3536b4a43c39', 1799411280569, '[]', 1, null);
insert into outbox_keys (rowid, topic, key, head, free_at, turns, failures, cause) values (3, 'quotas', 'throttled', null, 1799411340957, '[]', 5, 'retry-after');
insert into outbox_keys (rowid, topic, key, head, free_at, turns, failures, cause) values (5, 'lake/events', 'ordered', '01a2f545-2c17-7bce-80e1-b78234d7f34d', 1799411281010, '[]', 1, null);
insert into outbox_keys (rowid, topic, key, head, free_at, turns, failures, cause) values (6, 'hooks/@endpoints', 'ep_01a2f544d783767db346b03865c8a44f', '01a2f545-2f91-7b45-bb2e-34373f9ad826', 1799411281976, '[]', 1, null);
insert into outbox_keys (rowid, topic, key, head, free_at, turns, failures, cause) values (7, 'ledger', 'in-flight', '01a2f545-32b3-7b44-830e-89ad4d4c53bd', 1799411282664, '[]', 0, null);
insert into outbox_keys (rowid, topic, key, head, free_at, turns, failures, cause) values (8, 'hooks/@endpoints', 'ep_01a2f544d8c47328b6fbb4b0d94a9cc2', '01a2f545-3369-7b72-840b-573969a31db3', 1799411282837, '["01a2f545-3369-7b72-840b-573969a31db3"]', 0, null);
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
insert into outbox_interventions (id, made_at, who, via, action, what, changed) values ('01a2f544-d7ad-7573-a817-d2cab70ac4ec', 1799411259310, 'operator@laptop', 'command', 'add-endpoint', 'endpoint "ep_01a2f544d783767db346b03865c8a44f" of tenant "acme"', 1);
insert into outbox_interventions (id, made_at, who, via, action, what, changed) values ('01a2f544-d862-76b3-8b12-027cfa04157d', 1799411259491, 'operator@laptop', 'command', 'add-endpoint', 'endpoint "ep_01a2f544d83474ebb2faf4b201a734e9" of tenant "globex"', 1);
insert into outbox_interventions (id, made_at, who, via, action, what, changed) values ('01a2f544-d8e2-7763-8c2d-8bc466e7163f', 1799411259620, 'operator@laptop', 'command', 'add-endpoint', 'endpoint "ep_01a2f544d8c47328b6fbb4b0d94a9cc2" of tenant "initech"', 1);
insert into outbox_interventions (id, made_at, who, via, action, what, changed) values ('01a2f544-d970-741f-ad26-29c93c593f3e', 1799411259797, 'operator@laptop', 'command', 'rotate-endpoint', 'endpoint "ep_01a2f544d783767db346b03865c8a44f" of tenant "acme": grace period of 86400 s', 1);
insert into outbox_interventions (id, made_at, who, via, action, what, changed) values ('01a2f544-da26-7627-81a2-269320daaeec', 1799411259953, 'operator@laptop', 'command', 'disable-endpoint', 'endpoint "ep_01a2f544d83474ebb2faf4b201a734e9" of tenant "globex": "unpaid"', 1);
insert into outbox_interventions (id, made_at, who, via, action, what, changed) values ('01a2f545-3178-740a-9c82-bd5ed72ff171', 1799411282315, 'operator@laptop', 'command', 'discard', '01a2f545-29d9-7665-9522-70e3ec8c7cb8', 1);
insert into outbox_interventions (id, made_at, who, via, action, what, changed) values ('01a2f545-31fb-71fc-8ad4-468f55c30275', 1799411282458, 'operator@laptop', 'command', 'pause', 'topic "reports"', 1);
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
insert into outbox_replacements (topic, replace_key, message_id, spared_id, first_at, due_at, is_forced, last_state, spared_state, old_spared_id) values ('orders', 'cart-1', '01a2f545-36a1-72de-97d9-ffc76885e9be', null, 1799411283600, 1799411283600, 0, 'new', null, null);
insert into outbox_replacements (topic, replace_key, message_id, spared_id, first_at, due_at, is_forced, last_state, spared_state, old_spared_id) values ('reports', 'report-1', '01a2f545-36a5-74c7-9c04-b2cc65e86d45', null, 1799411283621, 1799411283621, 0, null, null, null);
CREATE TABLE "outbox_cancelled" (
    id text primary key,
    outcome text not null
) without rowid;
insert into outbox_cancelled (id, outcome) values ('01a2f545-32d5-71eb-9160-1c6c0a541877', 'in_flight');
insert into outbox_cancelled (id, outcome) values ('01a2f545-365c-71b4-8f0b-7a8c6d0f44cf', 'cancelled');
CREATE TABLE "outbox_cancel" (topic, key, id, slot integer primary key default 0) without rowid;
CREATE TABLE "outbox_replace" (topic, replace_key, payload, key, headers, delay_ms, max_wait_ms, expires_ms, dedup_key, slot integer primary key default 0) without rowid;
CREATE TABLE "outbox_schedules" (
    name text primary key,
    -- The cron expression and time zone, and when they were registered.
    timetable text not null,
    since_ms integer not null,
    last_tick_ms integer
) without rowid;
insert into outbox_schedules (name, timetable, since_ms, last_tick_ms) values ('ticks', '* * * * * (UTC)', 1799411277275, 1799411280000);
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
insert into outbox_endpoints (id, tenant, slot, url, topics, headers, secret, previous_secret, previous_secret_expires_at, state, disabled_at, disabled_reason, failing_since, last_error, revision, created_at, updated_at) values ('ep_01a2f544d783767db346b03865c8a44f', 'acme', 1, 'http://receiver.invalid/acme', '["invoices"]', '{"x-plan":"gold"}', 'whsec_YWNtZS1leGFtcGxlLXNlY3JldC0wMDAy', 'whsec_YWNtZS1leGFtcGxlLXNlY3JldC0wMDAx', 1799497659800, 'enabled', null, null, 1799411281948, 'answered 500: status 500 for webhook-retrying', 1, 1799411259304, 1799411259800);
insert into outbox_endpoints (id, tenant, slot, url, topics, headers, secret, previous_secret, previous_secret_expires_at, state, disabled_at, disabled_reason, failing_since, last_error, revision, created_at, updated_at) values ('ep_01a2f544d83474ebb2faf4b201a734e9', 'globex', 1, 'http://receiver.invalid/globex', '["*"]', '{}', 'whsec_Z2xvYmV4LWV4YW1wbGUtc2VjcmV0LTAx', null, null, 'disabled', 1799411259954, 'unpaid', null, null, 2, 1799411259489, 1799411259954);
insert into outbox_endpoints (id, tenant, slot, url, topics, headers, secret, previous_secret, previous_secret_expires_at, state, disabled_at, disabled_reason, failing_since, last_error, revision, created_at, updated_at) values ('ep_01a2f544d8c47328b6fbb4b0d94a9cc2', 'initech', 1, 'http://receiver.invalid/initech', '["*"]', '{}', 'whsec_aW5pdGVjaC1leGFtcGxlLXNlY3JldC0x', null, null, 'enabled', null, null, null, null, 1, 1799411259615, 1799411259615);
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
CREATE TRIGGER "outbox_on_cancel" after insert on "outbox_cancel"
begin
    delete from "outbox_cancel";
    select raise(abort, 'cancel is not enabled: stop all older relays, then run "outboxd migrate --enable-features"')
    where not exists (select 1 from "outbox_versions" where works_with >= 6);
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
                and coalesce((select o.state = 'delivered' and o.topic = original from "outbox" as o where o.id = lower(new.id)), 1)
        )
        select m.rowid
        from topics as t
        cross join "outbox" as m
        where m.topic = t.topic
            and m.key = new.key
            and m.state in ('pending', 'held')
            and (m.topic = new.topic or json_extract(m.headers, '$."outboxd-original"') is not null)
        union all
        -- No index finds these by key, since it would slow down claims. Their due time is the end of their lease, which is at
        -- most five minutes away unless a relay has recorded a longer one.
        select m.rowid
        from topics as t
        cross join "outbox" as m
        where m.topic = t.topic
            and m.key = new.key
            and m.state in ('pending', 'processing')
            and +m.state = 'processing'
            and m.available_at <= (
                select case count(*) when 0 then cast(round((julianday('now') - 2440587.5) * 86400000) as integer) + 300000 else 9e18 end
                from "outbox_control" as c
                where c.topic = '' and c.key = 'long lease'
            )
            and (m.topic = new.topic or json_extract(m.headers, '$."outboxd-original"') is not null)
        union all
        select m.rowid from "outbox" as m where m.id = lower(new.id) and m.state not in ('delivered', 'dead')
        union all
        select m.rowid
        from copy_topics as t
        cross join "outbox" as m
        where m.topic = t.topic
            and m.state in ('pending', 'processing')
            and json_extract(m.headers, '$."outboxd-original"') = lower(new.id)
        union all
        select m.rowid
        from copy_topics as t
        cross join "outbox" as m
        where m.topic = t.topic
            and m.state = 'held'
            and json_extract(m.headers, '$."outboxd-original"') = lower(new.id)
    );
    insert into "outbox_control" (topic, key)
    select topic, id || case state when 'processing' then '' else ' deleted' end
    from "outbox"
    where id in (select id from "outbox_cancelled")
    on conflict do nothing;
    delete from "outbox" where id in (select id from "outbox_cancelled" where outcome <> 'in_flight');
    -- A cancelled message must not suppress a new one as its duplicate.
    update "outbox" set dedup_key = null where id in (select id from "outbox_cancelled") and +dedup_key is not null;
end;
CREATE TRIGGER "outbox_on_replace" after insert on "outbox_replace"
begin
    delete from "outbox_replace";
    select raise(abort, 'replace is not enabled: stop all older relays, then run "outboxd migrate --enable-features"')
    where not exists (select 1 from "outbox_versions" where works_with >= 6);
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
        select nullif(old_spared_id, spared_id) from "outbox_replacements" where topic = new.topic and replace_key = new.replace_key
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
            select nullif(old_spared_id, spared_id) from "outbox_replacements" where topic = new.topic and replace_key = new.replace_key
        )
        and state not in ('processing', 'delivered');
    update "outbox_replacements"
    set message_id = (select id from "outbox" where rowid = last_insert_rowid())
    where topic = new.topic and replace_key = new.replace_key;
end;
CREATE TRIGGER "outbox_on_publish_binary" after insert on "outbox_publish_binary"
begin
    delete from "outbox_publish_binary";
    select raise(abort, 'publishing binary payloads is not enabled: stop all older relays, then run "outboxd migrate --enable-features"')
    where not exists (select 1 from "outbox_versions" where works_with >= 6);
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
CREATE TRIGGER "outbox_on_endpoint_call" after insert on "outbox_endpoint_call"
begin /* outboxd revision 1 */
    delete from "outbox_endpoint_call";
    select raise(abort, 'endpoints are not enabled: stop all older relays, then run "outboxd migrate --enable-features"')
    where not exists (select 1 from "outbox_versions" where works_with >= 7);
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
    -- Older versions of SQLite end a JSON string at an escaped NUL.
    select raise(abort, 'invalid endpoint topics: list 1 to 100 patterns of 1 to 255 bytes, with "*" only at the end, as in "orders.*"')
    where case
        when new.topics is null then 0
        when typeof(new.topics) <> 'text' or not json_valid(new.topics) then 1
        else json_array_length(new.topics) not between 1 and 100 or instr(replace(new.topics, '\\', ''), '\u0000') or exists (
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
        else json_type(new.headers) <> 'object' or instr(replace(new.headers, '\\', ''), '\u0000') or (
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
    select raise(abort, 'invalid endpoint secret: use "whsec_" followed by 24 to 64 bytes in base64')
    from (select rtrim(substr(new.secret, 7), '=') as digits)
    where (
        typeof(new.secret) = 'text'
        and new.secret = 'whsec_' || digits || substr('==', 1, (4 - length(digits) % 4) % 4)
        and length(digits) between 32 and 86
        and digits not glob '*[^A-Za-z0-9+/]*'
        and case length(digits) % 4 when 0 then 1 when 2 then digits glob '*[AQgw]' when 3 then digits glob '*[AEIMQUYcgkosw048]' end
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
    where new.action = 'enable' and id = new.id and state = 'disabled';
    delete from "outbox_endpoints" where new.action = 'delete' and id = new.id;
    insert into "outbox" (id, topic, payload, headers)
    select
        new.message_id,
        'outboxd.endpoint.test',
        json_object('type', 'outboxd.endpoint.test', 'data', json_object('endpoint_id', new.id)),
        json_object('outboxd-tenant', new.tenant, 'outboxd-endpoint', new.id)
    where new.action = 'test';
end;
CREATE INDEX "outbox_by_endpoint" on "outbox" (key, id) where topic glob '*/@endpoints';
commit;
