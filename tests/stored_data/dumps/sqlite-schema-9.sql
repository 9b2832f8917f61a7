-- Written by 6e594185. Don't edit this file: see ../README.md.
-- sent /acme webhook-delivered 01a2fe7c-79fe-7fff-983d-169a4b519b5c
-- sent /acme webhook-retrying 01a2fe7c-7c68-7f58-8cfb-bee59d1036e4
-- sent /crm copy-dead 01a2fe7c-79eb-8a08-bc51-920f92cf6cb4
-- sent /crm copy-in-flight 01a2fe7c-7efd-8484-ac8d-8be6ead48301
-- sent /crm copy-ordered-1 01a2fe7c-79f0-80c3-8b31-f9a9c20cd0ee
-- sent /crm copy-ordered-2 01a2fe7c-79f1-83bf-aabc-5b097d3dabe4
-- sent /crm copy-retrying 01a2fe7c-79eb-8b56-b548-2c8cda0f0621
-- sent /initech webhook-in-flight 01a2fe7c-7f0b-7c20-b6ba-46dc7bdd43bf
-- sent /lake copy-dead 01a2fe7c-79eb-8331-bab7-cc3e530b52b4
-- sent /lake copy-in-flight 01a2fe7c-7efd-89c5-8bd9-4c05a40d247d
-- sent /lake copy-ordered-1 01a2fe7c-79f0-85f5-884a-918fa6f07dec
-- sent /lake copy-retrying 01a2fe7c-79eb-8778-87cf-d18a22945b70
-- sent /ledger blocked-1 01a2fe7c-79d3-7044-b803-f7b278c7005f
-- sent /ledger in-flight-1 01a2fe7c-7eec-7dfa-9de0-9c38542f16f3
-- sent /ledger retrying-1 01a2fe7c-79dc-7f03-a64d-2bc76f3f3355
-- sent /ledger run-1 01a2fe7c-83ef-79bb-b95b-bd9500aa2df7
-- sent /ledger run-2 01a2fe7c-83ef-7809-97cd-f469ab6e298b
-- sent /ledger run-3 01a2fe7c-83f0-7997-9440-b0276606b4c7
-- sent /ledger run-4 01a2fe7c-83f0-741d-840c-fe0ef8fcffa9
-- sent /ledger run-5 01a2fe7c-83f1-70af-8f5a-034c78eb3abc
-- sent /orders cancelled-in-flight 01a2fe7c-7f02-71ef-b4a5-ae9ab187c087
-- sent /orders dead 01a2fe7c-79c7-79c3-9ef9-3d6435487321
-- sent /orders delivered 01a2fe7c-79bd-7ad5-8c10-b129fe7b4adb
-- sent /orders discarded 01a2fe7c-79c8-77c9-886b-a8cb7cfdc925
-- sent /orders expired 01a2fe7c-79cd-77fa-b1b0-f70947b55b6e
-- sent /orders in-flight 01a2fe7c-7ee3-7b9f-a3c4-b01ad90816dd
-- sent /orders retrying 01a2fe7c-79c7-72eb-9e32-0a7162e5c73c
-- sent /payments in-doubt 01a2fe7c-7f1f-73de-97a2-1565e805ce6e
-- sent /payments recorded 01a2fe7c-7c84-7254-b466-442afdfdb6bb
-- sent /quotas throttled-1 01a2fe7c-79e5-710d-aa9e-da9649834746
-- sent /steps/1 checkpoint 01a2fe7c-79f6-79ce-9385-5a4471cf1f89
-- sent /steps/2 checkpoint 01a2fe7c-79f6-79ce-9385-5a4471cf1f89-s1
-- sent /ticks unnamed 01a2fe7c-78e0-71de-a2b9-ae19891c30fd

