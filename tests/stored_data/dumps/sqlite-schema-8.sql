-- Written by d80ab875. Don't edit this file: see ../README.md.
-- sent /acme webhook-delivered 01a2f546-1523-79c0-9342-ab596cf468a0
-- sent /acme webhook-retrying 01a2f546-19e8-7130-ae5d-536bd7353473
-- sent /crm copy-dead 01a2f546-14de-875c-bb01-1ced595d6c13
-- sent /crm copy-in-flight 01a2f546-2186-8e21-acca-72fe101f8cad
-- sent /crm copy-ordered-1 01a2f546-1502-8b77-844f-a70201e5b0e8
-- sent /crm copy-ordered-2 01a2f546-1503-84db-9364-c48b563f43c0
-- sent /crm copy-retrying 01a2f546-14dd-8e0c-9070-8f0a5947ae87
-- sent /initech webhook-in-flight 01a2f546-21a2-7a92-b006-38c471797463
-- sent /lake copy-dead 01a2f546-14de-83e4-bd61-78119b9dcbcd
-- sent /lake copy-in-flight 01a2f546-2186-8505-8f49-34384a03bfd5
-- sent /lake copy-ordered-1 01a2f546-1502-8ef4-968c-173fb395cba5
-- sent /lake copy-retrying 01a2f546-14dd-82a0-81b6-9dd6e6bcebe5
-- sent /ledger blocked-1 01a2f546-1485-7612-b950-574c0fc36dc0
-- sent /ledger in-flight-1 01a2f546-2169-78d6-b0dd-5ecdd32100da
-- sent /ledger retrying-1 01a2f546-149e-72e0-8f42-df6c3aec605f
-- sent /orders cancelled-in-flight 01a2f546-2197-74b5-9d6e-1231ec160b7d
-- sent /orders dead 01a2f546-145c-77a3-8144-89def07c2d40
-- sent /orders delivered 01a2f546-1446-7d57-971c-d947926d967d
-- sent /orders discarded 01a2f546-145c-7f0c-a74f-8829923662bf
-- sent /orders in-flight 01a2f546-213d-7c4c-bd68-73c1152ce456
-- sent /orders retrying 01a2f546-145c-745c-a3c9-d520a9a1ef21
-- sent /payments in-doubt 01a2f546-21bd-70e0-bd27-b57b19fd87b5
-- sent /payments recorded 01a2f546-1a25-76d5-965a-8e5dab78b569
-- sent /quotas throttled-1 01a2f546-14cf-730b-8cde-3c6ba099b346
-- sent /steps/1 checkpoint 01a2f546-150c-7d7b-801e-c6325facd690
-- sent /steps/2 checkpoint 01a2f546-150c-7d7b-801e-c6325facd690-s1
-- sent /ticks unnamed 01a2f546-12e0-7e7a-a9d9-7bddff4623a6

