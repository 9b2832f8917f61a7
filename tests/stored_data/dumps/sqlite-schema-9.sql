-- Written by 2d3d8c29. Don't edit this file: see ../README.md.
-- sent /acme webhook-delivered 01a2fb0d-94bc-7088-a122-d4729c8c4cd7
-- sent /acme webhook-retrying 01a2fb0d-9ad3-7ba4-a39d-0bb78494e713
-- sent /crm copy-dead 01a2fb0d-934a-89eb-9846-19eeceec392d
-- sent /crm copy-in-flight 01a2fb0d-a447-85cb-8466-86214b8b9451
-- sent /crm copy-ordered-1 01a2fb0d-9381-8177-8b3c-34af39ab5bff
-- sent /crm copy-ordered-2 01a2fb0d-9382-8ccc-9768-7a18a498b338
-- sent /crm copy-retrying 01a2fb0d-934a-82e6-a2c6-c7b0a5842a11
-- sent /initech webhook-in-flight 01a2fb0d-a46c-7630-810d-a37aff22562a
-- sent /lake copy-dead 01a2fb0d-934a-89d3-b9d3-791f4702d52e
-- sent /lake copy-in-flight 01a2fb0d-a447-82b7-96cf-c46b7408c43a
-- sent /lake copy-ordered-1 01a2fb0d-9381-8753-ae53-64a8a2b6ee9a
-- sent /lake copy-retrying 01a2fb0d-934a-85fa-a55e-2c4e435a70a1
-- sent /ledger blocked-1 01a2fb0d-92eb-7718-b757-971a6f0b3073
-- sent /ledger in-flight-1 01a2fb0d-a426-7adb-b011-0ca1fa750d76
-- sent /ledger retrying-1 01a2fb0d-9317-74d8-83d2-46a59b2b050f
-- sent /ledger run-1 01a2fb0d-ab3a-7aa5-9545-11b050950f8f
-- sent /ledger run-2 01a2fb0d-ab4b-7b5f-9aba-41742080fb5a
-- sent /ledger run-3 01a2fb0d-ab4b-76e6-a5f3-40810fd66d08
-- sent /ledger run-4 01a2fb0d-ab4c-795d-b440-3b9c60373012
-- sent /ledger run-5 01a2fb0d-ab4c-7287-9a3e-f16a144b63c2
-- sent /orders cancelled-in-flight 01a2fb0d-a44e-7b89-a8bd-d5d7cc67a7d9
-- sent /orders dead 01a2fb0d-92b2-7a01-8781-c6c0c2b92ada
-- sent /orders delivered 01a2fb0d-926c-75aa-98a6-e648be60c85c
-- sent /orders discarded 01a2fb0d-92b2-7390-a870-5f0bed3837c0
-- sent /orders in-flight 01a2fb0d-a409-74a7-a10b-3b4d8e75ffa4
-- sent /orders retrying 01a2fb0d-92b1-7c8b-bb3f-fa7fa90b266d
-- sent /payments in-doubt 01a2fb0d-a499-71b9-a216-5bf4f4043330
-- sent /payments recorded 01a2fb0d-9b60-764e-93f5-5ba71fab7743
-- sent /quotas throttled-1 01a2fb0d-9348-7906-a104-89f07a7457a1
-- sent /steps/1 checkpoint 01a2fb0d-9456-76a0-9097-4a12d38b34a6
-- sent /steps/2 checkpoint 01a2fb0d-9456-76a0-9097-4a12d38b34a6-s1
-- sent /ticks unnamed 01a2fb0d-90e0-7443-bf02-f145e6ce9049