pragma journal_mode = wal;
begin;
CREATE TABLE "outbox_versions" (
    version integer primary key,
    -- The oldest schema version whose binaries work on this one.
    works_with integer not null,
    applied_at integer not null default (cast(round((julianday('now') - 2440587.5) * 86400000) as integer))
);
insert into outbox_versions (rowid, version, works_with, applied_at) values (9, 9, 9, 1799565892696);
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
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (1, '01a2fe7c-78e0-71de-a2b9-ae19891c30fd', 'ticks', 'ticks', '{"schedule":"ticks","scheduled_at":"2027-01-10T07:25:00+00:00"}', '{"outboxd-schedule":"ticks","outboxd-scheduled-at":"2027-01-10T07:25:00+00:00"}', null, 'delivered', 1, 1799565910021, null, 0, null, null, null, 1799565900005, 1799565900044, null, '[{"attempt":1,"digest":"7166cb1b1d961afb902c7133dec04451318f4026b744c482eda7fce3cfe29450","exchanges":[{"ms":5,"same":true,"to":"POST http://receiver.invalid/ticks"}],"http_status":200,"response":"status 200 for unnamed","result":"delivered","took_ms":12,"at_ms":1799565900044}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (2, '01a2fe7c-79bd-7ad5-8c10-b129fe7b4adb', 'orders', null, '{"name": "delivered",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', 'order-1', 'delivered', 1, 1799565910316, null, 0, null, null, null, 1799565900221, 1799565900432, null, '[{"attempt":1,"digest":"63c1fdc04cd24268ee881558f17bdb3529dd5e6f4574d3368baed2c4e54a2ff3","exchanges":[{"ms":17,"same":true,"to":"POST http://receiver.invalid/orders"}],"http_status":200,"response":"status 200 for delivered","result":"delivered","took_ms":36,"at_ms":1799565900432}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (3, '01a2fe7c-79c7-72eb-9e32-0a7162e5c73c', 'orders', null, '{"name": "retrying",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"region": "Zürich"}', null, 'pending', 1, 1799565960432, null, 0, 'responded with 500: status 500 for retrying', 'retry', null, 1799565900231, null, null, '[{"attempt":1,"digest":"63c1fdc04cd24268ee881558f17bdb3529dd5e6f4574d3368baed2c4e54a2ff3","error":"responded with 500: status 500 for retrying","exchanges":[{"ms":15,"same":true,"to":"POST http://receiver.invalid/orders"}],"http_status":500,"reason":"retry","request":"POST http://receiver.invalid/orders","response":"status 500 for retrying","result":"retry","took_ms":38,"wait":{"cause":2979296300,"delay_ms":60000,"earliest_ms":0,"failing_ms":0,"is_slowed":false,"plain_ms":60000,"releases":0},"at_ms":1799565900432}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (4, '01a2fe7c-79c7-79c3-9ef9-3d6435487321', 'orders', null, '{"name": "dead",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"region": "Zürich"}', null, 'dead', 1, 1799565910316, null, 0, 'responded with 410: status 410 for dead', 'cancelled', null, 1799565900231, null, 1799565900432, '[{"attempt":1,"digest":"63c1fdc04cd24268ee881558f17bdb3529dd5e6f4574d3368baed2c4e54a2ff3","error":"responded with 410: status 410 for dead","exchanges":[{"ms":16,"same":true,"to":"POST http://receiver.invalid/orders"}],"http_status":410,"reason":"cancelled","request":"POST http://receiver.invalid/orders","response":"status 410 for dead","result":"dead","took_ms":25,"at_ms":1799565900432}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (5, '01a2fe7c-79c8-77c9-886b-a8cb7cfdc925', 'orders', null, '{"name": "discarded",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"region": "Zürich"}', null, 'dead', 1, 1799565910316, null, 0, 'discarded by an operator', 'discarded', null, 1799565900232, null, 1799565901324, '[{"attempt":1,"digest":"63c1fdc04cd24268ee881558f17bdb3529dd5e6f4574d3368baed2c4e54a2ff3","error":"responded with 410: status 410 for discarded","exchanges":[{"ms":10,"same":true,"to":"POST http://receiver.invalid/orders"}],"http_status":410,"reason":"cancelled","request":"POST http://receiver.invalid/orders","response":"status 410 for discarded","result":"dead","took_ms":23,"at_ms":1799565900360}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (6, '01a2fe7c-79cd-77fa-b1b0-f70947b55b6e', 'orders', null, '{"name": "expired",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'delivered', 1, 1799565910316, null, 0, null, null, 1799565900334, 1799565900237, 1799565900432, null, '[{"attempt":1,"digest":"63c1fdc04cd24268ee881558f17bdb3529dd5e6f4574d3368baed2c4e54a2ff3","exchanges":[{"ms":21,"same":true,"to":"POST http://receiver.invalid/orders"}],"http_status":200,"response":"status 200 for expired","result":"delivered","took_ms":22,"at_ms":1799565900432}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (7, '01a2fe7c-79d3-7044-b803-f7b278c7005f', 'ledger', 'Zoë', '{"name": "blocked-1",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'dead', 1, 1799565910418, null, 0, 'responded with 410: status 410 for blocked-1', 'cancelled', null, 1799565900243, null, 1799565900488, '[{"attempt":1,"digest":"563be50a59c9df0146ed7b5b438136604b23427dad96d96531fcc5f2f506cb11","error":"responded with 410: status 410 for blocked-1","exchanges":[{"ms":26,"same":true,"to":"POST http://receiver.invalid/ledger"}],"http_status":410,"reason":"cancelled","request":"POST http://receiver.invalid/ledger","response":"status 410 for blocked-1","result":"dead","took_ms":28,"at_ms":1799565900488}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (8, '01a2fe7c-79d5-7e67-8929-80cd5c59aaf9', 'ledger', 'Zoë', '{"name": "blocked-2",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'held', 0, 1799565900240, null, 0, null, null, null, 1799565900245, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (9, '01a2fe7c-79d6-7631-a7fb-6f9935d0f77f', 'ledger', 'Zoë', '{"name": "blocked-3",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'held', 0, 1799565900240, null, 0, null, null, null, 1799565900246, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (10, '01a2fe7c-79dc-7f03-a64d-2bc76f3f3355', 'ledger', 'retrying', '{"name": "retrying-1",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'pending', 1, 1799565960488, null, 0, 'responded with 500: status 500 for retrying-1', 'retry', null, 1799565900252, null, null, '[{"attempt":1,"carryover":{"probe_due_ms":15000},"digest":"563be50a59c9df0146ed7b5b438136604b23427dad96d96531fcc5f2f506cb11","error":"responded with 500: status 500 for retrying-1","exchanges":[{"ms":17,"same":true,"to":"POST http://receiver.invalid/ledger"}],"http_status":500,"reason":"retry","request":"POST http://receiver.invalid/ledger","response":"status 500 for retrying-1","result":"retry","took_ms":20,"wait":{"cause":2979296300,"delay_ms":60000,"earliest_ms":0,"failing_ms":0,"is_slowed":false,"plain_ms":60000,"releases":0},"at_ms":1799565900488}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (11, '01a2fe7c-79dd-76e3-ad6e-99a35feed343', 'ledger', 'retrying', '{"name": "retrying-2",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'held', 0, 1799565900249, null, 0, null, null, null, 1799565900253, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (12, '01a2fe7c-79e5-710d-aa9e-da9649834746', 'quotas', 'throttled', '{"name": "throttled-1",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'pending', 1, 1799565960488, null, 0, 'responded with 429: status 429 for throttled-1', 'retry', null, 1799565900261, null, null, '[{"attempt":1,"digest":"4cbdfb896b7b8cb586d235f5ded60ed5c0706d9d387855e7fe33b1039f64f6f9","error":"responded with 429: status 429 for throttled-1","exchanges":[{"ms":15,"same":true,"to":"POST http://receiver.invalid/quotas"}],"http_status":429,"reason":"retry","request":"POST http://receiver.invalid/quotas","response":"status 429 for throttled-1","result":"retry","took_ms":32,"wait":{"cause":2979296300,"delay_ms":60000,"earliest_ms":60000,"failing_ms":0,"is_slowed":false,"plain_ms":60000,"releases":0},"at_ms":1799565900488}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (13, '01a2fe7c-79eb-7bfb-8a8e-b3929862ffdf', 'events', null, '{"name": "copy-retrying",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'delivered', 1, 1799565910418, null, 0, null, null, null, 1799565900267, 1799565900476, null, '[{"attempt":1,"copies":2,"result":"delivered","took_ms":8,"at_ms":1799565900476}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (14, '01a2fe7c-79eb-7ce0-8a4c-740319b07fd5', 'events', null, '{"name": "copy-dead",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'delivered', 1, 1799565910418, null, 0, null, null, null, 1799565900267, 1799565900476, null, '[{"attempt":1,"copies":2,"result":"delivered","took_ms":9,"at_ms":1799565900476}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (15, '01a2fe7c-79f0-70ad-a87a-e1803c0533fb', 'events', 'ordered', '{"name": "copy-ordered-1",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'delivered', 1, 1799565910418, null, 0, null, null, null, 1799565900272, 1799565900476, null, '[{"attempt":1,"copies":2,"result":"delivered","took_ms":9,"at_ms":1799565900476}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (16, '01a2fe7c-79f1-7119-a031-2a4c5e65d437', 'events', 'ordered', '{"name": "copy-ordered-2",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'delivered', 1, 1799565910543, null, 0, null, null, null, 1799565900273, 1799565900572, null, '[{"attempt":1,"copies":2,"result":"delivered","took_ms":0,"at_ms":1799565900572}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (17, '01a2fe7c-79f6-79ce-9385-5a4471cf1f89', 'verbs', null, '{"name": "checkpoint", "do": "steps", "url": "http://receiver.invalid/steps", "topic": "receipts"}', '{}', null, 'pending', 1, 1799565960511, null, 0, 'step 2: Ok(Response { status: 500, headers: [("content-length", "25"), ("connection", "close")], body: [115, 116, 97, 116, 117, 115, 32, 53, 48, 48, 32, 102, 111, 114, 32, 99, 104, 101, 99, 107, 112, 111, 105, 110, 116] })', 'retry', null, 1799565900278, null, null, '[{"attempt":1,"digest":"0d7d1df5e8dc0645c90d386b2bb5104a3e9963c021f1900ad5ca7a2b97e75699","error":"step 2: Ok(Response { status: 500, headers: [(\"content-length\", \"25\"), (\"connection\", \"close\")], body: [115, 116, 97, 116, 117, 115, 32, 53, 48, 48, 32, 102, 111, 114, 32, 99, 104, 101, 99, 107, 112, 111, 105, 110, 116] })","exchanges":[{"ms":6,"response":"status 200 for checkpoint","response_headers":[["connection","close"],["content-length","25"]],"status":200,"to":"POST http://receiver.invalid/steps/1"},{"ms":5,"same":true,"step":1,"to":"POST http://receiver.invalid/steps/2"}],"http_status":500,"reason":"retry","request":"POST http://receiver.invalid/steps/2","response":"status 500 for checkpoint","result":"retry","took_ms":54,"wait":{"cause":2979296300,"delay_ms":60000,"earliest_ms":0,"failing_ms":0,"is_slowed":false,"plain_ms":60000,"releases":0},"at_ms":1799565900511}]', x'0000000163686172676564');
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (18, '01a2fe7c-79fe-7fff-983d-169a4b519b5c', 'invoices', null, '{"name": "webhook-delivered",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"tenant": "acme"}', null, 'delivered', 1, 1799565910335, null, 0, null, null, null, 1799565900286, 1799565900476, null, '[{"attempt":1,"copies":1,"result":"delivered","took_ms":9,"at_ms":1799565900476}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (19, '01a2fe7c-7aba-78c4-8906-ff30970e8af4', 'crm/events', null, '{"name": "copy-retrying",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"outboxd-original":"01a2fe7c-79eb-7bfb-8a8e-b3929862ffdf","outboxd-stable-id":"01a2fe7c-79eb-8b56-b548-2c8cda0f0621"}', null, 'pending', 1, 1799565960648, null, 0, 'responded with 500: status 500 for copy-retrying', 'retry', null, 1799565900267, null, null, '[{"attempt":1,"digest":"eda30c4e9000d0897d8788f2f542046bef8881902ad03fcf0c66e6f3924e6aa3","error":"responded with 500: status 500 for copy-retrying","exchanges":[{"ms":25,"same":true,"to":"POST http://receiver.invalid/crm"}],"http_status":500,"reason":"retry","request":"POST http://receiver.invalid/crm","response":"status 500 for copy-retrying","result":"retry","took_ms":49,"wait":{"cause":2979296300,"delay_ms":60000,"earliest_ms":0,"failing_ms":0,"is_slowed":false,"plain_ms":60000,"releases":0},"at_ms":1799565900648}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (20, '01a2fe7c-7aba-7021-b2c3-d6c5bf7ad511', 'lake/events', null, '{"name": "copy-retrying",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"outboxd-original":"01a2fe7c-79eb-7bfb-8a8e-b3929862ffdf","outboxd-stable-id":"01a2fe7c-79eb-8778-87cf-d18a22945b70"}', null, 'delivered', 1, 1799565910543, null, 0, null, null, null, 1799565900267, 1799565900648, null, '[{"attempt":1,"digest":"4b6718f4930d7b0e67242200c5ff83a04598de4f1552218e27c3fbb6cddab931","exchanges":[{"ms":24,"same":true,"to":"POST http://receiver.invalid/lake"}],"http_status":200,"response":"status 200 for copy-retrying","result":"delivered","took_ms":36,"at_ms":1799565900648}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (21, '01a2fe7c-7aba-7851-9142-4179bfa36e5d', 'crm/events', null, '{"name": "copy-dead",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"outboxd-original":"01a2fe7c-79eb-7ce0-8a4c-740319b07fd5","outboxd-stable-id":"01a2fe7c-79eb-8a08-bc51-920f92cf6cb4"}', null, 'dead', 1, 1799565910504, null, 0, 'responded with 410: status 410 for copy-dead', 'cancelled', null, 1799565900267, null, 1799565900612, '[{"attempt":1,"digest":"eda30c4e9000d0897d8788f2f542046bef8881902ad03fcf0c66e6f3924e6aa3","error":"responded with 410: status 410 for copy-dead","exchanges":[{"ms":30,"same":true,"to":"POST http://receiver.invalid/crm"}],"http_status":410,"reason":"cancelled","request":"POST http://receiver.invalid/crm","response":"status 410 for copy-dead","result":"dead","took_ms":33,"at_ms":1799565900612}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (22, '01a2fe7c-7aba-79fe-b3b7-6a8236b60443', 'lake/events', null, '{"name": "copy-dead",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"outboxd-original":"01a2fe7c-79eb-7ce0-8a4c-740319b07fd5","outboxd-stable-id":"01a2fe7c-79eb-8331-bab7-cc3e530b52b4"}', null, 'delivered', 1, 1799565910543, null, 0, null, null, null, 1799565900267, 1799565900648, null, '[{"attempt":1,"digest":"4b6718f4930d7b0e67242200c5ff83a04598de4f1552218e27c3fbb6cddab931","exchanges":[{"ms":21,"same":true,"to":"POST http://receiver.invalid/lake"}],"http_status":200,"response":"status 200 for copy-dead","result":"delivered","took_ms":28,"at_ms":1799565900648}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (23, '01a2fe7c-7aba-731a-a754-6c90fb82cf91', 'crm/events', 'ordered', '{"name": "copy-ordered-1",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"outboxd-original":"01a2fe7c-79f0-70ad-a87a-e1803c0533fb","outboxd-stable-id":"01a2fe7c-79f0-80c3-8b31-f9a9c20cd0ee"}', null, 'delivered', 1, 1799565910504, null, 0, null, null, null, 1799565900272, 1799565900664, null, '[{"attempt":1,"digest":"eda30c4e9000d0897d8788f2f542046bef8881902ad03fcf0c66e6f3924e6aa3","exchanges":[{"ms":30,"same":true,"to":"POST http://receiver.invalid/crm"}],"http_status":200,"response":"status 200 for copy-ordered-1","result":"delivered","took_ms":71,"at_ms":1799565900664}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (24, '01a2fe7c-7aba-796f-a452-6ecffeb3a22e', 'lake/events', 'ordered', '{"name": "copy-ordered-1",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"outboxd-original":"01a2fe7c-79f0-70ad-a87a-e1803c0533fb","outboxd-stable-id":"01a2fe7c-79f0-85f5-884a-918fa6f07dec"}', null, 'pending', 1, 1799565960648, null, 0, 'responded with 500: status 500 for copy-ordered-1', 'retry', null, 1799565900272, null, null, '[{"attempt":1,"carryover":{"probe_due_ms":15000},"digest":"4b6718f4930d7b0e67242200c5ff83a04598de4f1552218e27c3fbb6cddab931","error":"responded with 500: status 500 for copy-ordered-1","exchanges":[{"ms":28,"same":true,"to":"POST http://receiver.invalid/lake"}],"http_status":500,"reason":"retry","request":"POST http://receiver.invalid/lake","response":"status 500 for copy-ordered-1","result":"retry","took_ms":37,"wait":{"cause":2979296300,"delay_ms":60000,"earliest_ms":0,"failing_ms":0,"is_slowed":false,"plain_ms":60000,"releases":0},"at_ms":1799565900648}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (25, '01a2fe7c-7aba-7239-bc22-b468f1736f78', 'hooks/invoices', null, '{"name": "webhook-delivered",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"tenant":"acme","outboxd-original":"01a2fe7c-79fe-7fff-983d-169a4b519b5c","outboxd-stable-id":"01a2fe7c-79fe-82dd-8c29-ca3becd218a6"}', null, 'delivered', 1, 1799565910504, null, 0, null, null, null, 1799565900286, 1799565900572, null, '[{"attempt":1,"copies":1,"result":"delivered","took_ms":9,"at_ms":1799565900572}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (26, '01a2fe7c-7b14-7f89-b3f0-85cc1bf49e9e', 'crm/events', 'ordered', '{"name": "copy-ordered-2",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"outboxd-original":"01a2fe7c-79f1-7119-a031-2a4c5e65d437","outboxd-stable-id":"01a2fe7c-79f1-83bf-aabc-5b097d3dabe4"}', null, 'delivered', 1, 1799565910597, null, 0, null, null, null, 1799565900273, 1799565900664, null, '[{"attempt":1,"digest":"eda30c4e9000d0897d8788f2f542046bef8881902ad03fcf0c66e6f3924e6aa3","exchanges":[{"ms":2,"same":true,"to":"POST http://receiver.invalid/crm"}],"http_status":200,"response":"status 200 for copy-ordered-2","result":"delivered","took_ms":4,"at_ms":1799565900664}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (27, '01a2fe7c-7b14-79c9-a6f9-24918fdbd02a', 'lake/events', 'ordered', '{"name": "copy-ordered-2",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"outboxd-original":"01a2fe7c-79f1-7119-a031-2a4c5e65d437","outboxd-stable-id":"01a2fe7c-79f1-8c1d-bc77-e2212986abff"}', null, 'held', 0, 1799565900564, null, 0, null, null, null, 1799565900273, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (28, '01a2fe7c-7b14-718d-87a3-601419c9380a', 'hooks/@endpoints', 'ep_01a2fe7c5cc27744aeb21f6a5348351e', '{"name": "webhook-delivered",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"tenant":"acme","outboxd-original":"01a2fe7c-79fe-7fff-983d-169a4b519b5c","outboxd-stable-id":"01a2fe7c-79fe-82dd-8c29-ca3becd218a6","outboxd-tenant":"acme","outboxd-topic":"invoices","outboxd-via":"01a2fe7c-7aba-7239-bc22-b468f1736f78"}', null, 'delivered', 1, 1799565910643, null, 0, null, null, null, 1799565900286, 1799565900685, null, '[{"attempt":1,"digest":"5691b84a631acec39301860d5274641e083f156d53c443a458a9248112b103c8","exchanges":[{"ms":11,"same":true,"to":"POST http://receiver.invalid/acme"}],"http_status":200,"response":"status 200 for webhook-delivered","result":"delivered","took_ms":27,"at_ms":1799565900685}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (29, '01a2fe7c-7c68-7f58-8cfb-bee59d1036e4', 'invoices', null, '{"name": "webhook-retrying",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"tenant": "acme"}', null, 'delivered', 1, 1799565910945, null, 0, null, null, null, 1799565900904, 1799565900957, null, '[{"attempt":1,"copies":1,"result":"delivered","took_ms":0,"at_ms":1799565900957}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (30, '01a2fe7c-7c7c-75ce-bfdc-c840d17b1d5f', 'invoices', null, '{"name": "webhook-disabled",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"tenant": "globex"}', null, 'delivered', 1, 1799565910945, null, 0, null, null, null, 1799565900924, 1799565900957, null, '[{"attempt":1,"copies":1,"result":"delivered","took_ms":0,"at_ms":1799565900957}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (31, '01a2fe7c-7c84-7254-b466-442afdfdb6bb', 'payments', null, '{"name": "recorded",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'dead', 1, 1799565910985, null, 0, 'responded with 410: status 410 for recorded', 'cancelled', null, 1799565900932, null, 1799565901007, '[{"attempt":1,"digest":"b15dc70a7dabc571088c680cb2e6f22ef3aa3d03e0c84cafa96588937d619ee0","error":"responded with 410: status 410 for recorded","exchanges":[{"content":{"body_bytes":93,"headers":[["content-type","application/json"],["idempotency-key","01a2fe7c-7c84-7254-b466-442afdfdb6bb"],["user-agent","outboxd-webhook/0.2.0"],["webhook-id","01a2fe7c-7c84-7254-b466-442afdfdb6bb"],["webhook-timestamp","1799565900"]],"payload":1546916635,"response_headers":[["connection","close"],["content-length","23"]]},"ms":3,"same":true,"to":"POST http://receiver.invalid/payments"}],"http_status":410,"reason":"cancelled","request":"POST http://receiver.invalid/payments","response":"status 410 for recorded","result":"dead","took_ms":8,"at_ms":1799565901007}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (32, '01a2fe7c-7c9c-7b66-b2ce-50e9031ec7b4', 'hooks/invoices', null, '{"name": "webhook-retrying",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"tenant":"acme","outboxd-original":"01a2fe7c-7c68-7f58-8cfb-bee59d1036e4","outboxd-stable-id":"01a2fe7c-7c68-804d-b732-d9c95cb34069"}', null, 'delivered', 1, 1799565910966, null, 0, null, null, null, 1799565900904, 1799565900979, null, '[{"attempt":1,"copies":1,"result":"delivered","took_ms":4,"at_ms":1799565900979}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (33, '01a2fe7c-7c9c-79bf-8fc1-cdee765da2ca', 'hooks/invoices', null, '{"name": "webhook-disabled",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"tenant":"globex","outboxd-original":"01a2fe7c-7c7c-75ce-bfdc-c840d17b1d5f","outboxd-stable-id":"01a2fe7c-7c7c-8ae8-85f9-d8e2399b2e26"}', null, 'delivered', 1, 1799565910966, null, 0, null, null, null, 1799565900924, 1799565900979, null, '[{"attempt":1,"copies":1,"result":"delivered","took_ms":1,"at_ms":1799565900979}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (34, '01a2fe7c-7cb3-7d7b-bb50-1f86a3258b2e', 'hooks/@endpoints', 'ep_01a2fe7c5cfd76e2b17a8acf78eb2179', '{"name": "webhook-disabled",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"tenant":"globex","outboxd-original":"01a2fe7c-7c7c-75ce-bfdc-c840d17b1d5f","outboxd-stable-id":"01a2fe7c-7c7c-8ae8-85f9-d8e2399b2e26","outboxd-tenant":"globex","outboxd-topic":"invoices","outboxd-via":"01a2fe7c-7c9c-79bf-8fc1-cdee765da2ca"}', null, 'dead', 1, 1799565911002, null, 0, 'tenant "globex" has a disabled endpoint, "ep_01a2fe7c5cfd76e2b17a8acf78eb2179"; enable it, and resend what it missed', 'endpoint-disabled', null, 1799565900924, null, 1799565901017, '[{"attempt":1,"error":"tenant \"globex\" has a disabled endpoint, \"ep_01a2fe7c5cfd76e2b17a8acf78eb2179\"; enable it, and resend what it missed","reason":"endpoint-disabled","response":"Not sent: the endpoint is disabled","result":"dead","took_ms":4,"at_ms":1799565901017}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (35, '01a2fe7c-7cb3-785b-822f-ede240caa082', 'hooks/@endpoints', 'ep_01a2fe7c5cc27744aeb21f6a5348351e', '{"name": "webhook-retrying",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"tenant":"acme","outboxd-original":"01a2fe7c-7c68-7f58-8cfb-bee59d1036e4","outboxd-stable-id":"01a2fe7c-7c68-804d-b732-d9c95cb34069","outboxd-tenant":"acme","outboxd-topic":"invoices","outboxd-via":"01a2fe7c-7c9c-7b66-b2ce-50e9031ec7b4"}', null, 'pending', 1, 1799565961032, null, 0, 'responded with 500: status 500 for webhook-retrying', 'retry', null, 1799565900904, null, null, '[{"attempt":1,"digest":"5691b84a631acec39301860d5274641e083f156d53c443a458a9248112b103c8","error":"responded with 500: status 500 for webhook-retrying","exchanges":[{"ms":6,"same":true,"to":"POST http://receiver.invalid/acme"}],"http_status":500,"reason":"retry","request":"POST http://receiver.invalid/acme","response":"status 500 for webhook-retrying","result":"retry","took_ms":17,"wait":{"cause":1484242972,"delay_ms":60000,"earliest_ms":0,"failing_ms":0,"is_slowed":false,"plain_ms":60000,"releases":0},"at_ms":1799565901032}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (36, '01a2fe7c-7ee3-7b9f-a3c4-b01ad90816dd', 'orders', null, '{"name": "in-flight",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'processing', 1, 1799565911612, '985ab516a68cfae9b3a53eb61317b5ef', 0, null, null, null, 1799565901539, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (37, '01a2fe7c-7eec-7dfa-9de0-9c38542f16f3', 'ledger', 'in-flight', '{"name": "in-flight-1",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'processing', 1, 1799565911645, '4ecc4da79c4945e68be5b0b2e7185b94', 0, null, null, null, 1799565901548, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (38, '01a2fe7c-7eec-7139-a9e7-12e510dc19e9', 'ledger', 'in-flight', '{"name": "in-flight-2",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'held', 0, 1799565899651, null, 0, 'released because it has to wait for an earlier message of its key', 'interrupted', null, 1799565901548, null, null, '[{"attempt":1,"error":"released because it has to wait for an earlier message of its key","reason":"interrupted","result":"released","took_ms":0,"wait":{"cause":0,"delay_ms":0,"earliest_ms":0,"failing_ms":0,"is_slowed":false,"plain_ms":0,"releases":0},"at_ms":1799565902651}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (39, '01a2fe7c-7efd-74ef-8202-d139e98cc313', 'events', null, '{"name": "copy-in-flight",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'delivered', 1, 1799565911645, null, 0, null, null, null, 1799565901565, 1799565901660, null, '[{"attempt":1,"copies":2,"result":"delivered","took_ms":0,"at_ms":1799565901660}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (40, '01a2fe7c-7f02-71ef-b4a5-ae9ab187c087', 'orders', 'cancelled', '{"name": "cancelled-in-flight",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'processing', 1, 1799565911612, '9b2ac2d452683e7a6dcb5f52f6d275b9', 0, null, null, null, 1799565901570, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (41, '01a2fe7c-7f0b-7c20-b6ba-46dc7bdd43bf', 'invoices', null, '{"name": "webhook-in-flight",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"tenant": "initech"}', null, 'delivered', 1, 1799565911625, null, 0, null, null, null, 1799565901579, 1799565901660, null, '[{"attempt":1,"copies":1,"result":"delivered","took_ms":0,"at_ms":1799565901660}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (42, '01a2fe7c-7f1f-73de-97a2-1565e805ce6e', 'payments', null, '{"name": "in-doubt",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'processing', 1, 1799565911662, '944dd2c93acff96b18f23acc1b79c0f9', 0, null, null, null, 1799565901599, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (43, '01a2fe7c-7f5b-7506-82c2-b5626feffca1', 'crm/events', null, '{"name": "copy-in-flight",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"outboxd-original":"01a2fe7c-7efd-74ef-8202-d139e98cc313","outboxd-stable-id":"01a2fe7c-7efd-8484-ac8d-8be6ead48301"}', null, 'processing', 1, 1799565911666, 'cc49f8c9949c7d53f8e85be791bf971f', 0, null, null, null, 1799565901565, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (44, '01a2fe7c-7f5b-7726-82ad-719e5e3d2de6', 'lake/events', null, '{"name": "copy-in-flight",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"outboxd-original":"01a2fe7c-7efd-74ef-8202-d139e98cc313","outboxd-stable-id":"01a2fe7c-7efd-89c5-8bd9-4c05a40d247d"}', null, 'delivered', 1, 1799565911673, null, 0, null, null, null, 1799565901565, 1799565901684, null, '[{"attempt":1,"digest":"4b6718f4930d7b0e67242200c5ff83a04598de4f1552218e27c3fbb6cddab931","exchanges":[{"ms":4,"same":true,"to":"POST http://receiver.invalid/lake"}],"http_status":200,"response":"status 200 for copy-in-flight","result":"delivered","took_ms":6,"at_ms":1799565901684}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (45, '01a2fe7c-7f5b-7d1a-b133-8880191991e2', 'hooks/invoices', null, '{"name": "webhook-in-flight",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"tenant":"initech","outboxd-original":"01a2fe7c-7f0b-7c20-b6ba-46dc7bdd43bf","outboxd-stable-id":"01a2fe7c-7f0b-889d-ae11-2a6d35281906"}', null, 'delivered', 1, 1799565911666, null, 0, null, null, null, 1799565901579, 1799565901679, null, '[{"attempt":1,"copies":1,"result":"delivered","took_ms":1,"at_ms":1799565901679}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (46, '01a2fe7c-7f6f-7adc-ba0f-49b28820b922', 'hooks/@endpoints', 'ep_01a2fe7c5d4271be8e33974b5cfde68a', '{"name": "webhook-in-flight",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"tenant":"initech","outboxd-original":"01a2fe7c-7f0b-7c20-b6ba-46dc7bdd43bf","outboxd-stable-id":"01a2fe7c-7f0b-889d-ae11-2a6d35281906","outboxd-tenant":"initech","outboxd-topic":"invoices","outboxd-via":"01a2fe7c-7f5b-7d1a-b133-8880191991e2"}', null, 'processing', 1, 1799565911693, 'febf81573af6446988bdbfc7921c88b5', 0, null, null, null, 1799565901579, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (47, '01a2fe7c-83ef-79bb-b95b-bd9500aa2df7', 'ledger', 'run', '{"name": "run-1",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'delivered', 1, 1799565912845, null, 0, null, null, null, 1799565902831, 1799565902866, null, '[{"attempt":1,"digest":"563be50a59c9df0146ed7b5b438136604b23427dad96d96531fcc5f2f506cb11","exchanges":[{"ms":2,"same":true,"to":"POST http://receiver.invalid/ledger"}],"http_status":200,"response":"status 200 for run-1","result":"delivered","took_ms":15,"at_ms":1799565902866}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (48, '01a2fe7c-83ef-7809-97cd-f469ab6e298b', 'ledger', 'run', '{"name": "run-2",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'delivered', 1, 1799565912845, null, 0, null, null, null, 1799565902831, 1799565902875, null, '[{"attempt":1,"digest":"563be50a59c9df0146ed7b5b438136604b23427dad96d96531fcc5f2f506cb11","exchanges":[{"ms":1,"same":true,"to":"POST http://receiver.invalid/ledger"}],"http_status":200,"response":"status 200 for run-2","result":"delivered","took_ms":2,"at_ms":1799565902875}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (49, '01a2fe7c-83f0-7997-9440-b0276606b4c7', 'ledger', 'run', '{"name": "run-3",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'delivered', 1, 1799565912845, null, 0, null, null, null, 1799565902832, 1799565902886, null, '[{"attempt":1,"digest":"563be50a59c9df0146ed7b5b438136604b23427dad96d96531fcc5f2f506cb11","exchanges":[{"ms":3,"same":true,"to":"POST http://receiver.invalid/ledger"}],"http_status":200,"response":"status 200 for run-3","result":"delivered","took_ms":4,"at_ms":1799565902886}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (50, '01a2fe7c-83f0-741d-840c-fe0ef8fcffa9', 'ledger', 'run', '{"name": "run-4",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'delivered', 1, 1799565912845, null, 0, null, null, null, 1799565902832, 1799565902896, null, '[{"attempt":1,"digest":"563be50a59c9df0146ed7b5b438136604b23427dad96d96531fcc5f2f506cb11","exchanges":[{"ms":3,"same":true,"to":"POST http://receiver.invalid/ledger"}],"http_status":200,"response":"status 200 for run-4","result":"delivered","took_ms":6,"at_ms":1799565902896}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (51, '01a2fe7c-83f1-70af-8f5a-034c78eb3abc', 'ledger', 'run', '{"name": "run-5",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'processing', 1, 1799565912845, 'bfb67f22597f4809a45c3c86fe639a02', 0, null, null, null, 1799565902833, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (52, '01a2fe7c-83f1-7574-910b-3a8e0984f046', 'ledger', 'run', '{"name": "run-6",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'processing', 1, 1799565912845, 'bfb67f22597f4809a45c3c86fe639a02', 0, null, null, null, 1799565902833, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (53, '01a2fe7c-83f1-793a-a3e9-4611367d4f88', 'ledger', 'run', '{"name": "run-7",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'processing', 1, 1799565912845, 'bfb67f22597f4809a45c3c86fe639a02', 0, null, null, null, 1799565902833, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (54, '01a2fe7c-83f2-7b63-8a0f-4b22c1902133', 'ledger', 'run', '{"name": "run-8",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'processing', 1, 1799565912845, 'bfb67f22597f4809a45c3c86fe639a02', 0, null, null, null, 1799565902834, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (55, '01a2fe7c-83f2-7779-8359-6b133bf4c61a', 'ledger', 'run', '{"name": "run-9",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'processing', 1, 1799565912845, 'bfb67f22597f4809a45c3c86fe639a02', 0, null, null, null, 1799565902834, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (56, '01a2fe7c-8558-7a99-95d2-f05c533006ca', 'orders', 'customer-7', '{"name": "waiting",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"region": "Zürich"}', null, 'pending', 0, 1799565903187, null, 0, null, null, 4953165903187, 1799565903192, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (57, '01a2fe7c-8562-72a6-841e-a290444b5436', 'orders', null, '{"name": "delayed",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'pending', 0, 4953165903198, null, 0, null, null, null, 1799565903202, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (58, '01a2fe7c-8567-7fb0-b7ca-2a89b392dbf7', 'reports', null, '{"name": "paused",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'pending', 0, 1799565903204, null, 0, null, null, null, 1799565903207, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (59, '01a2fe7c-856d-77c5-8cac-16ee86074200', 'ledger', 'Zoë', '{"name": "blocked-4",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'pending', 0, 1799565903209, null, 0, null, null, null, 1799565903213, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (60, '01a2fe7c-8572-7a93-adc8-84a1c5575f38', 'ledger', 'waiting', '{"name": "waiting-1",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'pending', 0, 1799565903215, null, 0, null, null, null, 1799565903218, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (61, '01a2fe7c-8572-75fa-a010-6c7d0e0891a7', 'ledger', 'waiting', '{"name": "waiting-2",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'pending', 0, 1799565903215, null, 0, null, null, null, 1799565903218, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (62, '01a2fe7c-8573-7cdd-8e7e-cf54d9f10f99', 'ledger', 'waiting', '{"name": "waiting-3",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'pending', 0, 1799565903215, null, 0, null, null, null, 1799565903219, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (63, '01a2fe7c-8578-75c7-8ff2-7be92e6b5791', 'quotas', 'throttled', '{"name": "throttled-2",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'pending', 0, 1799565903221, null, 0, null, null, null, 1799565903224, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (64, '01a2fe7c-857d-7b30-a250-438da3c87b8f', 'events', null, '{"name": "copy-waiting",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'pending', 0, 1799565903226, null, 0, null, null, null, 1799565903229, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (65, '01a2fe7c-8582-7455-89f5-5827bcf21c2f', 'invoices', null, '{"name": "webhook-waiting",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"tenant": "acme"}', null, 'pending', 0, 1799565903231, null, 0, null, null, null, 1799565903234, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (66, '01a2fe7c-8597-7462-bf5c-462ee8d2e442', 'orders', null, '"hex:000102030405060708090A0B0C0D0E0F101112131415161718191A1B1C1D1E1F202122232425262728292A2B2C2D2E2F303132333435363738393A3B3C3D3E3F404142434445464748494A4B4C4D4E4F505152535455565758595A5B5C5D5E5F606162636465666768696A6B6C6D6E6F707172737475767778797A7B7C7D7E7F808182838485868788898A8B8C8D8E8F909192939495969798999A9B9C9D9E9FA0A1A2A3A4A5A6A7A8A9AAABACADAEAFB0B1B2B3B4B5B6B7B8B9BABBBCBDBEBFC0C1C2C3C4C5C6C7C8C9CACBCCCDCECFD0D1D2D3D4D5D6D7D8D9DADBDCDDDEDFE0E1E2E3E4E5E6E7E8E9EAEBECEDEEEFF0F1F2F3F4F5F6F7F8F9FAFBFCFDFEFF"', '{"outboxd-content-type":"application/x-protobuf"}', null, 'pending', 0, 1799565903255, null, 0, null, null, null, 1799565903255, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (68, '01a2fe7c-85a3-764c-8eb0-a77398566683', 'orders', 'cart-1', '{"name": "replacement",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"outboxd-replace-key":"cart-1"}', null, 'pending', 0, 1799565903261, null, 0, null, null, null, 1799565903267, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (69, '01a2fe7c-85a9-76ae-a0c5-a71ec0c6836a', 'reports', 'report-1', '{"name": "replaced-after-the-upgrade",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"outboxd-replace-key":"report-1"}', null, 'pending', 0, 1799565903273, null, 0, null, null, null, 1799565903273, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (70, '01a2fe7c-85ae-700b-8a3d-a65df7a7b21b', 'invoices', null, '{"name": "webhook-filtered",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"tenant": "initech"}', null, 'pending', 0, 1799565903275, null, 0, null, null, null, 1799565903278, null, null, '[]', null);
CREATE TABLE "outbox_control" (
    topic text not null,
    key text not null default '',
    paused_at integer,
    primary key (topic, key)
) without rowid;
insert into outbox_control (topic, key, paused_at) values ('', 'a relay has seen this subscriber lately: {"subscriber":{"name":"crm","topics":"events","order":"none","former_name":null},"seen_ms":1799565894530}', null);
insert into outbox_control (topic, key, paused_at) values ('', 'a relay has seen this subscriber lately: {"subscriber":{"name":"hooks","topics":"invoices","order":"none","former_name":null},"seen_ms":1799565894530}', null);
insert into outbox_control (topic, key, paused_at) values ('', 'a relay has seen this subscriber lately: {"subscriber":{"name":"lake","topics":"events","order":"block","former_name":null},"seen_ms":1799565894530}', null);
insert into outbox_control (topic, key, paused_at) values ('', 'the IDs of ticks are derived from: "01a2fe7c-6484-72a4-88de-3b5cb51cc168"', null);
insert into outbox_control (topic, key, paused_at) values ('', 'this outbox belongs to the environment "production"', null);
insert into outbox_control (topic, key, paused_at) values ('', 'this plugin version has delivered: {"plugin":"crm","number":1,"id":"2c35e6386bb18fb7228929d5549d8df90290a3d60854f0566985121c9384bd8f"}', null);
insert into outbox_control (topic, key, paused_at) values ('', 'this plugin version has delivered: {"plugin":"hooks","number":1,"id":"d7b08d5a32dc111908003c7c296d2062e78b94abb704c7c378858ee99f062592"}', null);
insert into outbox_control (topic, key, paused_at) values ('', 'this plugin version has delivered: {"plugin":"lake","number":1,"id":"41b1012209d161b1988165e7e84eb61804307330877dff0ff6dde9ded6f887b3"}', null);
insert into outbox_control (topic, key, paused_at) values ('', 'this plugin version has delivered: {"plugin":"ledger","number":1,"id":"2fe9a531de978857669f3695d80ca1a5e74acfcc6586a26f272a34564058d07c"}', null);
insert into outbox_control (topic, key, paused_at) values ('', 'this plugin version has delivered: {"plugin":"orders","number":1,"id":"e022040f081942e73eb85d8231fd45cbafa671e4b345598b93a1b1fb80a0c31f"}', null);
insert into outbox_control (topic, key, paused_at) values ('', 'this plugin version has delivered: {"plugin":"ticks","number":1,"id":"fb684f146a378a112d5aea94f14b0554c12409b316d9539b05381b08b39d76c5"}', null);
insert into outbox_control (topic, key, paused_at) values ('orders', '01a2fe7c-7f02-71ef-b4a5-ae9ab187c087', null);
insert into outbox_control (topic, key, paused_at) values ('orders', '01a2fe7c-7f02-71ef-b4a5-ae9ab187c087 cancelled series', null);
insert into outbox_control (topic, key, paused_at) values ('orders', '01a2fe7c-8587-757f-809c-56bc9aa58eba deleted', null);
insert into outbox_control (topic, key, paused_at) values ('orders', '01a2fe7c-859d-7c61-bd9f-93bb87f41daa deleted', null);
insert into outbox_control (topic, key, paused_at) values ('reports', '', 1799565901442);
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
insert into outbox_keys (rowid, topic, key, head, free_at, turns, failures, cause) values (1, 'ledger', 'Zoë', '01a2fe7c-79d3-7044-b803-f7b278c7005f', 1799565900382, '[]', 0, null);
insert into outbox_keys (rowid, topic, key, head, free_at, turns, failures, cause) values (2, 'ledger', 'retrying', '01a2fe7c-79dc-7f03-a64d-2bc76f3f3355', 1799565900382, '[]', 0, null);
insert into outbox_keys (rowid, topic, key, head, free_at, turns, failures, cause) values (3, 'quotas', 'throttled', null, 1799565960482, '[]', 5, 'retry-after');
insert into outbox_keys (rowid, topic, key, head, free_at, turns, failures, cause) values (5, 'lake/events', 'ordered', '01a2fe7c-7aba-796f-a452-6ecffeb3a22e', 1799565900530, '[]', 0, null);
insert into outbox_keys (rowid, topic, key, head, free_at, turns, failures, cause) values (6, 'ledger', 'in-flight', '01a2fe7c-7eec-7dfa-9de0-9c38542f16f3', 1799565901640, '[]', 0, null);
insert into outbox_keys (rowid, topic, key, head, free_at, turns, failures, cause) values (7, 'hooks/@endpoints', 'ep_01a2fe7c5d4271be8e33974b5cfde68a', '01a2fe7c-7f6f-7adc-ba0f-49b28820b922', 1799565901691, '["01a2fe7c-7f6f-7adc-ba0f-49b28820b922"]', 0, null);
insert into outbox_keys (rowid, topic, key, head, free_at, turns, failures, cause) values (8, 'ledger', 'run', '01a2fe7c-83f1-70af-8f5a-034c78eb3abc', 1799565902842, '["01a2fe7c-83f1-7574-910b-3a8e0984f046","01a2fe7c-83f1-793a-a3e9-4611367d4f88","01a2fe7c-83f2-7b63-8a0f-4b22c1902133","01a2fe7c-83f2-7779-8359-6b133bf4c61a"]', 0, null);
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
insert into outbox_interventions (id, made_at, who, via, action, what, changed) values ('01a2fe7c-5c92-75fd-9fcc-9e73047a504b', 1799565892759, 'operator@laptop', 'command', 'stamp', 'environment "production"', 1);
insert into outbox_interventions (id, made_at, who, via, action, what, changed) values ('01a2fe7c-5cc3-7798-b5fb-a0a3b02145ca', 1799565892818, 'operator@laptop', 'command', 'add-endpoint', 'endpoint "ep_01a2fe7c5cc27744aeb21f6a5348351e" of tenant "acme"', 1);
insert into outbox_interventions (id, made_at, who, via, action, what, changed) values ('01a2fe7c-5cfd-76e2-b17a-8ad04025bae4', 1799565892874, 'operator@laptop', 'command', 'add-endpoint', 'endpoint "ep_01a2fe7c5cfd76e2b17a8acf78eb2179" of tenant "globex"', 1);
insert into outbox_interventions (id, made_at, who, via, action, what, changed) values ('01a2fe7c-5d42-71be-8e33-974cef5ae43c', 1799565892941, 'operator@laptop', 'command', 'add-endpoint', 'endpoint "ep_01a2fe7c5d4271be8e33974b5cfde68a" of tenant "initech"', 1);
insert into outbox_interventions (id, made_at, who, via, action, what, changed) values ('01a2fe7c-5d85-77d6-80b8-bff5e635efb1', 1799565893004, 'operator@laptop', 'command', 'rotate-endpoint', 'endpoint "ep_01a2fe7c5cc27744aeb21f6a5348351e" of tenant "acme": grace period of 86400 s', 1);
insert into outbox_interventions (id, made_at, who, via, action, what, changed) values ('01a2fe7c-5ddc-75c1-9f93-c646fbd5c53e', 1799565893094, 'operator@laptop', 'command', 'disable-endpoint', 'endpoint "ep_01a2fe7c5cfd76e2b17a8acf78eb2179" of tenant "globex": "unpaid"', 1);
insert into outbox_interventions (id, made_at, who, via, action, what, changed) values ('01a2fe7c-5e6a-7755-a099-77d6123e99fe', 1799565893236, 'operator@laptop', 'command', 'update-endpoint', 'endpoint "ep_01a2fe7c5d4271be8e33974b5cfde68a" of tenant "initech": config', 1);
insert into outbox_interventions (id, made_at, who, via, action, what, changed) values ('01a2fe7c-7e04-7456-9f41-2479b2c9d47f', 1799565901321, 'operator@laptop', 'command', 'discard', '01a2fe7c-79c8-77c9-886b-a8cb7cfdc925', 1);
insert into outbox_interventions (id, made_at, who, via, action, what, changed) values ('01a2fe7c-7e79-7571-a8f5-6f45742f8384', 1799565901438, 'operator@laptop', 'command', 'pause', 'topic "reports"', 1);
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
insert into outbox_replacements (topic, replace_key, message_id, spared_id, first_at, due_at, is_forced, last_state, spared_state, old_spared_id) values ('orders', 'cart-1', '01a2fe7c-85a3-764c-8eb0-a77398566683', null, 1799565903261, 1799565903261, 0, 'new', null, null);
insert into outbox_replacements (topic, replace_key, message_id, spared_id, first_at, due_at, is_forced, last_state, spared_state, old_spared_id) values ('reports', 'report-1', '01a2fe7c-85a9-76ae-a0c5-a71ec0c6836a', null, 1799565903273, 1799565903273, 0, null, null, null);
CREATE TABLE "outbox_cancelled" (
    id text primary key,
    outcome text not null
) without rowid;
insert into outbox_cancelled (id, outcome) values ('01a2fe7c-7f02-71ef-b4a5-ae9ab187c087', 'in_flight');
insert into outbox_cancelled (id, outcome) values ('01a2fe7c-8587-757f-809c-56bc9aa58eba', 'cancelled');
CREATE TABLE "outbox_cancel" (topic, key, id, slot integer primary key default 0) without rowid;
CREATE TABLE "outbox_replace" (topic, replace_key, payload, key, headers, delay_ms, max_wait_ms, expires_ms, dedup_key, slot integer primary key default 0) without rowid;
CREATE TABLE "outbox_schedules" (
    name text primary key,
    -- The cron expression and time zone, and when they were registered.
    timetable text not null,
    since_ms integer not null,
    last_tick_ms integer
) without rowid;
insert into outbox_schedules (name, timetable, since_ms, last_tick_ms) values ('ticks', '* * * * * (UTC)', 1799565894799, 1799565900000);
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
insert into outbox_endpoints (id, tenant, slot, url, topics, headers, secret, previous_secret, previous_secret_expires_at, state, disabled_at, disabled_reason, failing_since, last_error, revision, created_at, updated_at, config, notified_failing_since, sealed, sealed_key, is_sealed) values ('ep_01a2fe7c5cc27744aeb21f6a5348351e', 'acme', 1, 'http://receiver.invalid/acme', '["invoices"]', '{"x-plan":"[secret]"}', '', null, 1799652292998, 'enabled', null, null, 1799565901023, 'responded with 500: status 500 for webhook-retrying', 1, 1799565892818, 1799565893004, null, null, '1e8GlaQyeYfns5VcRfhQsnh4kN2s6C0UQH8vQxtzCBQpgrUfzaIWn26TskR3Mq/7OaN4eFjD+isoXaskL1QZwT1Y9+sy3CuKnH+7FocS/W7AB5DunK15d+BdugMJIhN+BLavmsCFeKAnxdfL4cd0F0aEC3hKKbLayXx5rAAJJ24k843UAQKh91qn1g5j2C7NsaFJ095YXl9WhGND0rxt9E6l5hTO8usA/ncvBJi2o1DGygBd43ZXMRIY62hVHdH5PPalLSYoJyHx5F/l081hMfZ1NQXwcIgk5debv0QmkGBeHKo0iIj3dLE/efizcCcOJbYQ+b7qPdO4p0eDj0cAVVbslJ8+LU58pufb7Mzyce+DidbqRyOAxaKhEh4nqU6EtVKe4VW/tkCXIi1D6d+F', 'fe7cf0cba09f', 1);
insert into outbox_endpoints (id, tenant, slot, url, topics, headers, secret, previous_secret, previous_secret_expires_at, state, disabled_at, disabled_reason, failing_since, last_error, revision, created_at, updated_at, config, notified_failing_since, sealed, sealed_key, is_sealed) values ('ep_01a2fe7c5cfd76e2b17a8acf78eb2179', 'globex', 1, 'http://receiver.invalid/globex', '["*"]', '{}', '', null, null, 'disabled', 1799565893094, 'unpaid', null, null, 2, 1799565892874, 1799565893094, null, null, 'S+yxKWrXzNxRvzOeQ3+QjP6G5YFuCuHGHFhh07IELn9Rh1y6AaCS0v+XMaz5s0nQ3U2jcQ52bDQMHlZsdk5dOODSKCbWcJYGHPd9L8u5P5043RmyrQbFUQqEmmzR+kHiZyy4hFtev54OkznP1QUNinlxkKQtEfSyN6STyjenT0buOSt428Qn2jCWWgTPPqMDkP6Grh7/yge/Xu1+wXke4nFfZ7xV3fxZoK1IdM4sx03shN5W32DNBElLCw4FCqvZmqOIZSOCB2RJTSN5H+vt12Ag0ClbUZ1so1xERUeNbvg1UQsoIK6auvFedkgkWBQMU75w8iX2jA==', 'fe7cf0cba09f', 1);
insert into outbox_endpoints (id, tenant, slot, url, topics, headers, secret, previous_secret, previous_secret_expires_at, state, disabled_at, disabled_reason, failing_since, last_error, revision, created_at, updated_at, config, notified_failing_since, sealed, sealed_key, is_sealed) values ('ep_01a2fe7c5d4271be8e33974b5cfde68a', 'initech', 1, 'http://receiver.invalid/initech', '["*"]', '{}', '', null, null, 'enabled', null, null, null, null, 2, 1799565892941, 1799565893236, '{"filter":{"payload.name": "webhook-in-flight"},"format":"payload"}', null, 'KOqA0imW2mIWx5nVxlViRF4EBxgGt7FTtb0UhLzENczaDnC1bYzR7kHs3bgyOc/jmEad85467syZe4KCKWPjHWp/B1+K0vdi4pDavbtrpRwjTqq71skaK7kGHAg50CoGefdaWm5BF+K8UbEGKBGkgpsdyPZYLOME5CJzk1IkZWN3keeHHV0QEuvJIP7ANgNW1XDDDiK+klp55Vpqwe0oHWuIsn5qeANB3HSe8F8i5NYiOrLrcl1YSjUeVIYCI+Q0jClovUgFgIpgf4HZzrKWKoxVqFcqi/VT6/0hVQo87LJODYBZLx+T4/JZcjHl+T7SUVr0nd5Q5Cvx', 'fe7cf0cba09f', 1);
CREATE TABLE "outbox_limits" (
    name text primary key,
    revision integer not null,
    relay_shares text not null
) without rowid;
insert into outbox_limits (name, revision, relay_shares) values ('bank', 9, '{"last_start_us":1799565901621000,"handed_over_us":0,"relays":[{"relay":12375071527051677535,"slots":1,"wanted_slots":1,"wants_starts":false,"served_us":1799565901621000,"plugins":[],"renewed_us":1799565903111000,"expires_us":1799565913111000}]}');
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