pragma journal_mode = wal;
begin;
CREATE TABLE "outbox_versions" (
    version integer primary key,
    -- The oldest schema version whose binaries work on this one.
    works_with integer not null,
    applied_at integer not null default (cast(round((julianday('now') - 2440587.5) * 86400000) as integer))
);
insert into outbox_versions (rowid, version, works_with, applied_at) values (1, 1, 1, 1799411284782);
insert into outbox_versions (rowid, version, works_with, applied_at) values (2, 2, 1, 1799411284782);
insert into outbox_versions (rowid, version, works_with, applied_at) values (3, 3, 1, 1799411284782);
insert into outbox_versions (rowid, version, works_with, applied_at) values (4, 4, 1, 1799411284782);
insert into outbox_versions (rowid, version, works_with, applied_at) values (5, 5, 1, 1799411284782);
insert into outbox_versions (rowid, version, works_with, applied_at) values (6, 6, 6, 1799411284782);
insert into outbox_versions (rowid, version, works_with, applied_at) values (7, 7, 7, 1799411284782);
insert into outbox_versions (rowid, version, works_with, applied_at) values (8, 8, 7, 1799411284782);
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
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (1, '01a2f546-12e0-7e7a-a9d9-7bddff4623a6', 'ticks', 'ticks', '{"schedule":"ticks","scheduled_at":"2027-01-08T12:29:00+00:00"}', '{"outboxd-schedule":"ticks","outboxd-scheduled-at":"2027-01-08T12:29:00+00:00"}', null, 'delivered', 1, 1799411350043, null, 0, null, null, null, 1799411340023, 1799411340096, null, '[{"attempt":1,"digest":"a52a6332ce25f48ee3d8991dc8e05c064171fa1e30992598a6936fe6ecf04940","exchanges":[{"ms":14,"same":true,"to":"POST http://receiver.invalid/ticks"}],"http_status":200,"response":"status 200 for unnamed","result":"delivered","took_ms":32,"at_ms":1799411340096}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (2, '01a2f546-1446-7d57-971c-d947926d967d', 'orders', null, '{"name": "delivered",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', 'order-1', 'delivered', 1, 1799411350586, null, 0, null, null, null, 1799411340358, 1799411340794, null, '[{"attempt":1,"digest":"d26127d900da3d88aedad8794e53b8a3aa69b32509209c66323a96770b51a004","exchanges":[{"ms":50,"same":true,"to":"POST http://receiver.invalid/orders"}],"http_status":200,"response":"status 200 for delivered","result":"delivered","took_ms":126,"at_ms":1799411340794}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (3, '01a2f546-145c-745c-a3c9-d520a9a1ef21', 'orders', null, '{"name": "retrying",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"region": "Zürich"}', null, 'pending', 1, 1799411400882, null, 0, 'responded with 500: status 500 for retrying', 'retry', null, 1799411340380, null, null, '[{"attempt":1,"digest":"d26127d900da3d88aedad8794e53b8a3aa69b32509209c66323a96770b51a004","error":"responded with 500: status 500 for retrying","exchanges":[{"ms":56,"same":true,"to":"POST http://receiver.invalid/orders"}],"http_status":500,"reason":"retry","request":"POST http://receiver.invalid/orders","response":"status 500 for retrying","result":"retry","took_ms":78,"wait":{"cause":587602096,"delay_ms":60000,"earliest_ms":0,"failing_ms":0,"is_slowed":false,"plain_ms":60000,"releases":0},"at_ms":1799411340882}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (4, '01a2f546-145c-77a3-8144-89def07c2d40', 'orders', null, '{"name": "dead",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"region": "Zürich"}', null, 'dead', 1, 1799411350586, null, 0, 'responded with 410: status 410 for dead', 'cancelled', null, 1799411340380, null, 1799411340882, '[{"attempt":1,"digest":"d26127d900da3d88aedad8794e53b8a3aa69b32509209c66323a96770b51a004","error":"responded with 410: status 410 for dead","exchanges":[{"ms":29,"same":true,"to":"POST http://receiver.invalid/orders"}],"http_status":410,"reason":"cancelled","request":"POST http://receiver.invalid/orders","response":"status 410 for dead","result":"dead","took_ms":114,"at_ms":1799411340882}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (5, '01a2f546-145c-7f0c-a74f-8829923662bf', 'orders', null, '{"name": "discarded",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"region": "Zürich"}', null, 'dead', 1, 1799411350586, null, 0, 'discarded by an operator', 'discarded', null, 1799411340380, null, 1799411342928, '[{"attempt":1,"digest":"d26127d900da3d88aedad8794e53b8a3aa69b32509209c66323a96770b51a004","error":"responded with 410: status 410 for discarded","exchanges":[{"ms":58,"same":true,"to":"POST http://receiver.invalid/orders"}],"http_status":410,"reason":"cancelled","request":"POST http://receiver.invalid/orders","response":"status 410 for discarded","result":"dead","took_ms":116,"at_ms":1799411340882}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (6, '01a2f546-146d-75a5-8bfb-c748d9a7ec6a', 'orders', null, '{"name": "expired",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'dead', 1, 1799411350586, null, 0, 'expired before it could be delivered', 'expired', 1799411340494, 1799411340397, null, 1799411340643, '[{"attempt":1,"error":"expired before it could be delivered","reason":"expired","result":"dead","took_ms":0,"at_ms":1799411340643}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (7, '01a2f546-1485-7612-b950-574c0fc36dc0', 'ledger', 'Zoë', '{"name": "blocked-1",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'dead', 1, 1799411350841, null, 0, 'responded with 410: status 410 for blocked-1', 'cancelled', null, 1799411340421, null, 1799411341107, '[{"attempt":1,"digest":"c04724c30420dc902a6ce530e4848dca6af2a91299405c252992899a5518ac6b","error":"responded with 410: status 410 for blocked-1","exchanges":[{"ms":72,"same":true,"to":"POST http://receiver.invalid/ledger"}],"http_status":410,"reason":"cancelled","request":"POST http://receiver.invalid/ledger","response":"status 410 for blocked-1","result":"dead","took_ms":121,"at_ms":1799411341107}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (8, '01a2f546-1486-711d-9597-a24b30828e73', 'ledger', 'Zoë', '{"name": "blocked-2",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'held', 0, 1799411340398, null, 0, null, null, null, 1799411340422, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (9, '01a2f546-148e-7e24-a2a2-5a112546f135', 'ledger', 'Zoë', '{"name": "blocked-3",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'held', 0, 1799411340398, null, 0, null, null, null, 1799411340430, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (10, '01a2f546-149e-72e0-8f42-df6c3aec605f', 'ledger', 'retrying', '{"name": "retrying-1",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'pending', 1, 1799411401245, null, 0, 'responded with 500: status 500 for retrying-1', 'retry', null, 1799411340446, null, null, '[{"attempt":1,"carryover":{"probe_due_ms":15000},"digest":"c04724c30420dc902a6ce530e4848dca6af2a91299405c252992899a5518ac6b","error":"responded with 500: status 500 for retrying-1","exchanges":[{"ms":89,"same":true,"to":"POST http://receiver.invalid/ledger"}],"http_status":500,"reason":"retry","request":"POST http://receiver.invalid/ledger","response":"status 500 for retrying-1","result":"retry","took_ms":114,"wait":{"cause":587602096,"delay_ms":60000,"earliest_ms":0,"failing_ms":0,"is_slowed":false,"plain_ms":60000,"releases":0},"at_ms":1799411341245}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (11, '01a2f546-14ae-70b9-9917-0718addc75ff', 'ledger', 'retrying', '{"name": "retrying-2",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'held', 0, 1799411340441, null, 0, null, null, null, 1799411340462, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (12, '01a2f546-14cf-730b-8cde-3c6ba099b346', 'quotas', 'throttled', '{"name": "throttled-1",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'pending', 1, 1799411401245, null, 0, 'responded with 429: status 429 for throttled-1', 'retry', null, 1799411340495, null, null, '[{"attempt":1,"digest":"ed66d8cd79aceaa2907031578e59b80bd8b9d8d0a732b13f9c6674539492cc34","error":"responded with 429: status 429 for throttled-1","exchanges":[{"ms":49,"same":true,"to":"POST http://receiver.invalid/quotas"}],"http_status":429,"reason":"retry","request":"POST http://receiver.invalid/quotas","response":"status 429 for throttled-1","result":"retry","took_ms":111,"wait":{"cause":587602096,"delay_ms":60000,"earliest_ms":60000,"failing_ms":0,"is_slowed":false,"plain_ms":60000,"releases":0},"at_ms":1799411341245}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (13, '01a2f546-14dd-7169-bcc2-c71abbda5b6d', 'events', null, '{"name": "copy-retrying",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'delivered', 1, 1799411350697, null, 0, null, null, null, 1799411340509, 1799411340955, null, '[{"attempt":1,"copies":2,"result":"delivered","took_ms":0,"at_ms":1799411340955}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (14, '01a2f546-14de-705c-908d-dd6f190f186f', 'events', null, '{"name": "copy-dead",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'delivered', 1, 1799411350697, null, 0, null, null, null, 1799411340510, 1799411340955, null, '[{"attempt":1,"copies":2,"result":"delivered","took_ms":0,"at_ms":1799411340955}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (15, '01a2f546-1502-7274-b4e7-fed45a5d6641', 'events', 'ordered', '{"name": "copy-ordered-1",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'delivered', 1, 1799411350841, null, 0, null, null, null, 1799411340546, 1799411340955, null, '[{"attempt":1,"copies":2,"result":"delivered","took_ms":0,"at_ms":1799411340955}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (16, '01a2f546-1503-7693-bcfa-05e93a79d025', 'events', 'ordered', '{"name": "copy-ordered-2",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'delivered', 1, 1799411351031, null, 0, null, null, null, 1799411340547, 1799411341433, null, '[{"attempt":1,"copies":2,"result":"delivered","took_ms":0,"at_ms":1799411341433}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (17, '01a2f546-150c-7d7b-801e-c6325facd690', 'verbs', null, '{"name": "checkpoint", "do": "steps", "url": "http://receiver.invalid/steps", "topic": "receipts"}', '{}', null, 'pending', 1, 1799411401292, null, 0, 'step 2: Ok(Response { status: 500, headers: [("content-length", "25"), ("connection", "close")], body: [115, 116, 97, 116, 117, 115, 32, 53, 48, 48, 32, 102, 111, 114, 32, 99, 104, 101, 99, 107, 112, 111, 105, 110, 116] })', 'retry', null, 1799411340556, null, null, '[{"attempt":1,"digest":"8e9c6b5fba828f4ec5e93cda925f9d1307c66b85108cc70fbb71e9dc18e3f3b6","error":"step 2: Ok(Response { status: 500, headers: [(\"content-length\", \"25\"), (\"connection\", \"close\")], body: [115, 116, 97, 116, 117, 115, 32, 53, 48, 48, 32, 102, 111, 114, 32, 99, 104, 101, 99, 107, 112, 111, 105, 110, 116] })","exchanges":[{"ms":71,"response":"status 200 for checkpoint","response_headers":[["connection","close"],["content-length","25"]],"status":200,"to":"POST http://receiver.invalid/steps/1"},{"ms":7,"same":true,"step":1,"to":"POST http://receiver.invalid/steps/2"}],"http_status":500,"reason":"retry","request":"POST http://receiver.invalid/steps/2","response":"status 500 for checkpoint","result":"retry","took_ms":329,"wait":{"cause":587602096,"delay_ms":60000,"earliest_ms":0,"failing_ms":0,"is_slowed":false,"plain_ms":60000,"releases":0},"at_ms":1799411341292}]', x'0000000163686172676564');
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (18, '01a2f546-1523-79c0-9342-ab596cf468a0', 'invoices', null, '{"name": "webhook-delivered",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"tenant": "acme"}', null, 'delivered', 1, 1799411350658, null, 0, null, null, null, 1799411340579, 1799411340955, null, '[{"attempt":1,"copies":1,"result":"delivered","took_ms":0,"at_ms":1799411340955}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (19, '01a2f546-168c-7c4d-b603-697aa0e8803e', 'crm/events', null, '{"name": "copy-retrying",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"outboxd-original":"01a2f546-14dd-7169-bcc2-c71abbda5b6d","outboxd-stable-id":"01a2f546-14dd-8e0c-9070-8f0a5947ae87"}', null, 'pending', 1, 1799411401478, null, 0, 'responded with 500: status 500 for copy-retrying', 'retry', null, 1799411340509, null, null, '[{"attempt":1,"digest":"602d296c3b303e10982ac62e7f697608b664d1d9396b2fdae196a8eb852e13ab","error":"responded with 500: status 500 for copy-retrying","exchanges":[{"ms":80,"same":true,"to":"POST http://receiver.invalid/crm"}],"http_status":500,"reason":"retry","request":"POST http://receiver.invalid/crm","response":"status 500 for copy-retrying","result":"retry","took_ms":142,"wait":{"cause":587602096,"delay_ms":60000,"earliest_ms":0,"failing_ms":0,"is_slowed":false,"plain_ms":60000,"releases":0},"at_ms":1799411341478}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (20, '01a2f546-168c-7afd-83da-18c2bbbed4dd', 'lake/events', null, '{"name": "copy-retrying",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"outboxd-original":"01a2f546-14dd-7169-bcc2-c71abbda5b6d","outboxd-stable-id":"01a2f546-14dd-82a0-81b6-9dd6e6bcebe5"}', null, 'delivered', 1, 1799411351031, null, 0, null, null, null, 1799411340509, 1799411341511, null, '[{"attempt":1,"digest":"45bf97d58f76c84c9bfd9c1ffbac9e5eab230a3ce9f8d2cab77952378ce259cc","exchanges":[{"ms":61,"same":true,"to":"POST http://receiver.invalid/lake"}],"http_status":200,"response":"status 200 for copy-retrying","result":"delivered","took_ms":124,"at_ms":1799411341511}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (21, '01a2f546-168c-713f-bcd1-fd4857d310cd', 'crm/events', null, '{"name": "copy-dead",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"outboxd-original":"01a2f546-14de-705c-908d-dd6f190f186f","outboxd-stable-id":"01a2f546-14de-875c-bb01-1ced595d6c13"}', null, 'dead', 1, 1799411350992, null, 0, 'responded with 410: status 410 for copy-dead', 'cancelled', null, 1799411340510, null, 1799411341462, '[{"attempt":1,"digest":"602d296c3b303e10982ac62e7f697608b664d1d9396b2fdae196a8eb852e13ab","error":"responded with 410: status 410 for copy-dead","exchanges":[{"ms":156,"same":true,"to":"POST http://receiver.invalid/crm"}],"http_status":410,"reason":"cancelled","request":"POST http://receiver.invalid/crm","response":"status 410 for copy-dead","result":"dead","took_ms":164,"at_ms":1799411341462}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (22, '01a2f546-168c-78bf-a4b0-af59af904348', 'lake/events', null, '{"name": "copy-dead",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"outboxd-original":"01a2f546-14de-705c-908d-dd6f190f186f","outboxd-stable-id":"01a2f546-14de-83e4-bd61-78119b9dcbcd"}', null, 'delivered', 1, 1799411351031, null, 0, null, null, null, 1799411340510, 1799411341613, null, '[{"attempt":1,"digest":"45bf97d58f76c84c9bfd9c1ffbac9e5eab230a3ce9f8d2cab77952378ce259cc","exchanges":[{"ms":112,"same":true,"to":"POST http://receiver.invalid/lake"}],"http_status":200,"response":"status 200 for copy-dead","result":"delivered","took_ms":174,"at_ms":1799411341613}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (23, '01a2f546-168c-7242-bbf5-ef4b5284975e', 'hooks/invoices', null, '{"name": "webhook-delivered",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"tenant":"acme","outboxd-original":"01a2f546-1523-79c0-9342-ab596cf468a0","outboxd-stable-id":"01a2f546-1523-82ae-8636-b21f9f720899"}', null, 'delivered', 1, 1799411350992, null, 0, null, null, null, 1799411340579, 1799411341433, null, '[{"attempt":1,"copies":1,"result":"delivered","took_ms":5,"at_ms":1799411341433}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (24, '01a2f546-168c-7e03-8144-959f62e3f311', 'crm/events', 'ordered', '{"name": "copy-ordered-1",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"outboxd-original":"01a2f546-1502-7274-b4e7-fed45a5d6641","outboxd-stable-id":"01a2f546-1502-8b77-844f-a70201e5b0e8"}', null, 'delivered', 1, 1799411350992, null, 0, null, null, null, 1799411340546, 1799411341570, null, '[{"attempt":1,"digest":"602d296c3b303e10982ac62e7f697608b664d1d9396b2fdae196a8eb852e13ab","exchanges":[{"ms":106,"same":true,"to":"POST http://receiver.invalid/crm"}],"http_status":200,"response":"status 200 for copy-ordered-1","result":"delivered","took_ms":195,"at_ms":1799411341570}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (25, '01a2f546-168c-76e6-afef-ffdd6dd69cfc', 'lake/events', 'ordered', '{"name": "copy-ordered-1",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"outboxd-original":"01a2f546-1502-7274-b4e7-fed45a5d6641","outboxd-stable-id":"01a2f546-1502-8ef4-968c-173fb395cba5"}', null, 'pending', 1, 1799411401570, null, 0, 'responded with 500: status 500 for copy-ordered-1', 'retry', null, 1799411340546, null, null, '[{"attempt":1,"carryover":{"probe_due_ms":15000},"digest":"45bf97d58f76c84c9bfd9c1ffbac9e5eab230a3ce9f8d2cab77952378ce259cc","error":"responded with 500: status 500 for copy-ordered-1","exchanges":[{"ms":103,"same":true,"to":"POST http://receiver.invalid/lake"}],"http_status":500,"reason":"retry","request":"POST http://receiver.invalid/lake","response":"status 500 for copy-ordered-1","result":"retry","took_ms":168,"wait":{"cause":587602096,"delay_ms":60000,"earliest_ms":0,"failing_ms":0,"is_slowed":false,"plain_ms":60000,"releases":0},"at_ms":1799411341570}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (26, '01a2f546-181f-7c2e-9a7d-4fc0c84bf54e', 'crm/events', 'ordered', '{"name": "copy-ordered-2",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"outboxd-original":"01a2f546-1503-7693-bcfa-05e93a79d025","outboxd-stable-id":"01a2f546-1503-84db-9364-c48b563f43c0"}', null, 'delivered', 1, 1799411351496, null, 0, null, null, null, 1799411340547, 1799411341751, null, '[{"attempt":1,"digest":"602d296c3b303e10982ac62e7f697608b664d1d9396b2fdae196a8eb852e13ab","exchanges":[{"ms":40,"same":true,"to":"POST http://receiver.invalid/crm"}],"http_status":200,"response":"status 200 for copy-ordered-2","result":"delivered","took_ms":60,"at_ms":1799411341751}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (27, '01a2f546-181f-7dea-8364-3192552106e9', 'lake/events', 'ordered', '{"name": "copy-ordered-2",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"outboxd-original":"01a2f546-1503-7693-bcfa-05e93a79d025","outboxd-stable-id":"01a2f546-1503-8c6f-b7bd-29c2c22afbc5"}', null, 'held', 0, 1799411341343, null, 0, null, null, null, 1799411340547, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (28, '01a2f546-181f-79d6-8aed-431d297f87e8', 'hooks/@endpoints', 'ep_01a2f5453d27753099c9dba6ee07799e', '{"name": "webhook-delivered",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"tenant":"acme","outboxd-original":"01a2f546-1523-79c0-9342-ab596cf468a0","outboxd-stable-id":"01a2f546-1523-82ae-8636-b21f9f720899","outboxd-tenant":"acme","outboxd-topic":"invoices","outboxd-via":"01a2f546-168c-7242-bbf5-ef4b5284975e"}', null, 'delivered', 1, 1799411351621, null, 0, null, null, null, 1799411340579, 1799411341727, null, '[{"attempt":1,"digest":"df98db7dd3e1fb161ee9eab96a8d37183c591c68078d06487b0582fcbd5be38d","exchanges":[{"ms":29,"same":true,"to":"POST http://receiver.invalid/acme"}],"http_status":200,"response":"status 200 for webhook-delivered","result":"delivered","took_ms":51,"at_ms":1799411341727}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (29, '01a2f546-19e8-7130-ae5d-536bd7353473', 'invoices', null, '{"name": "webhook-retrying",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"tenant": "acme"}', null, 'delivered', 1, 1799411351908, null, 0, null, null, null, 1799411341800, 1799411341956, null, '[{"attempt":1,"copies":1,"result":"delivered","took_ms":0,"at_ms":1799411341956}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (30, '01a2f546-1a22-75d5-ae34-e1c5a1ee8592', 'invoices', null, '{"name": "webhook-disabled",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"tenant": "globex"}', null, 'delivered', 1, 1799411351908, null, 0, null, null, null, 1799411341858, 1799411341956, null, '[{"attempt":1,"copies":1,"result":"delivered","took_ms":0,"at_ms":1799411341956}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (31, '01a2f546-1a25-76d5-965a-8e5dab78b569', 'payments', null, '{"name": "recorded",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'dead', 1, 1799411352000, null, 0, 'responded with 410: status 410 for recorded', 'cancelled', null, 1799411341861, null, 1799411342091, '[{"attempt":1,"digest":"10cebf729286618e3f117651c14702d0888ef31c523aec1e5f9e44e1f44cacdc","error":"responded with 410: status 410 for recorded","exchanges":[{"content":{"body_bytes":93,"headers":[["content-type","application/json"],["idempotency-key","01a2f546-1a25-76d5-965a-8e5dab78b569"],["user-agent","outboxd-webhook/0.2.0"],["webhook-id","01a2f546-1a25-76d5-965a-8e5dab78b569"],["webhook-timestamp","1799411342"]],"payload":1546916635,"response_headers":[["connection","close"],["content-length","23"]]},"ms":22,"same":true,"to":"POST http://receiver.invalid/payments"}],"http_status":410,"reason":"cancelled","request":"POST http://receiver.invalid/payments","response":"status 410 for recorded","result":"dead","took_ms":30,"at_ms":1799411342091}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (32, '01a2f546-1a82-78b5-bc07-b768d23fb657', 'hooks/invoices', null, '{"name": "webhook-retrying",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"tenant":"acme","outboxd-original":"01a2f546-19e8-7130-ae5d-536bd7353473","outboxd-stable-id":"01a2f546-19e8-86f3-8798-c1b86f7b7c2b"}', null, 'delivered', 1, 1799411352009, null, 0, null, null, null, 1799411341800, 1799411342065, null, '[{"attempt":1,"copies":1,"result":"delivered","took_ms":4,"at_ms":1799411342065}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (33, '01a2f546-1a82-7b5d-9605-b370d52f4684', 'hooks/invoices', null, '{"name": "webhook-disabled",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"tenant":"globex","outboxd-original":"01a2f546-1a22-75d5-ae34-e1c5a1ee8592","outboxd-stable-id":"01a2f546-1a22-857c-b042-529649c2f282"}', null, 'delivered', 1, 1799411352009, null, 0, null, null, null, 1799411341858, 1799411342122, null, '[{"attempt":1,"copies":1,"result":"delivered","took_ms":15,"at_ms":1799411342122}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (34, '01a2f546-1ae6-7d26-b478-2cc6f06ef920', 'hooks/@endpoints', 'ep_01a2f5453d27753099c9dba6ee07799e', '{"name": "webhook-retrying",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"tenant":"acme","outboxd-original":"01a2f546-19e8-7130-ae5d-536bd7353473","outboxd-stable-id":"01a2f546-19e8-86f3-8798-c1b86f7b7c2b","outboxd-tenant":"acme","outboxd-topic":"invoices","outboxd-via":"01a2f546-1a82-78b5-bc07-b768d23fb657"}', null, 'pending', 1, 1799411402395, null, 0, 'responded with 500: status 500 for webhook-retrying', 'retry', null, 1799411341800, null, null, '[{"attempt":1,"digest":"df98db7dd3e1fb161ee9eab96a8d37183c591c68078d06487b0582fcbd5be38d","error":"responded with 500: status 500 for webhook-retrying","exchanges":[{"ms":25,"same":true,"to":"POST http://receiver.invalid/acme"}],"http_status":500,"reason":"retry","request":"POST http://receiver.invalid/acme","response":"status 500 for webhook-retrying","result":"retry","took_ms":95,"wait":{"cause":2038582029,"delay_ms":60000,"earliest_ms":0,"failing_ms":0,"is_slowed":false,"plain_ms":60000,"releases":0},"at_ms":1799411342395}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (35, '01a2f546-1b29-795d-af29-1fa0ebb21a03', 'hooks/@endpoints', 'ep_01a2f5453e0372c597ff0bc87b89b83f', '{"name": "webhook-disabled",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"tenant":"globex","outboxd-original":"01a2f546-1a22-75d5-ae34-e1c5a1ee8592","outboxd-stable-id":"01a2f546-1a22-857c-b042-529649c2f282","outboxd-tenant":"globex","outboxd-topic":"invoices","outboxd-via":"01a2f546-1a82-7b5d-9605-b370d52f4684"}', null, 'dead', 1, 1799411352230, null, 0, 'tenant "globex" has a disabled endpoint, "ep_01a2f5453e0372c597ff0bc87b89b83f"; enable it, and resend what it missed', 'endpoint-disabled', null, 1799411341858, null, 1799411342343, '[{"attempt":1,"error":"tenant \"globex\" has a disabled endpoint, \"ep_01a2f5453e0372c597ff0bc87b89b83f\"; enable it, and resend what it missed","reason":"endpoint-disabled","result":"dead","took_ms":8,"at_ms":1799411342343}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (36, '01a2f546-213d-7c4c-bd68-73c1152ce456', 'orders', null, '{"name": "in-flight",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'processing', 1, 1799411353788, 'b5cc29cc6a812b1cd76957fe8584e68f', 0, null, null, null, 1799411343677, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (37, '01a2f546-2169-78d6-b0dd-5ecdd32100da', 'ledger', 'in-flight', '{"name": "in-flight-1",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'processing', 1, 1799411353837, '1951dd6b8511b57e43eaee67cde2308f', 0, null, null, null, 1799411343721, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (38, '01a2f546-2169-7847-a05d-d9510460f6ab', 'ledger', 'in-flight', '{"name": "in-flight-2",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'held', 0, 1799411343692, null, 0, null, null, null, 1799411343721, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (39, '01a2f546-2186-7476-9d40-fa84957007b7', 'events', null, '{"name": "copy-in-flight",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'delivered', 1, 1799411353815, null, 0, null, null, null, 1799411343750, 1799411343937, null, '[{"attempt":1,"copies":2,"result":"delivered","took_ms":12,"at_ms":1799411343937}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (40, '01a2f546-2197-74b5-9d6e-1231ec160b7d', 'orders', 'cancelled', '{"name": "cancelled-in-flight",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'processing', 1, 1799411353788, '294dac8fc512db9894f687ae9b3183a7', 0, null, null, null, 1799411343767, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (41, '01a2f546-21a2-7a92-b006-38c471797463', 'invoices', null, '{"name": "webhook-in-flight",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"tenant": "initech"}', null, 'delivered', 1, 1799411353810, null, 0, null, null, null, 1799411343778, 1799411343937, null, '[{"attempt":1,"copies":1,"result":"delivered","took_ms":13,"at_ms":1799411343937}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (42, '01a2f546-21bd-70e0-bd27-b57b19fd87b5', 'payments', null, '{"name": "in-doubt",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'processing', 1, 1799411353938, '9c65f0e9b220429eefa9755f675a3833', 0, null, null, null, 1799411343805, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (43, '01a2f546-2240-745f-b3bf-24a49a6b33b9', 'crm/events', null, '{"name": "copy-in-flight",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"outboxd-original":"01a2f546-2186-7476-9d40-fa84957007b7","outboxd-stable-id":"01a2f546-2186-8e21-acca-72fe101f8cad"}', null, 'processing', 1, 1799411353960, '76926c14b1ab676f742e94f86ff29b8f', 0, null, null, null, 1799411343750, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (44, '01a2f546-2240-7cd6-bcbc-2f2511b205f6', 'lake/events', null, '{"name": "copy-in-flight",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"outboxd-original":"01a2f546-2186-7476-9d40-fa84957007b7","outboxd-stable-id":"01a2f546-2186-8505-8f49-34384a03bfd5"}', null, 'delivered', 1, 1799411354007, null, 0, null, null, null, 1799411343750, 1799411344101, null, '[{"attempt":1,"digest":"45bf97d58f76c84c9bfd9c1ffbac9e5eab230a3ce9f8d2cab77952378ce259cc","exchanges":[{"ms":37,"same":true,"to":"POST http://receiver.invalid/lake"}],"http_status":200,"response":"status 200 for copy-in-flight","result":"delivered","took_ms":52,"at_ms":1799411344101}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (45, '01a2f546-2240-7794-9f97-ba3b7cfabed3', 'hooks/invoices', null, '{"name": "webhook-in-flight",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"tenant":"initech","outboxd-original":"01a2f546-21a2-7a92-b006-38c471797463","outboxd-stable-id":"01a2f546-21a2-8780-a098-dbfb0d234e49"}', null, 'delivered', 1, 1799411353960, null, 0, null, null, null, 1799411343778, 1799411344084, null, '[{"attempt":1,"copies":1,"result":"delivered","took_ms":7,"at_ms":1799411344084}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (46, '01a2f546-22cd-7f65-89b7-7c1cbdbe9aaf', 'hooks/@endpoints', 'ep_01a2f545405377249ee92697be5dbaa1', '{"name": "webhook-in-flight",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"tenant":"initech","outboxd-original":"01a2f546-21a2-7a92-b006-38c471797463","outboxd-stable-id":"01a2f546-21a2-8780-a098-dbfb0d234e49","outboxd-tenant":"initech","outboxd-topic":"invoices","outboxd-via":"01a2f546-2240-7794-9f97-ba3b7cfabed3"}', null, 'processing', 1, 1799411354164, '83b9dabaa522a73b121f554be97ef7e1', 0, null, null, null, 1799411343778, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (47, '01a2f546-24e3-7a6b-861b-6da896f59464', 'orders', 'customer-7', '{"name": "waiting",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"region": "Zürich"}', null, 'pending', 0, 1799411344590, null, 0, null, null, 4953011344590, 1799411344611, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (48, '01a2f546-24f8-71e9-8135-58301979ab7a', 'orders', null, '{"name": "delayed",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'pending', 0, 4953011344612, null, 0, null, null, null, 1799411344632, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (49, '01a2f546-2505-70c7-9502-e28aa4f12a46', 'reports', null, '{"name": "paused",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'pending', 0, 1799411344633, null, 0, null, null, null, 1799411344645, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (50, '01a2f546-2520-7329-a3bf-7e3a607a87f2', 'ledger', 'Zoë', '{"name": "blocked-4",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'pending', 0, 1799411344654, null, 0, null, null, null, 1799411344672, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (51, '01a2f546-2530-7842-bf82-8810a1c15813', 'ledger', 'waiting', '{"name": "waiting-1",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'pending', 0, 1799411344673, null, 0, null, null, null, 1799411344688, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (52, '01a2f546-2530-7f6e-a332-3fd690b5abf3', 'ledger', 'waiting', '{"name": "waiting-2",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'pending', 0, 1799411344674, null, 0, null, null, null, 1799411344688, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (53, '01a2f546-2530-7a5e-8565-dcd19e584217', 'ledger', 'waiting', '{"name": "waiting-3",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'pending', 0, 1799411344674, null, 0, null, null, null, 1799411344688, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (54, '01a2f546-2541-755a-96ff-77429fdd83c0', 'quotas', 'throttled', '{"name": "throttled-2",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'pending', 0, 1799411344689, null, 0, null, null, null, 1799411344705, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (55, '01a2f546-255f-7462-a12f-45c63b79cb82', 'events', null, '{"name": "copy-waiting",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'pending', 0, 1799411344706, null, 0, null, null, null, 1799411344735, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (56, '01a2f546-256b-74ac-b70c-163314f62cc7', 'invoices', null, '{"name": "webhook-waiting",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"tenant": "acme"}', null, 'pending', 0, 1799411344736, null, 0, null, null, null, 1799411344747, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (57, '01a2f546-259e-75a7-8565-bee2178de763', 'orders', null, '"hex:000102030405060708090A0B0C0D0E0F101112131415161718191A1B1C1D1E1F202122232425262728292A2B2C2D2E2F303132333435363738393A3B3C3D3E3F404142434445464748494A4B4C4D4E4F505152535455565758595A5B5C5D5E5F606162636465666768696A6B6C6D6E6F707172737475767778797A7B7C7D7E7F808182838485868788898A8B8C8D8E8F909192939495969798999A9B9C9D9E9FA0A1A2A3A4A5A6A7A8A9AAABACADAEAFB0B1B2B3B4B5B6B7B8B9BABBBCBDBEBFC0C1C2C3C4C5C6C7C8C9CACBCCCDCECFD0D1D2D3D4D5D6D7D8D9DADBDCDDDEDFE0E1E2E3E4E5E6E7E8E9EAEBECEDEEEFF0F1F2F3F4F5F6F7F8F9FAFBFCFDFEFF"', '{"outboxd-content-type":"application/x-protobuf"}', null, 'pending', 0, 1799411344798, null, 0, null, null, null, 1799411344798, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (59, '01a2f546-25aa-795f-a341-3f84532b599f', 'orders', 'cart-1', '{"name": "replacement",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'pending', 0, 1799411344802, null, 0, null, null, null, 1799411344810, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (60, '01a2f546-25c3-718c-8728-ebfe2e6d20af', 'reports', 'report-1', '{"name": "replaced-after-the-upgrade",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'pending', 0, 1799411344835, null, 0, null, null, null, 1799411344835, null, null, '[]', null);
CREATE TABLE "outbox_control" (
    topic text not null,
    key text not null default '',
    paused_at integer,
    primary key (topic, key)
) without rowid;
insert into outbox_control (topic, key, paused_at) values ('', 'a relay has seen this subscriber lately: {"subscriber":{"name":"crm","topics":"events","order":"none","former_name":null},"seen_ms":1799411327848}', null);
insert into outbox_control (topic, key, paused_at) values ('', 'a relay has seen this subscriber lately: {"subscriber":{"name":"hooks","topics":"invoices","order":"none","former_name":null},"seen_ms":1799411327848}', null);
insert into outbox_control (topic, key, paused_at) values ('', 'a relay has seen this subscriber lately: {"subscriber":{"name":"lake","topics":"events","order":"block","former_name":null},"seen_ms":1799411327848}', null);
insert into outbox_control (topic, key, paused_at) values ('', 'copies have stable IDs', null);
insert into outbox_control (topic, key, paused_at) values ('', 'the IDs of ticks are derived from: "01a2f545-4819-7414-b68c-0f1776d8c7ca"', null);
insert into outbox_control (topic, key, paused_at) values ('', 'this environment has loaded this plugin: ["production","crm"]', null);
insert into outbox_control (topic, key, paused_at) values ('', 'this environment has loaded this plugin: ["production","hooks"]', null);
insert into outbox_control (topic, key, paused_at) values ('', 'this environment has loaded this plugin: ["production","lake"]', null);
insert into outbox_control (topic, key, paused_at) values ('', 'this environment has loaded this plugin: ["production","ledger"]', null);
insert into outbox_control (topic, key, paused_at) values ('', 'this environment has loaded this plugin: ["production","orders"]', null);
insert into outbox_control (topic, key, paused_at) values ('', 'this environment has loaded this plugin: ["production","payments"]', null);
insert into outbox_control (topic, key, paused_at) values ('', 'this environment has loaded this plugin: ["production","quotas"]', null);
insert into outbox_control (topic, key, paused_at) values ('', 'this environment has loaded this plugin: ["production","ticks"]', null);
insert into outbox_control (topic, key, paused_at) values ('', 'this outbox belongs to the environment "production"', null);
insert into outbox_control (topic, key, paused_at) values ('', 'this plugin version has delivered: {"plugin":"crm","number":1,"id":"d600b3a3a1c3b5c8ff708a2c5158dc2cad8aa32f44f68b5248c2fd9424b3d474"}', null);
insert into outbox_control (topic, key, paused_at) values ('', 'this plugin version has delivered: {"plugin":"hooks","number":1,"id":"d33ce731f8f7d89cf6cd3f691a2d8d3a2b0f7a4db709bddbb14f06f138004991"}', null);
insert into outbox_control (topic, key, paused_at) values ('', 'this plugin version has delivered: {"plugin":"lake","number":1,"id":"caefa5359af785431cd9c6310bb9f367ae63e46d513eb3b93e05863f9f2b5170"}', null);
insert into outbox_control (topic, key, paused_at) values ('', 'this plugin version has delivered: {"plugin":"orders","number":1,"id":"3ed1b54f472ffd8d0f6c9620fc3bc92e2a2afeb173b4f1c2d5c2e19733e5eb62"}', null);
insert into outbox_control (topic, key, paused_at) values ('', 'this plugin version has delivered: {"plugin":"ticks","number":1,"id":"33bf44deb5c23fb4397dcf4766b6cb81194eae38012b0a7d933e1bd32e3a67ef"}', null);
insert into outbox_control (topic, key, paused_at) values ('orders', '01a2f546-2197-74b5-9d6e-1231ec160b7d', null);
insert into outbox_control (topic, key, paused_at) values ('orders', '01a2f546-2197-74b5-9d6e-1231ec160b7d cancelled series', null);
insert into outbox_control (topic, key, paused_at) values ('orders', '01a2f546-257b-791e-bef4-a66252119256 deleted', null);
insert into outbox_control (topic, key, paused_at) values ('orders', '01a2f546-25a2-7f43-a539-56e6b3a59a40 deleted', null);
insert into outbox_control (topic, key, paused_at) values ('reports', '', 1799411343407);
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
insert into outbox_keys (rowid, topic, key, head, free_at, turns, failures, cause) values (1, 'ledger', 'Zoë', '01a2f546-1485-7612-b950-574c0fc36dc0', 1799411340732, '[]', 0, null);
insert into outbox_keys (rowid, topic, key, head, free_at, turns, failures, cause) values (2, 'ledger', 'retrying', '01a2f546-149e-72e0-8f42-df6c3aec605f', 1799411340732, '[]', 0, null);
insert into outbox_keys (rowid, topic, key, head, free_at, turns, failures, cause) values (3, 'quotas', 'throttled', null, 1799411401223, '[]', 5, 'retry-after');
insert into outbox_keys (rowid, topic, key, head, free_at, turns, failures, cause) values (5, 'lake/events', 'ordered', '01a2f546-168c-76e6-afef-ffdd6dd69cfc', 1799411341138, '[]', 0, null);
insert into outbox_keys (rowid, topic, key, head, free_at, turns, failures, cause) values (6, 'hooks/@endpoints', 'ep_01a2f5453d27753099c9dba6ee07799e', '01a2f546-1ae6-7d26-b478-2cc6f06ef920', 1799411342380, '[]', 0, null);
insert into outbox_keys (rowid, topic, key, head, free_at, turns, failures, cause) values (7, 'ledger', 'in-flight', '01a2f546-2169-78d6-b0dd-5ecdd32100da', 1799411343821, '[]', 0, null);
insert into outbox_keys (rowid, topic, key, head, free_at, turns, failures, cause) values (8, 'hooks/@endpoints', 'ep_01a2f545405377249ee92697be5dbaa1', '01a2f546-22cd-7f65-89b7-7c1cbdbe9aaf', 1799411344123, '["01a2f546-22cd-7f65-89b7-7c1cbdbe9aaf"]', 0, null);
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
insert into outbox_interventions (id, made_at, who, via, action, what, changed) values ('01a2f545-3c55-7300-a07e-69722e70d54f', 1799411285090, 'operator@laptop', 'command', 'stamp', 'environment "production"', 1);
insert into outbox_interventions (id, made_at, who, via, action, what, changed) values ('01a2f545-3d46-7556-980a-80d00c151083', 1799411285319, 'operator@laptop', 'command', 'add-endpoint', 'endpoint "ep_01a2f5453d27753099c9dba6ee07799e" of tenant "acme"', 1);
insert into outbox_interventions (id, made_at, who, via, action, what, changed) values ('01a2f545-3e58-729b-9fc7-670137eaf6ae', 1799411285598, 'operator@laptop', 'command', 'add-endpoint', 'endpoint "ep_01a2f5453e0372c597ff0bc87b89b83f" of tenant "globex"', 1);
insert into outbox_interventions (id, made_at, who, via, action, what, changed) values ('01a2f545-40b4-74fa-9603-b22a9c1c1ba8', 1799411286198, 'operator@laptop', 'command', 'add-endpoint', 'endpoint "ep_01a2f545405377249ee92697be5dbaa1" of tenant "initech"', 1);
insert into outbox_interventions (id, made_at, who, via, action, what, changed) values ('01a2f545-4110-705f-a729-4fcbb0534878', 1799411286297, 'operator@laptop', 'command', 'rotate-endpoint', 'endpoint "ep_01a2f5453d27753099c9dba6ee07799e" of tenant "acme": grace period of 86400 s', 1);
insert into outbox_interventions (id, made_at, who, via, action, what, changed) values ('01a2f545-4222-73f0-a445-e1dbe700b970', 1799411286592, 'operator@laptop', 'command', 'disable-endpoint', 'endpoint "ep_01a2f5453e0372c597ff0bc87b89b83f" of tenant "globex": "unpaid"', 1);
insert into outbox_interventions (id, made_at, who, via, action, what, changed) values ('01a2f546-1e22-7681-b797-059172787d21', 1799411342920, 'operator@laptop', 'command', 'discard', '01a2f546-145c-7f0c-a74f-8829923662bf', 1);
insert into outbox_interventions (id, made_at, who, via, action, what, changed) values ('01a2f546-2006-745b-b2a1-8fe9f6ae7d14', 1799411343405, 'operator@laptop', 'command', 'pause', 'topic "reports"', 1);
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
insert into outbox_replacements (topic, replace_key, message_id, spared_id, first_at, due_at, is_forced, last_state, spared_state, old_spared_id) values ('orders', 'cart-1', '01a2f546-25aa-795f-a341-3f84532b599f', null, 1799411344802, 1799411344802, 0, 'new', null, null);
insert into outbox_replacements (topic, replace_key, message_id, spared_id, first_at, due_at, is_forced, last_state, spared_state, old_spared_id) values ('reports', 'report-1', '01a2f546-25c3-718c-8728-ebfe2e6d20af', null, 1799411344835, 1799411344835, 0, null, null, null);
CREATE TABLE "outbox_cancelled" (
    id text primary key,
    outcome text not null
) without rowid;
insert into outbox_cancelled (id, outcome) values ('01a2f546-2197-74b5-9d6e-1231ec160b7d', 'in_flight');
insert into outbox_cancelled (id, outcome) values ('01a2f546-257b-791e-bef4-a66252119256', 'cancelled');
CREATE TABLE "outbox_cancel" (topic, key, id, slot integer primary key default 0) without rowid;
CREATE TABLE "outbox_replace" (topic, replace_key, payload, key, headers, delay_ms, max_wait_ms, expires_ms, dedup_key, slot integer primary key default 0) without rowid;
CREATE TABLE "outbox_schedules" (
    name text primary key,
    -- The cron expression and time zone, and when they were registered.
    timetable text not null,
    since_ms integer not null,
    last_tick_ms integer
) without rowid;
insert into outbox_schedules (name, timetable, since_ms, last_tick_ms) values ('ticks', '* * * * * (UTC)', 1799411288097, 1799411340000);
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
insert into outbox_endpoints (id, tenant, slot, url, topics, headers, secret, previous_secret, previous_secret_expires_at, state, disabled_at, disabled_reason, failing_since, last_error, revision, created_at, updated_at) values ('ep_01a2f5453d27753099c9dba6ee07799e', 'acme', 1, 'http://receiver.invalid/acme', '["invoices"]', '{"x-plan":"gold"}', 'whsec_YWNtZS1leGFtcGxlLXNlY3JldC0wMDAy', 'whsec_YWNtZS1leGFtcGxlLXNlY3JldC0wMDAx', 1799497686298, 'enabled', null, null, 1799411342344, 'responded with 500: status 500 for webhook-retrying', 1, 1799411285314, 1799411286298);
insert into outbox_endpoints (id, tenant, slot, url, topics, headers, secret, previous_secret, previous_secret_expires_at, state, disabled_at, disabled_reason, failing_since, last_error, revision, created_at, updated_at) values ('ep_01a2f5453e0372c597ff0bc87b89b83f', 'globex', 1, 'http://receiver.invalid/globex', '["*"]', '{}', 'whsec_Z2xvYmV4LWV4YW1wbGUtc2VjcmV0LTAx', null, null, 'disabled', 1799411286593, 'unpaid', null, null, 2, 1799411285587, 1799411286593);
insert into outbox_endpoints (id, tenant, slot, url, topics, headers, secret, previous_secret, previous_secret_expires_at, state, disabled_at, disabled_reason, failing_since, last_error, revision, created_at, updated_at) values ('ep_01a2f545405377249ee92697be5dbaa1', 'initech', 1, 'http://receiver.invalid/initech', '["*"]', '{}', 'whsec_aW5pdGVjaC1leGFtcGxlLXNlY3JldC0x', null, null, 'enabled', null, null, null, null, 1, 1799411286196, 1799411286196);
CREATE TABLE "outbox_limits" (
    name text primary key,
    revision integer not null,
    relay_shares text not null
) without rowid;
insert into outbox_limits (name, revision, relay_shares) values ('bank', 5, '{"last_start_us":1799411343875000,"handed_over_us":0,"relays":[{"relay":12185815676095533878,"slots":1,"wanted_slots":1,"wants_starts":false,"served_us":1799411343875000,"plugins":[],"renewed_us":1799411344378000,"expires_us":1799411354378000}]}');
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
CREATE INDEX "outbox_by_endpoint" on "outbox" (key, id) where topic glob '*/@endpoints';
CREATE INDEX "outbox_by_key" on "outbox" (key, id) where key is not null and state = 'delivered';
commit;