pragma journal_mode = wal;
begin;
CREATE TABLE "outbox_versions" (
    version integer primary key,
    -- The oldest schema version whose binaries work on this one.
    works_with integer not null,
    applied_at integer not null default (cast(round((julianday('now') - 2440587.5) * 86400000) as integer))
);
insert into outbox_versions (rowid, version, works_with, applied_at) values (9, 9, 9, 1799508234880);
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
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (1, '01a2fb0d-90e0-7443-bf02-f145e6ce9049', 'ticks', 'ticks', '{"schedule":"ticks","scheduled_at":"2027-01-09T15:25:00+00:00"}', '{"outboxd-schedule":"ticks","outboxd-scheduled-at":"2027-01-09T15:25:00+00:00"}', null, 'delivered', 1, 1799508310144, null, 0, null, null, null, 1799508300045, 1799508300306, null, '[{"attempt":1,"digest":"4ec7e7046773ba76c84651e2fe447debc9e684359667057435dea0345eae9092","exchanges":[{"ms":53,"same":true,"to":"POST http://receiver.invalid/ticks"}],"http_status":200,"response":"status 200 for unnamed","result":"delivered","took_ms":110,"at_ms":1799508300306}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (2, '01a2fb0d-926c-75aa-98a6-e648be60c85c', 'orders', null, '{"name": "delivered",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', 'order-1', 'delivered', 1, 1799508310503, null, 0, null, null, null, 1799508300396, 1799508301211, null, '[{"attempt":1,"digest":"0129d4ec3932f2b42328d4e4dacf1e6d4b575462a9fefc8e59954077f1fa8371","exchanges":[{"ms":31,"same":true,"to":"POST http://receiver.invalid/orders"}],"http_status":200,"response":"status 200 for delivered","result":"delivered","took_ms":147,"at_ms":1799508301211}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (3, '01a2fb0d-92b1-7c8b-bb3f-fa7fa90b266d', 'orders', null, '{"name": "retrying",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"region": "Zürich"}', null, 'pending', 1, 1799508361010, null, 0, 'responded with 500: status 500 for retrying', 'retry', null, 1799508300465, null, null, '[{"attempt":1,"digest":"0129d4ec3932f2b42328d4e4dacf1e6d4b575462a9fefc8e59954077f1fa8371","error":"responded with 500: status 500 for retrying","exchanges":[{"ms":31,"same":true,"to":"POST http://receiver.invalid/orders"}],"http_status":500,"reason":"retry","request":"POST http://receiver.invalid/orders","response":"status 500 for retrying","result":"retry","took_ms":60,"wait":{"cause":3738870099,"delay_ms":60000,"earliest_ms":0,"failing_ms":0,"is_slowed":false,"plain_ms":60000,"releases":0},"at_ms":1799508301010}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (4, '01a2fb0d-92b2-7a01-8781-c6c0c2b92ada', 'orders', null, '{"name": "dead",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"region": "Zürich"}', null, 'dead', 1, 1799508310503, null, 0, 'responded with 410: status 410 for dead', 'cancelled', null, 1799508300466, null, 1799508300639, '[{"attempt":1,"digest":"0129d4ec3932f2b42328d4e4dacf1e6d4b575462a9fefc8e59954077f1fa8371","error":"responded with 410: status 410 for dead","exchanges":[{"ms":18,"same":true,"to":"POST http://receiver.invalid/orders"}],"http_status":410,"reason":"cancelled","request":"POST http://receiver.invalid/orders","response":"status 410 for dead","result":"dead","took_ms":24,"at_ms":1799508300639}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (5, '01a2fb0d-92b2-7390-a870-5f0bed3837c0', 'orders', null, '{"name": "discarded",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"region": "Zürich"}', null, 'dead', 1, 1799508310503, null, 0, 'discarded by an operator', 'discarded', null, 1799508300466, null, 1799508303723, '[{"attempt":1,"digest":"0129d4ec3932f2b42328d4e4dacf1e6d4b575462a9fefc8e59954077f1fa8371","error":"responded with 410: status 410 for discarded","exchanges":[{"ms":15,"same":true,"to":"POST http://receiver.invalid/orders"}],"http_status":410,"reason":"cancelled","request":"POST http://receiver.invalid/orders","response":"status 410 for discarded","result":"dead","took_ms":35,"at_ms":1799508301010}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (6, '01a2fb0d-92cc-72da-84b4-41195a9f8a71', 'orders', null, '{"name": "expired",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'dead', 1, 1799508310590, null, 0, 'expired before it could be delivered', 'expired', 1799508300589, 1799508300492, null, 1799508301211, '[{"attempt":1,"error":"expired before it could be delivered","reason":"expired","result":"dead","took_ms":0,"at_ms":1799508301211}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (7, '01a2fb0d-92eb-7718-b757-971a6f0b3073', 'ledger', 'Zoë', '{"name": "blocked-1",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'dead', 1, 1799508310834, null, 0, 'responded with 410: status 410 for blocked-1', 'cancelled', null, 1799508300523, null, 1799508301211, '[{"attempt":1,"digest":"dbf5292b0f920e9b049a747f47e9805d01c530b3c7b75693bdef35972b1f3664","error":"responded with 410: status 410 for blocked-1","exchanges":[{"ms":63,"same":true,"to":"POST http://receiver.invalid/ledger"}],"http_status":410,"reason":"cancelled","request":"POST http://receiver.invalid/ledger","response":"status 410 for blocked-1","result":"dead","took_ms":70,"at_ms":1799508301211}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (8, '01a2fb0d-92eb-7c75-a07b-cc79485bdc4c', 'ledger', 'Zoë', '{"name": "blocked-2",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'held', 0, 1799508300502, null, 0, null, null, null, 1799508300523, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (9, '01a2fb0d-92eb-7f58-9136-22a55489abee', 'ledger', 'Zoë', '{"name": "blocked-3",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'held', 0, 1799508300502, null, 0, null, null, null, 1799508300523, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (10, '01a2fb0d-9317-74d8-83d2-46a59b2b050f', 'ledger', 'retrying', '{"name": "retrying-1",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'pending', 1, 1799508361211, null, 0, 'responded with 500: status 500 for retrying-1', 'retry', null, 1799508300567, null, null, '[{"attempt":1,"carryover":{"probe_due_ms":15000},"digest":"dbf5292b0f920e9b049a747f47e9805d01c530b3c7b75693bdef35972b1f3664","error":"responded with 500: status 500 for retrying-1","exchanges":[{"ms":78,"same":true,"to":"POST http://receiver.invalid/ledger"}],"http_status":500,"reason":"retry","request":"POST http://receiver.invalid/ledger","response":"status 500 for retrying-1","result":"retry","took_ms":80,"wait":{"cause":3738870099,"delay_ms":60000,"earliest_ms":0,"failing_ms":0,"is_slowed":false,"plain_ms":60000,"releases":0},"at_ms":1799508301211}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (11, '01a2fb0d-9329-7765-b79e-b9a0c18d1c46', 'ledger', 'retrying', '{"name": "retrying-2",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'held', 0, 1799508300541, null, 0, null, null, null, 1799508300585, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (12, '01a2fb0d-9348-7906-a104-89f07a7457a1', 'quotas', 'throttled', '{"name": "throttled-1",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'pending', 1, 1799508361507, null, 0, 'responded with 429: status 429 for throttled-1', 'retry', null, 1799508300616, null, null, '[{"attempt":1,"digest":"d76c888dcf66a30057bd27d6fb5071745b18c82e04dc1bec69dc94732e166064","error":"responded with 429: status 429 for throttled-1","exchanges":[{"ms":24,"same":true,"to":"POST http://receiver.invalid/quotas"}],"http_status":429,"reason":"retry","request":"POST http://receiver.invalid/quotas","response":"status 429 for throttled-1","result":"retry","took_ms":56,"wait":{"cause":3738870099,"delay_ms":60000,"earliest_ms":60000,"failing_ms":0,"is_slowed":false,"plain_ms":60000,"releases":0},"at_ms":1799508301507}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (13, '01a2fb0d-934a-7d41-b535-44af508dc222', 'events', null, '{"name": "copy-retrying",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'delivered', 1, 1799508311118, null, 0, null, null, null, 1799508300618, 1799508301407, null, '[{"attempt":1,"copies":2,"result":"delivered","took_ms":20,"at_ms":1799508301407}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (14, '01a2fb0d-934a-72e7-ab43-7bc2a924713e', 'events', null, '{"name": "copy-dead",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'delivered', 1, 1799508311118, null, 0, null, null, null, 1799508300618, 1799508301407, null, '[{"attempt":1,"copies":2,"result":"delivered","took_ms":20,"at_ms":1799508301407}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (15, '01a2fb0d-9381-77fb-be29-4d03961de1ae', 'events', 'ordered', '{"name": "copy-ordered-1",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'delivered', 1, 1799508311118, null, 0, null, null, null, 1799508300673, 1799508301407, null, '[{"attempt":1,"copies":2,"result":"delivered","took_ms":17,"at_ms":1799508301407}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (16, '01a2fb0d-9382-78d2-8d60-8572f963cbde', 'events', 'ordered', '{"name": "copy-ordered-2",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'delivered', 1, 1799508312025, null, 0, null, null, null, 1799508300674, 1799508302107, null, '[{"attempt":1,"copies":2,"result":"delivered","took_ms":0,"at_ms":1799508302107}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (17, '01a2fb0d-9456-76a0-9097-4a12d38b34a6', 'verbs', null, '{"name": "checkpoint", "do": "steps", "url": "http://receiver.invalid/steps", "topic": "receipts"}', '{}', null, 'pending', 1, 1799508361851, null, 0, 'step 2: Ok(Response { status: 500, headers: [("content-length", "25"), ("connection", "close")], body: [115, 116, 97, 116, 117, 115, 32, 53, 48, 48, 32, 102, 111, 114, 32, 99, 104, 101, 99, 107, 112, 111, 105, 110, 116] })', 'retry', null, 1799508300886, null, null, '[{"attempt":1,"digest":"74a05db173998c037149fa6404807f83436cd654c9152a3cb9aff0d655254803","error":"step 2: Ok(Response { status: 500, headers: [(\"content-length\", \"25\"), (\"connection\", \"close\")], body: [115, 116, 97, 116, 117, 115, 32, 53, 48, 48, 32, 102, 111, 114, 32, 99, 104, 101, 99, 107, 112, 111, 105, 110, 116] })","exchanges":[{"ms":20,"response":"status 200 for checkpoint","response_headers":[["connection","close"],["content-length","25"]],"status":200,"to":"POST http://receiver.invalid/steps/1"},{"ms":6,"same":true,"step":1,"to":"POST http://receiver.invalid/steps/2"}],"http_status":500,"reason":"retry","request":"POST http://receiver.invalid/steps/2","response":"status 500 for checkpoint","result":"retry","took_ms":116,"wait":{"cause":3738870099,"delay_ms":60000,"earliest_ms":0,"failing_ms":0,"is_slowed":false,"plain_ms":60000,"releases":0},"at_ms":1799508301851}]', x'0000000163686172676564');
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (18, '01a2fb0d-94bc-7088-a122-d4729c8c4cd7', 'invoices', null, '{"name": "webhook-delivered",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"tenant": "acme"}', null, 'delivered', 1, 1799508311539, null, 0, null, null, null, 1799508300988, 1799508301688, null, '[{"attempt":1,"copies":1,"result":"delivered","took_ms":0,"at_ms":1799508301688}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (19, '01a2fb0d-962c-7537-b5a3-c6b03ec15880', 'crm/events', null, '{"name": "copy-dead",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"outboxd-original":"01a2fb0d-934a-72e7-ab43-7bc2a924713e","outboxd-stable-id":"01a2fb0d-934a-89eb-9846-19eeceec392d"}', null, 'dead', 1, 1799508311744, null, 0, 'responded with 410: status 410 for copy-dead', 'cancelled', null, 1799508300618, null, 1799508302209, '[{"attempt":1,"digest":"31df3c7863a77eaa6182c473a4e806290e94da367b87e8b144b0e8df0a136ee3","error":"responded with 410: status 410 for copy-dead","exchanges":[{"ms":87,"same":true,"to":"POST http://receiver.invalid/crm"}],"http_status":410,"reason":"cancelled","request":"POST http://receiver.invalid/crm","response":"status 410 for copy-dead","result":"dead","took_ms":88,"at_ms":1799508302209}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (20, '01a2fb0d-962c-772e-9447-3724b298d290', 'lake/events', null, '{"name": "copy-dead",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"outboxd-original":"01a2fb0d-934a-72e7-ab43-7bc2a924713e","outboxd-stable-id":"01a2fb0d-934a-89d3-b9d3-791f4702d52e"}', null, 'delivered', 1, 1799508312025, null, 0, null, null, null, 1799508300618, 1799508302248, null, '[{"attempt":1,"digest":"e59a93b9c058f49c1cc7f149468f6278d773403c7ff89dbda1da1ad8164e36c4","exchanges":[{"ms":75,"same":true,"to":"POST http://receiver.invalid/lake"}],"http_status":200,"response":"status 200 for copy-dead","result":"delivered","took_ms":98,"at_ms":1799508302248}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (21, '01a2fb0d-962c-746f-bf17-f307d259e0de', 'crm/events', null, '{"name": "copy-retrying",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"outboxd-original":"01a2fb0d-934a-7d41-b535-44af508dc222","outboxd-stable-id":"01a2fb0d-934a-82e6-a2c6-c7b0a5842a11"}', null, 'pending', 1, 1799508362209, null, 0, 'responded with 500: status 500 for copy-retrying', 'retry', null, 1799508300618, null, null, '[{"attempt":1,"digest":"31df3c7863a77eaa6182c473a4e806290e94da367b87e8b144b0e8df0a136ee3","error":"responded with 500: status 500 for copy-retrying","exchanges":[{"ms":70,"same":true,"to":"POST http://receiver.invalid/crm"}],"http_status":500,"reason":"retry","request":"POST http://receiver.invalid/crm","response":"status 500 for copy-retrying","result":"retry","took_ms":107,"wait":{"cause":3738870099,"delay_ms":60000,"earliest_ms":0,"failing_ms":0,"is_slowed":false,"plain_ms":60000,"releases":0},"at_ms":1799508302209}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (22, '01a2fb0d-962c-771e-aa15-48edcb60dac2', 'lake/events', null, '{"name": "copy-retrying",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"outboxd-original":"01a2fb0d-934a-7d41-b535-44af508dc222","outboxd-stable-id":"01a2fb0d-934a-85fa-a55e-2c4e435a70a1"}', null, 'delivered', 1, 1799508312025, null, 0, null, null, null, 1799508300618, 1799508302312, null, '[{"attempt":1,"digest":"e59a93b9c058f49c1cc7f149468f6278d773403c7ff89dbda1da1ad8164e36c4","exchanges":[{"ms":14,"same":true,"to":"POST http://receiver.invalid/lake"}],"http_status":200,"response":"status 200 for copy-retrying","result":"delivered","took_ms":159,"at_ms":1799508302312}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (23, '01a2fb0d-962c-7426-9535-5043cb5770b8', 'crm/events', 'ordered', '{"name": "copy-ordered-1",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"outboxd-original":"01a2fb0d-9381-77fb-be29-4d03961de1ae","outboxd-stable-id":"01a2fb0d-9381-8177-8b3c-34af39ab5bff"}', null, 'delivered', 1, 1799508311744, null, 0, null, null, null, 1799508300673, 1799508302312, null, '[{"attempt":1,"digest":"31df3c7863a77eaa6182c473a4e806290e94da367b87e8b144b0e8df0a136ee3","exchanges":[{"ms":83,"same":true,"to":"POST http://receiver.invalid/crm"}],"http_status":200,"response":"status 200 for copy-ordered-1","result":"delivered","took_ms":176,"at_ms":1799508302312}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (24, '01a2fb0d-962c-7724-8175-7c26e54b0380', 'lake/events', 'ordered', '{"name": "copy-ordered-1",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"outboxd-original":"01a2fb0d-9381-77fb-be29-4d03961de1ae","outboxd-stable-id":"01a2fb0d-9381-8753-ae53-64a8a2b6ee9a"}', null, 'pending', 1, 1799508362209, null, 0, 'responded with 500: status 500 for copy-ordered-1', 'retry', null, 1799508300673, null, null, '[{"attempt":1,"carryover":{"probe_due_ms":15000},"digest":"e59a93b9c058f49c1cc7f149468f6278d773403c7ff89dbda1da1ad8164e36c4","error":"responded with 500: status 500 for copy-ordered-1","exchanges":[{"ms":55,"same":true,"to":"POST http://receiver.invalid/lake"}],"http_status":500,"reason":"retry","request":"POST http://receiver.invalid/lake","response":"status 500 for copy-ordered-1","result":"retry","took_ms":83,"wait":{"cause":3738870099,"delay_ms":60000,"earliest_ms":0,"failing_ms":0,"is_slowed":false,"plain_ms":60000,"releases":0},"at_ms":1799508302209}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (25, '01a2fb0d-976f-73db-8fae-5b8ad227151e', 'hooks/invoices', null, '{"name": "webhook-delivered",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"tenant":"acme","outboxd-original":"01a2fb0d-94bc-7088-a122-d4729c8c4cd7","outboxd-stable-id":"01a2fb0d-94bc-8c71-8852-d5f2b6fe1595"}', null, 'delivered', 1, 1799508312122, null, 0, null, null, null, 1799508300988, 1799508302226, null, '[{"attempt":1,"copies":1,"result":"delivered","took_ms":27,"at_ms":1799508302226}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (26, '01a2fb0d-98f6-7e65-b193-6d5ca05f6157', 'crm/events', 'ordered', '{"name": "copy-ordered-2",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"outboxd-original":"01a2fb0d-9382-78d2-8d60-8572f963cbde","outboxd-stable-id":"01a2fb0d-9382-8ccc-9768-7a18a498b338"}', null, 'delivered', 1, 1799508312240, null, 0, null, null, null, 1799508300674, 1799508302365, null, '[{"attempt":1,"digest":"31df3c7863a77eaa6182c473a4e806290e94da367b87e8b144b0e8df0a136ee3","exchanges":[{"ms":15,"same":true,"to":"POST http://receiver.invalid/crm"}],"http_status":200,"response":"status 200 for copy-ordered-2","result":"delivered","took_ms":20,"at_ms":1799508302365}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (27, '01a2fb0d-98f6-70ae-a7ec-6ab3796098b7', 'lake/events', 'ordered', '{"name": "copy-ordered-2",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"outboxd-original":"01a2fb0d-9382-78d2-8d60-8572f963cbde","outboxd-stable-id":"01a2fb0d-9382-8391-b886-6d0f8aa0530d"}', null, 'held', 0, 1799508302070, null, 0, null, null, null, 1799508300674, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (28, '01a2fb0d-9991-764c-911b-0c54a3a5511a', 'hooks/@endpoints', 'ep_01a2fb0c941574729f36ff72c44739f6', '{"name": "webhook-delivered",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"tenant":"acme","outboxd-original":"01a2fb0d-94bc-7088-a122-d4729c8c4cd7","outboxd-stable-id":"01a2fb0d-94bc-8c71-8852-d5f2b6fe1595","outboxd-tenant":"acme","outboxd-topic":"invoices","outboxd-via":"01a2fb0d-976f-73db-8fae-5b8ad227151e"}', null, 'delivered', 1, 1799508312424, null, 0, null, null, null, 1799508300988, 1799508302720, null, '[{"attempt":1,"digest":"d5d8b4e9e1e00eddd2cab6c671e81b87622c202ece9501c6b1ae1e7e91195d6e","exchanges":[{"ms":39,"same":true,"to":"POST http://receiver.invalid/acme"}],"http_status":200,"response":"status 200 for webhook-delivered","result":"delivered","took_ms":122,"at_ms":1799508302720}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (29, '01a2fb0d-9ad3-7ba4-a39d-0bb78494e713', 'invoices', null, '{"name": "webhook-retrying",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"tenant": "acme"}', null, 'delivered', 1, 1799508312758, null, 0, null, null, null, 1799508302547, 1799508302868, null, '[{"attempt":1,"copies":1,"result":"delivered","took_ms":0,"at_ms":1799508302868}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (30, '01a2fb0d-9b11-7c72-a006-4472499e16ff', 'invoices', null, '{"name": "webhook-disabled",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"tenant": "globex"}', null, 'delivered', 1, 1799508312758, null, 0, null, null, null, 1799508302609, 1799508302868, null, '[{"attempt":1,"copies":1,"result":"delivered","took_ms":0,"at_ms":1799508302868}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (31, '01a2fb0d-9b60-764e-93f5-5ba71fab7743', 'payments', null, '{"name": "recorded",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'dead', 1, 1799508313014, null, 0, 'responded with 410: status 410 for recorded', 'cancelled', null, 1799508302688, null, 1799508303207, '[{"attempt":1,"digest":"bca75fb39e01ab6452af18447101ce8c576d23046ae8693dc1922440cea3a7cc","error":"responded with 410: status 410 for recorded","exchanges":[{"content":{"body_bytes":93,"headers":[["content-type","application/json"],["idempotency-key","01a2fb0d-9b60-764e-93f5-5ba71fab7743"],["user-agent","outboxd-webhook/0.2.0"],["webhook-id","01a2fb0d-9b60-764e-93f5-5ba71fab7743"],["webhook-timestamp","1799508303"]],"payload":1546916635,"response_headers":[["connection","close"],["content-length","23"]]},"ms":33,"same":true,"to":"POST http://receiver.invalid/payments"}],"http_status":410,"reason":"cancelled","request":"POST http://receiver.invalid/payments","response":"status 410 for recorded","result":"dead","took_ms":70,"at_ms":1799508303207}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (32, '01a2fb0d-9c0a-7156-b931-0c11a52150ca', 'hooks/invoices', null, '{"name": "webhook-retrying",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"tenant":"acme","outboxd-original":"01a2fb0d-9ad3-7ba4-a39d-0bb78494e713","outboxd-stable-id":"01a2fb0d-9ad3-885d-bd8b-fc3c84e04ef3"}', null, 'delivered', 1, 1799508312913, null, 0, null, null, null, 1799508302547, 1799508302984, null, '[{"attempt":1,"copies":1,"result":"delivered","took_ms":7,"at_ms":1799508302984}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (33, '01a2fb0d-9c0a-7952-9834-51cf70020a4f', 'hooks/invoices', null, '{"name": "webhook-disabled",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"tenant":"globex","outboxd-original":"01a2fb0d-9b11-7c72-a006-4472499e16ff","outboxd-stable-id":"01a2fb0d-9b11-8122-ba81-b34264ca7b72"}', null, 'delivered', 1, 1799508312913, null, 0, null, null, null, 1799508302609, 1799508302984, null, '[{"attempt":1,"copies":1,"result":"delivered","took_ms":9,"at_ms":1799508302984}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (34, '01a2fb0d-9c74-7663-b587-549e48b4db18', 'hooks/@endpoints', 'ep_01a2fb0c941574729f36ff72c44739f6', '{"name": "webhook-retrying",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"tenant":"acme","outboxd-original":"01a2fb0d-9ad3-7ba4-a39d-0bb78494e713","outboxd-stable-id":"01a2fb0d-9ad3-885d-bd8b-fc3c84e04ef3","outboxd-tenant":"acme","outboxd-topic":"invoices","outboxd-via":"01a2fb0d-9c0a-7156-b931-0c11a52150ca"}', null, 'pending', 1, 1799508363260, null, 0, 'responded with 500: status 500 for webhook-retrying', 'retry', null, 1799508302547, null, null, '[{"attempt":1,"digest":"d5d8b4e9e1e00eddd2cab6c671e81b87622c202ece9501c6b1ae1e7e91195d6e","error":"responded with 500: status 500 for webhook-retrying","exchanges":[{"ms":50,"same":true,"to":"POST http://receiver.invalid/acme"}],"http_status":500,"reason":"retry","request":"POST http://receiver.invalid/acme","response":"status 500 for webhook-retrying","result":"retry","took_ms":127,"wait":{"cause":3383531387,"delay_ms":60000,"earliest_ms":0,"failing_ms":0,"is_slowed":false,"plain_ms":60000,"releases":0},"at_ms":1799508303260}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (35, '01a2fb0d-9c74-734b-9025-7962757d5521', 'hooks/@endpoints', 'ep_01a2fb0c94db7459bc29ac7abcc1af9e', '{"name": "webhook-disabled",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"tenant":"globex","outboxd-original":"01a2fb0d-9b11-7c72-a006-4472499e16ff","outboxd-stable-id":"01a2fb0d-9b11-8122-ba81-b34264ca7b72","outboxd-tenant":"globex","outboxd-topic":"invoices","outboxd-via":"01a2fb0d-9c0a-7952-9834-51cf70020a4f"}', null, 'dead', 1, 1799508313091, null, 0, 'tenant "globex" has a disabled endpoint, "ep_01a2fb0c94db7459bc29ac7abcc1af9e"; enable it, and resend what it missed', 'endpoint-disabled', null, 1799508302609, null, 1799508303207, '[{"attempt":1,"error":"tenant \"globex\" has a disabled endpoint, \"ep_01a2fb0c94db7459bc29ac7abcc1af9e\"; enable it, and resend what it missed","reason":"endpoint-disabled","response":"Not sent: the endpoint is disabled","result":"dead","took_ms":25,"at_ms":1799508303207}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (36, '01a2fb0d-a409-74a7-a10b-3b4d8e75ffa4', 'orders', null, '{"name": "in-flight",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'processing', 1, 1799508315072, '2d767f5da4b1efe4a4806729d4101a11', 0, null, null, null, 1799508304905, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (37, '01a2fb0d-a426-7adb-b011-0ca1fa750d76', 'ledger', 'in-flight', '{"name": "in-flight-1",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'processing', 1, 1799508315299, 'b328b900768f44898c8fd1998ed4bcf2', 0, null, null, null, 1799508304934, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (38, '01a2fb0d-a427-734c-92a8-483367e0c1b9', 'ledger', 'in-flight', '{"name": "in-flight-2",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'held', 0, 1799508303355, null, 0, 'released because it has to wait for an earlier message of its key', 'interrupted', null, 1799508304935, null, null, '[{"attempt":1,"error":"released because it has to wait for an earlier message of its key","reason":"interrupted","result":"released","took_ms":0,"wait":{"cause":0,"delay_ms":0,"earliest_ms":0,"failing_ms":0,"is_slowed":false,"plain_ms":0,"releases":0},"at_ms":1799508306355}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (39, '01a2fb0d-a447-7f66-802c-f5bf12dbd79d', 'events', null, '{"name": "copy-in-flight",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'delivered', 1, 1799508315299, null, 0, null, null, null, 1799508304967, 1799508305453, null, '[{"attempt":1,"copies":2,"result":"delivered","took_ms":0,"at_ms":1799508305453}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (40, '01a2fb0d-a44e-7b89-a8bd-d5d7cc67a7d9', 'orders', 'cancelled', '{"name": "cancelled-in-flight",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'processing', 1, 1799508315072, '336942a4bfc050285228abc7a045b0f0', 0, null, null, null, 1799508304974, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (41, '01a2fb0d-a46c-7630-810d-a37aff22562a', 'invoices', null, '{"name": "webhook-in-flight",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"tenant": "initech"}', null, 'delivered', 1, 1799508315153, null, 0, null, null, null, 1799508305004, 1799508305453, null, '[{"attempt":1,"copies":1,"result":"delivered","took_ms":0,"at_ms":1799508305453}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (42, '01a2fb0d-a499-71b9-a216-5bf4f4043330', 'payments', null, '{"name": "in-doubt",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'processing', 1, 1799508315983, '7ec61ae8fcf249974a1b4b4567ea73e2', 0, null, null, null, 1799508305049, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (43, '01a2fb0d-a60a-70d5-969e-0cd155fc9af1', 'crm/events', null, '{"name": "copy-in-flight",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"outboxd-original":"01a2fb0d-a447-7f66-802c-f5bf12dbd79d","outboxd-stable-id":"01a2fb0d-a447-85cb-8466-86214b8b9451"}', null, 'processing', 1, 1799508315533, '8d61b4200e61f49dc0d18aee3d7eb557', 0, null, null, null, 1799508304967, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (44, '01a2fb0d-a60a-716b-95c0-9b2b03b7a14d', 'lake/events', null, '{"name": "copy-in-flight",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"outboxd-original":"01a2fb0d-a447-7f66-802c-f5bf12dbd79d","outboxd-stable-id":"01a2fb0d-a447-82b7-96cf-c46b7408c43a"}', null, 'delivered', 1, 1799508315642, null, 0, null, null, null, 1799508304967, 1799508305867, null, '[{"attempt":1,"digest":"e59a93b9c058f49c1cc7f149468f6278d773403c7ff89dbda1da1ad8164e36c4","exchanges":[{"ms":23,"same":true,"to":"POST http://receiver.invalid/lake"}],"http_status":200,"response":"status 200 for copy-in-flight","result":"delivered","took_ms":36,"at_ms":1799508305867}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (45, '01a2fb0d-a60a-7e27-91bc-1ed42851ffc3', 'hooks/invoices', null, '{"name": "webhook-in-flight",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"tenant":"initech","outboxd-original":"01a2fb0d-a46c-7630-810d-a37aff22562a","outboxd-stable-id":"01a2fb0d-a46c-884e-ad01-392238252a03"}', null, 'delivered', 1, 1799508315533, null, 0, null, null, null, 1799508305004, 1799508305795, null, '[{"attempt":1,"copies":1,"result":"delivered","took_ms":17,"at_ms":1799508305795}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (46, '01a2fb0d-a767-7377-b60f-9e5c8e4ccdab', 'hooks/@endpoints', 'ep_01a2fb0c9616723cbbeb287896e9c70e', '{"name": "webhook-in-flight",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"tenant":"initech","outboxd-original":"01a2fb0d-a46c-7630-810d-a37aff22562a","outboxd-stable-id":"01a2fb0d-a46c-884e-ad01-392238252a03","outboxd-tenant":"initech","outboxd-topic":"invoices","outboxd-via":"01a2fb0d-a60a-7e27-91bc-1ed42851ffc3"}', null, 'processing', 1, 1799508315935, '3f24b9ffbfc14cf087f10f4483931f01', 0, null, null, null, 1799508305004, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (47, '01a2fb0d-ab3a-7aa5-9545-11b050950f8f', 'ledger', 'run', '{"name": "run-1",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'delivered', 1, 1799508316908, null, 0, null, null, null, 1799508306746, 1799508307000, null, '[{"attempt":1,"digest":"dbf5292b0f920e9b049a747f47e9805d01c530b3c7b75693bdef35972b1f3664","exchanges":[{"ms":52,"same":true,"to":"POST http://receiver.invalid/ledger"}],"http_status":200,"response":"status 200 for run-1","result":"delivered","took_ms":79,"at_ms":1799508307000}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (48, '01a2fb0d-ab4b-7b5f-9aba-41742080fb5a', 'ledger', 'run', '{"name": "run-2",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'delivered', 1, 1799508316908, null, 0, null, null, null, 1799508306763, 1799508307036, null, '[{"attempt":1,"digest":"dbf5292b0f920e9b049a747f47e9805d01c530b3c7b75693bdef35972b1f3664","exchanges":[{"ms":18,"same":true,"to":"POST http://receiver.invalid/ledger"}],"http_status":200,"response":"status 200 for run-2","result":"delivered","took_ms":25,"at_ms":1799508307036}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (49, '01a2fb0d-ab4b-76e6-a5f3-40810fd66d08', 'ledger', 'run', '{"name": "run-3",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'delivered', 1, 1799508317075, null, 0, null, null, null, 1799508306763, 1799508307116, null, '[{"attempt":1,"digest":"dbf5292b0f920e9b049a747f47e9805d01c530b3c7b75693bdef35972b1f3664","exchanges":[{"ms":18,"same":true,"to":"POST http://receiver.invalid/ledger"}],"http_status":200,"response":"status 200 for run-3","result":"delivered","took_ms":20,"at_ms":1799508307116}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (50, '01a2fb0d-ab4c-795d-b440-3b9c60373012', 'ledger', 'run', '{"name": "run-4",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'delivered', 1, 1799508317075, null, 0, null, null, null, 1799508306764, 1799508307170, null, '[{"attempt":1,"digest":"dbf5292b0f920e9b049a747f47e9805d01c530b3c7b75693bdef35972b1f3664","exchanges":[{"ms":16,"same":true,"to":"POST http://receiver.invalid/ledger"}],"http_status":200,"response":"status 200 for run-4","result":"delivered","took_ms":17,"at_ms":1799508307170}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (51, '01a2fb0d-ab4c-7287-9a3e-f16a144b63c2', 'ledger', 'run', '{"name": "run-5",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'processing', 1, 1799508317075, 'ff6a9b09c60a40d8811ebdfd4315928e', 0, null, null, null, 1799508306764, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (52, '01a2fb0d-ab4c-74ab-8175-2841428e99d7', 'ledger', 'run', '{"name": "run-6",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'processing', 1, 1799508317075, 'ff6a9b09c60a40d8811ebdfd4315928e', 0, null, null, null, 1799508306764, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (53, '01a2fb0d-ab4c-71a9-a073-cdf9daef7467', 'ledger', 'run', '{"name": "run-7",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'processing', 1, 1799508317075, 'ff6a9b09c60a40d8811ebdfd4315928e', 0, null, null, null, 1799508306764, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (54, '01a2fb0d-ab7c-7d35-89dc-f7310ddeb8f0', 'ledger', 'run', '{"name": "run-8",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'processing', 1, 1799508317075, 'ff6a9b09c60a40d8811ebdfd4315928e', 0, null, null, null, 1799508306812, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (55, '01a2fb0d-ab7d-7090-988b-cf0b60f4fe27', 'ledger', 'run', '{"name": "run-9",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'processing', 1, 1799508317075, 'ff6a9b09c60a40d8811ebdfd4315928e', 0, null, null, null, 1799508306813, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (56, '01a2fb0d-aefb-76c9-bec8-1ea3241c3e76', 'orders', 'customer-7', '{"name": "waiting",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"region": "Zürich"}', null, 'pending', 0, 1799508307688, null, 0, null, null, 4953108307688, 1799508307707, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (57, '01a2fb0d-af38-7167-85e2-5f41c6ea8398', 'orders', null, '{"name": "delayed",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'pending', 0, 4953108307720, null, 0, null, null, null, 1799508307768, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (58, '01a2fb0d-af49-7d92-bc43-80d423ab39c0', 'reports', null, '{"name": "paused",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'pending', 0, 1799508307769, null, 0, null, null, null, 1799508307785, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (59, '01a2fb0d-af56-7c4b-84ab-d1fabb87ef90', 'ledger', 'Zoë', '{"name": "blocked-4",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'pending', 0, 1799508307796, null, 0, null, null, null, 1799508307798, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (60, '01a2fb0d-af7d-7f23-bf57-a1787f4c3b10', 'ledger', 'waiting', '{"name": "waiting-1",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'pending', 0, 1799508307798, null, 0, null, null, null, 1799508307837, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (61, '01a2fb0d-af7d-76c1-940a-09777a6c3c58', 'ledger', 'waiting', '{"name": "waiting-2",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'pending', 0, 1799508307798, null, 0, null, null, null, 1799508307837, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (62, '01a2fb0d-af7d-7ecb-9329-22bdb5bd56ab', 'ledger', 'waiting', '{"name": "waiting-3",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'pending', 0, 1799508307798, null, 0, null, null, null, 1799508307837, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (63, '01a2fb0d-afb8-755c-a3b2-a3677a244e98', 'quotas', 'throttled', '{"name": "throttled-2",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'pending', 0, 1799508307838, null, 0, null, null, null, 1799508307896, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (64, '01a2fb0d-afcc-7ad7-b91b-c8f7a45be3e5', 'events', null, '{"name": "copy-waiting",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'pending', 0, 1799508307896, null, 0, null, null, null, 1799508307916, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (65, '01a2fb0d-afce-7779-8862-2c14ddbd6776', 'invoices', null, '{"name": "webhook-waiting",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"tenant": "acme"}', null, 'pending', 0, 1799508307917, null, 0, null, null, null, 1799508307918, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (66, '01a2fb0d-b03b-7984-a917-b143ac5ace2c', 'orders', null, '"hex:000102030405060708090A0B0C0D0E0F101112131415161718191A1B1C1D1E1F202122232425262728292A2B2C2D2E2F303132333435363738393A3B3C3D3E3F404142434445464748494A4B4C4D4E4F505152535455565758595A5B5C5D5E5F606162636465666768696A6B6C6D6E6F707172737475767778797A7B7C7D7E7F808182838485868788898A8B8C8D8E8F909192939495969798999A9B9C9D9E9FA0A1A2A3A4A5A6A7A8A9AAABACADAEAFB0B1B2B3B4B5B6B7B8B9BABBBCBDBEBFC0C1C2C3C4C5C6C7C8C9CACBCCCDCECFD0D1D2D3D4D5D6D7D8D9DADBDCDDDEDFE0E1E2E3E4E5E6E7E8E9EAEBECEDEEEFF0F1F2F3F4F5F6F7F8F9FAFBFCFDFEFF"', '{"outboxd-content-type":"application/x-protobuf"}', null, 'pending', 0, 1799508308027, null, 0, null, null, null, 1799508308027, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (68, '01a2fb0d-b08c-7a24-aae2-4334293510a8', 'orders', 'cart-1', '{"name": "replacement",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"outboxd-replace-key":"cart-1"}', null, 'pending', 0, 1799508308072, null, 0, null, null, null, 1799508308108, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (69, '01a2fb0d-b097-7c0d-a4bf-1552fda4cd16', 'reports', 'report-1', '{"name": "replaced-after-the-upgrade",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"outboxd-replace-key":"report-1"}', null, 'pending', 0, 1799508308119, null, 0, null, null, null, 1799508308119, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (70, '01a2fb0d-b0ca-7354-9c7d-e367a4bb02aa', 'invoices', null, '{"name": "webhook-filtered",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"tenant": "initech"}', null, 'pending', 0, 1799508308154, null, 0, null, null, null, 1799508308170, null, null, '[]', null);
CREATE TABLE "outbox_control" (
    topic text not null,
    key text not null default '',
    paused_at integer,
    primary key (topic, key)
) without rowid;
insert into outbox_control (topic, key, paused_at) values ('', 'a relay has seen this subscriber lately: {"subscriber":{"name":"crm","topics":"events","order":"none","former_name":null},"seen_ms":1799508281219}', null);
insert into outbox_control (topic, key, paused_at) values ('', 'a relay has seen this subscriber lately: {"subscriber":{"name":"hooks","topics":"invoices","order":"none","former_name":null},"seen_ms":1799508281219}', null);
insert into outbox_control (topic, key, paused_at) values ('', 'a relay has seen this subscriber lately: {"subscriber":{"name":"lake","topics":"events","order":"block","former_name":null},"seen_ms":1799508281219}', null);
insert into outbox_control (topic, key, paused_at) values ('', 'the IDs of ticks are derived from: "01a2fb0c-aeec-7779-8c3c-ba962c33fd56"', null);
insert into outbox_control (topic, key, paused_at) values ('', 'this outbox belongs to the environment "production"', null);
insert into outbox_control (topic, key, paused_at) values ('', 'this plugin version has delivered: {"plugin":"crm","number":1,"id":"4b5932bcc9f9df6fa8f0741c4e96be6526507f098d6785f16f7e3ec51deb2db4"}', null);
insert into outbox_control (topic, key, paused_at) values ('', 'this plugin version has delivered: {"plugin":"hooks","number":1,"id":"f6d86cd14e28b22dc4f54ad566969f2f304ba57efb0b2ae8447b53354175833e"}', null);
insert into outbox_control (topic, key, paused_at) values ('', 'this plugin version has delivered: {"plugin":"lake","number":1,"id":"807439ac488064f353885550a4156d80f5d8a2ae70fb2ada832e713eb4548b96"}', null);
insert into outbox_control (topic, key, paused_at) values ('', 'this plugin version has delivered: {"plugin":"ledger","number":1,"id":"fbc163e2df8b88463de4ff18cf4deff280c3d767c3637eb8f3cdbde96c269e78"}', null);
insert into outbox_control (topic, key, paused_at) values ('', 'this plugin version has delivered: {"plugin":"orders","number":1,"id":"53b69df62e0f515c3b274f22a178885038288862953f0dcdca86e6149c17cdd7"}', null);
insert into outbox_control (topic, key, paused_at) values ('', 'this plugin version has delivered: {"plugin":"ticks","number":1,"id":"bb7657a8c5c422341616da59cb7365c592e5fa0fc77f54703c0c87b8f4287f61"}', null);
insert into outbox_control (topic, key, paused_at) values ('orders', '01a2fb0d-a44e-7b89-a8bd-d5d7cc67a7d9', null);
insert into outbox_control (topic, key, paused_at) values ('orders', '01a2fb0d-a44e-7b89-a8bd-d5d7cc67a7d9 cancelled series', null);
insert into outbox_control (topic, key, paused_at) values ('orders', '01a2fb0d-aff8-7944-a1f7-95bac48bdfc9 deleted', null);
insert into outbox_control (topic, key, paused_at) values ('orders', '01a2fb0d-b068-7d70-908b-cb3d324a6120 deleted', null);
insert into outbox_control (topic, key, paused_at) values ('reports', '', 1799508304541);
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
insert into outbox_keys (rowid, topic, key, head, free_at, turns, failures, cause) values (1, 'ledger', 'Zoë', '01a2fb0d-92eb-7718-b757-971a6f0b3073', 1799508300737, '[]', 0, null);
insert into outbox_keys (rowid, topic, key, head, free_at, turns, failures, cause) values (2, 'ledger', 'retrying', '01a2fb0d-9317-74d8-83d2-46a59b2b050f', 1799508300737, '[]', 0, null);
insert into outbox_keys (rowid, topic, key, head, free_at, turns, failures, cause) values (3, 'quotas', 'throttled', null, 1799508361493, '[]', 5, 'retry-after');
insert into outbox_keys (rowid, topic, key, head, free_at, turns, failures, cause) values (5, 'lake/events', 'ordered', '01a2fb0d-962c-7724-8175-7c26e54b0380', 1799508301888, '[]', 0, null);
insert into outbox_keys (rowid, topic, key, head, free_at, turns, failures, cause) values (6, 'ledger', 'in-flight', '01a2fb0d-a426-7adb-b011-0ca1fa750d76', 1799508305234, '[]', 0, null);
insert into outbox_keys (rowid, topic, key, head, free_at, turns, failures, cause) values (7, 'hooks/@endpoints', 'ep_01a2fb0c9616723cbbeb287896e9c70e', '01a2fb0d-a767-7377-b60f-9e5c8e4ccdab', 1799508305911, '["01a2fb0d-a767-7377-b60f-9e5c8e4ccdab"]', 0, null);
insert into outbox_keys (rowid, topic, key, head, free_at, turns, failures, cause) values (8, 'ledger', 'run', '01a2fb0d-ab4c-7287-9a3e-f16a144b63c2', 1799508307036, '["01a2fb0d-ab4c-74ab-8175-2841428e99d7","01a2fb0d-ab4c-71a9-a073-cdf9daef7467","01a2fb0d-ab7c-7d35-89dc-f7310ddeb8f0","01a2fb0d-ab7d-7090-988b-cf0b60f4fe27"]', 0, null);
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
insert into outbox_interventions (id, made_at, who, via, action, what, changed) values ('01a2fb0c-9335-72e3-98d1-9390ced34c11', 1799508235072, 'operator@laptop', 'command', 'stamp', 'environment "production"', 1);
insert into outbox_interventions (id, made_at, who, via, action, what, changed) values ('01a2fb0c-9415-7472-9f36-ff732d011bb0', 1799508235309, 'operator@laptop', 'command', 'add-endpoint', 'endpoint "ep_01a2fb0c941574729f36ff72c44739f6" of tenant "acme"', 1);
insert into outbox_interventions (id, made_at, who, via, action, what, changed) values ('01a2fb0c-94db-7459-bc29-ac7bbd750ae7', 1799508235526, 'operator@laptop', 'command', 'add-endpoint', 'endpoint "ep_01a2fb0c94db7459bc29ac7abcc1af9e" of tenant "globex"', 1);
insert into outbox_interventions (id, made_at, who, via, action, what, changed) values ('01a2fb0c-9616-723c-bbeb-2879c61b4769', 1799508235857, 'operator@laptop', 'command', 'add-endpoint', 'endpoint "ep_01a2fb0c9616723cbbeb287896e9c70e" of tenant "initech"', 1);
insert into outbox_interventions (id, made_at, who, via, action, what, changed) values ('01a2fb0c-96e6-7034-b68f-4a104ff381cd', 1799508236040, 'operator@laptop', 'command', 'rotate-endpoint', 'endpoint "ep_01a2fb0c941574729f36ff72c44739f6" of tenant "acme": grace period of 86400 s', 1);
insert into outbox_interventions (id, made_at, who, via, action, what, changed) values ('01a2fb0c-97ff-73bc-8807-2b50f3e5ff4d', 1799508236304, 'operator@laptop', 'command', 'disable-endpoint', 'endpoint "ep_01a2fb0c94db7459bc29ac7abcc1af9e" of tenant "globex": "unpaid"', 1);
insert into outbox_interventions (id, made_at, who, via, action, what, changed) values ('01a2fb0c-98e3-761d-9e5a-7488d8438431', 1799508236563, 'operator@laptop', 'command', 'update-endpoint', 'endpoint "ep_01a2fb0c9616723cbbeb287896e9c70e" of tenant "initech": config', 1);
insert into outbox_interventions (id, made_at, who, via, action, what, changed) values ('01a2fb0d-9f2c-74ac-9041-bc1e1a1716b8', 1799508303690, 'operator@laptop', 'command', 'discard', '01a2fb0d-92b2-7390-a870-5f0bed3837c0', 1);
insert into outbox_interventions (id, made_at, who, via, action, what, changed) values ('01a2fb0d-a26f-722b-b086-e4bb6cd8d423', 1799508304540, 'operator@laptop', 'command', 'pause', 'topic "reports"', 1);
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
insert into outbox_tallies (slot_ms, slot, topic, cause, delivered, failed, waited_ms) values (0, 0, 'ticks', '', 0, 0, 1799508300414);
insert into outbox_tallies (slot_ms, slot, topic, cause, delivered, failed, waited_ms) values (0, 1, 'orders', '01a2fb0d-92b1-7c8b-bb3f-fa7fa90b266d', 0, 0, 1799508301120);
insert into outbox_tallies (slot_ms, slot, topic, cause, delivered, failed, waited_ms) values (0, 1, 'orders', '01a2fb0d-92b2-7390-a870-5f0bed3837c0', 0, 0, 1799508301120);
insert into outbox_tallies (slot_ms, slot, topic, cause, delivered, failed, waited_ms) values (0, 1, 'orders', '01a2fb0d-92b2-7a01-8781-c6c0c2b92ada', 0, 0, 1799508300752);
insert into outbox_tallies (slot_ms, slot, topic, cause, delivered, failed, waited_ms) values (60000, 29991805, 'orders', '410 from receiver.invalid', 0, 2, 0);
insert into outbox_tallies (slot_ms, slot, topic, cause, delivered, failed, waited_ms) values (60000, 29991805, 'orders', '500 from receiver.invalid', 0, 1, 0);
insert into outbox_tallies (slot_ms, slot, topic, cause, delivered, failed, waited_ms) values (60000, 29991805, 'ticks', '', 1, 0, 0);
insert into outbox_tallies (slot_ms, slot, topic, cause, delivered, failed, waited_ms) values (1800000, 999726, 'orders', '410 from receiver.invalid', 0, 2, 0);
insert into outbox_tallies (slot_ms, slot, topic, cause, delivered, failed, waited_ms) values (1800000, 999726, 'orders', '500 from receiver.invalid', 0, 1, 0);
insert into outbox_tallies (slot_ms, slot, topic, cause, delivered, failed, waited_ms) values (1800000, 999726, 'ticks', '', 1, 0, 0);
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
insert into outbox_replacements (topic, replace_key, message_id, spared_id, first_at, due_at, is_forced, last_state, spared_state, old_spared_id) values ('orders', 'cart-1', '01a2fb0d-b08c-7a24-aae2-4334293510a8', null, 1799508308072, 1799508308072, 0, 'new', null, null);
insert into outbox_replacements (topic, replace_key, message_id, spared_id, first_at, due_at, is_forced, last_state, spared_state, old_spared_id) values ('reports', 'report-1', '01a2fb0d-b097-7c0d-a4bf-1552fda4cd16', null, 1799508308119, 1799508308119, 0, null, null, null);
CREATE TABLE "outbox_cancelled" (
    id text primary key,
    outcome text not null
) without rowid;
insert into outbox_cancelled (id, outcome) values ('01a2fb0d-a44e-7b89-a8bd-d5d7cc67a7d9', 'in_flight');
insert into outbox_cancelled (id, outcome) values ('01a2fb0d-aff8-7944-a1f7-95bac48bdfc9', 'cancelled');
CREATE TABLE "outbox_cancel" (topic, key, id, slot integer primary key default 0) without rowid;
CREATE TABLE "outbox_replace" (topic, replace_key, payload, key, headers, delay_ms, max_wait_ms, expires_ms, dedup_key, slot integer primary key default 0) without rowid;
CREATE TABLE "outbox_schedules" (
    name text primary key,
    -- The cron expression and time zone, and when they were registered.
    timetable text not null,
    since_ms integer not null,
    last_tick_ms integer
) without rowid;
insert into outbox_schedules (name, timetable, since_ms, last_tick_ms) values ('ticks', '* * * * * (UTC)', 1799508242171, 1799508300000);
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
    updated_at integer not null default (cast(round((julianday('now') - 2440587.5) * 86400000) as integer)), config text, notified_failing_since integer, sealed text, sealed_key text, is_sealed integer not null default 0,
    unique (tenant, slot)
) without rowid;
insert into outbox_endpoints (id, tenant, slot, url, topics, headers, secret, previous_secret, previous_secret_expires_at, state, disabled_at, disabled_reason, failing_since, last_error, revision, created_at, updated_at, config, notified_failing_since, sealed, sealed_key, is_sealed) values ('ep_01a2fb0c941574729f36ff72c44739f6', 'acme', 1, 'http://receiver.invalid/acme', '["invoices"]', '{"x-plan":"[secret]"}', '', null, 1799594636010, 'enabled', null, null, 1799508303247, 'responded with 500: status 500 for webhook-retrying', 1, 1799508235309, 1799508236036, null, null, 'zixOmAGguzewuLiA15OccdZ9xwA2mHBmvYKyi5fcnjJHyMAl51XrdwMMi6Eu0Ep4lMMGNJokY2RyF7flQ9ZOZhjQ3qdKNmqkmw4Ffuj1zrI9povrrc8fX1E9Aeg4H/B+0m0F4GcVPP6BIqX2fgXRE6yWV2ZcRcRQ9015DhfllWeM9ugFL0bXZ91vmb639PZammvvCoWM5P4nhHRUdbu0nXoGcsnNPr5cW3PeWwAvatWfpKdvCSnwQaGuDVQgdR3UO1S105q0YmYNNt3JPRPm+Atxn8+1QzzUocvktqZsdeweeC+s/JMncW+oVj6DtrtXaTRn6L7T2ylouNepHfwqnfYCuDwnBDFBOPgv4N+1IEKP5f3sB3wyawTZfK3LhgbQRGxKp+2v40f53OBloYHR', 'fe7cf0cba09f', 1);
insert into outbox_endpoints (id, tenant, slot, url, topics, headers, secret, previous_secret, previous_secret_expires_at, state, disabled_at, disabled_reason, failing_since, last_error, revision, created_at, updated_at, config, notified_failing_since, sealed, sealed_key, is_sealed) values ('ep_01a2fb0c94db7459bc29ac7abcc1af9e', 'globex', 1, 'http://receiver.invalid/globex', '["*"]', '{}', '', null, null, 'disabled', 1799508236304, 'unpaid', null, null, 2, 1799508235525, 1799508236304, null, null, 'lNkj6N2Wa211B6/48VCoiuaUO0gkrleafXC/ROB0ylifi+kLkB0oZfAjonIZUMyNClkBPj8jJaCz9POEdo6VWEgdI4M1pDVDweIvgri3MwHw8YpYBITeGB5emtU2YP1QQK3mC5qgGNQjaCuPOVDXYHmgCJctqoHM5r8torqaBbRIWXmr5bFTiQQBgss1aCELMQng2RLpOzlnYj66Y7REQoMuiEAHXYCE+5pOkZ9ypY3YxNXt/6RcAyYRigruSvD/lORxGPsplE2ykd73Fno0HHjNh/6pcCYHhFeDgx0zbt3eHjMhjdyjrlxwwq72DFZK2cl2W8IErw==', 'fe7cf0cba09f', 1);
insert into outbox_endpoints (id, tenant, slot, url, topics, headers, secret, previous_secret, previous_secret_expires_at, state, disabled_at, disabled_reason, failing_since, last_error, revision, created_at, updated_at, config, notified_failing_since, sealed, sealed_key, is_sealed) values ('ep_01a2fb0c9616723cbbeb287896e9c70e', 'initech', 1, 'http://receiver.invalid/initech', '["*"]', '{}', '', null, null, 'enabled', null, null, null, null, 2, 1799508235857, 1799508236563, '{"filter":{"payload.name": "webhook-in-flight"},"format":"payload"}', null, 'B4BvJWS3X5b4zCtOG/fpOBFRCG+Hc/gSMbr3ZNex1Wo9FU1jEtIK/yTPo4PmchfqPtg5XbGCQ4NXajpbO5JXehTvhkkoWabCI54uSLEV3RHB6QhGUaNExK/fFmBCXztAPjwp2XK2zWjNoOjMr2+HJDdJ1W5qIBjo64FKJihpH8jW8b+td8sNYqKiinnXJ0+3Bcrku2Jf2uo70sd6dX/A+6ANzr1uN/V8qae4Rq4RyFkF072/2WbZ4r4ANMF6Ffxg0VIfY2QkVIjRx59c+l5uw4EgsZqs4rJh+3IFt5ZykCjYSrN+9lTQOaMjObylM2iMJMxp+SLoxrk1', 'fe7cf0cba09f', 1);
CREATE TABLE "outbox_limits" (
    name text primary key,
    revision integer not null,
    relay_shares text not null
) without rowid;
insert into outbox_limits (name, revision, relay_shares) values ('bank', 13, '{"last_start_us":1799508305949000,"handed_over_us":0,"relays":[{"relay":10474051890332557661,"slots":1,"wanted_slots":1,"wants_starts":false,"served_us":1799508305949000,"plugins":[],"renewed_us":1799508307415000,"expires_us":1799508317415000}]}');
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
    config,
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
CREATE INDEX "outbox_by_endpoint" on "outbox" (key, id) where topic glob '*/@endpoints';
CREATE TRIGGER "outbox_on_publish_binary" after insert on "outbox_publish_binary"
begin
    delete from "outbox_publish_binary";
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
        new.topic, coalesce(new.key, new.replace_key), new.payload,
        json_set(coalesce(new.headers, '{}'), '$."outboxd-replace-key"', cast(new.replace_key as text)), due_at,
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
begin /* outboxd revision 6 */
    delete from "outbox_endpoint_call";
    select raise(abort, 'invalid endpoint action: use add, update, configure, rotate, disable, enable, delete or test')
    where (new.action in ('add', 'update', 'configure', 'rotate', 'disable', 'enable', 'delete', 'test')) is not 1;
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
    select raise(abort, 'invalid endpoint URL or header: "[secret]" only stands for the value that is stored in its place; pass the full value')
    where instr(replace(lower(new.url), '%5bsecret%5d', '[secret]'), '[secret]')
        and not exists (select 1 from "outbox_endpoints" where id = new.id and url = new.url)
        or exists (
            select 1
            from json_each(new.headers) as h
            where instr(replace(lower(h.value), '%5bsecret%5d', '[secret]'), '[secret]') and not exists (
                select 1
                from "outbox_endpoints" as e, json_each(e.headers) as stored
                where e.id = new.id and stored.key = h.key and stored.value = h.value
            )
        );
    -- The rules of host/core/src/endpoint_config.rs.
    select raise(abort, 'invalid endpoint action: only configure takes a config')
    where new.action <> 'configure' and new.config is not null;
    select raise(abort, 'invalid endpoint config: use a JSON object of at most 32 KiB, with only the keys "filter" and "format"')
    where case
        when new.action <> 'configure' then 0
        when typeof(new.config) <> 'text' or not json_valid(new.config) then 1
        else json_type(new.config) <> 'object'
            or length(cast(new.config as blob)) > 32768
            or exists (select 1 from json_each(new.config) as c where c.key not in ('filter', 'format'))
    end;
    select raise(abort, 'invalid endpoint format: use a name of 1 to 64 letters, digits, ".", "_" and "-"')
    from json_each(new.config) as c
    where c.key = 'format'
        and c.type <> 'null'
        and (c.type <> 'text' or length(c.value) not between 1 and 64 or c.value glob '*[^A-Za-z0-9._-]*');
    select raise(abort, 'invalid endpoint filter: use an object of at most 10 fields, with names such as "payload.region"')
    where json_type(new.config, '$.filter') not in ('null', 'object') or (
        select count(*) > 10 or max(
            length(f.key) > 255
            or f.key not glob 'payload.*'
            or f.key || '.' glob '*..*'
            or f.key glob '*[^A-Za-z0-9._-]*'
        )
        from json_each(json_extract(new.config, '$.filter')) as f
    );
    select raise(abort, 'invalid endpoint filter: give each field a value, a list of values, or a range of numbers as in {"min": 1, "max": 9}')
    from json_each(json_extract(new.config, '$.filter')) as f
    where case f.type
        when 'array' then (select count(*) = 0 or max(v.type in ('null', 'array', 'object')) from json_each(f.value) as v)
        when 'object' then (
            select count(*) = 0 or max(b.key not in ('min', 'max') or b.type not in ('integer', 'real')) from json_each(f.value) as b
        )
        else f.type = 'null'
    end;
    select raise(abort, 'invalid endpoint filter: use at most 100 values in total')
    where (
        select total(case f.type when 'array' then json_array_length(f.value) else 1 end) > 100
        from json_each(json_extract(new.config, '$.filter')) as f
    );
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
    -- With a new URL, new topics or a new config, the endpoint has not failed yet.
    update "outbox_endpoints"
    set failing_since = case when state = 'enabled' then null else failing_since end,
        last_error = case when state = 'enabled' then null else last_error end,
        revision = revision + 1
    where id = new.id and case new.action
        when 'update' then url <> new.url or json(topics) <> json(new.topics)
        when 'configure' then coalesce(config, '{}') <> new.config
    end;
    update "outbox_endpoints"
    set config = new.config, updated_at = cast(round((julianday('now') - 2440587.5) * 86400000) as integer)
    where new.action = 'configure' and id = new.id and coalesce(config, '{}') <> new.config;
    -- A sealed value's mask keeps that value.
    update "outbox_endpoints"
    set is_sealed = is_sealed and new.url is null and new.headers is null,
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
CREATE INDEX "outbox_by_key" on "outbox" (key, id) where key is not null and state = 'delivered';
commit;
