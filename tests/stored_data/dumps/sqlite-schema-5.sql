-- Written by 7db7fb2. Don't edit this file: see ../README.md.
-- sent /crm copy-dead 01a2f545-2677-7e5c-a7de-f10cde35e555
-- sent /crm copy-in-flight 01a2f545-2ace-78d0-a872-02bfe9a1399f
-- sent /crm copy-ordered-1 01a2f545-2677-78bc-992f-7e0327ee45ed
-- sent /crm copy-ordered-2 01a2f545-27ec-744c-8f6a-7ef644bacb51
-- sent /crm copy-retrying 01a2f545-2645-7166-8fda-350cbcf2a3e7
-- sent /lake copy-dead 01a2f545-2677-7e66-a0f4-ebcfdb002274
-- sent /lake copy-in-flight 01a2f545-2ace-7d0a-a3c6-d52cb7cab90b
-- sent /lake copy-ordered-1 01a2f545-2677-7613-ae4b-a84ec3568bf1
-- sent /lake copy-retrying 01a2f545-2645-7466-8b8c-646d24c94073
-- sent /ledger blocked-1 01a2f544-e689-7297-9048-4bf7bf009c27
-- sent /ledger in-flight-1 01a2f545-2a7a-75e9-8e10-de81d9ffe0c4
-- sent /ledger retrying-1 01a2f544-e69c-72e6-9280-f66200be1907
-- sent /orders dead 01a2f544-e67c-706e-a051-926b0014d724
-- sent /orders delivered 01a2f544-e675-78e8-bbf6-15d70dbd3bc7
-- sent /orders discarded 01a2f544-e67c-75ae-92e9-5834edd6d3bd
-- sent /orders in-flight 01a2f545-2a5a-733d-a513-753195e7fc16
-- sent /orders retrying 01a2f544-e67c-7277-ae2d-2b4564a39f72
-- sent /quotas throttled-1 01a2f544-e6a8-7303-8ffb-3c6f12971ae5
-- sent /steps/1 checkpoint 01a2f544-e6ec-71a8-ab1d-0c4edc933238
-- sent /steps/2 checkpoint 01a2f544-e6ec-71a8-ab1d-0c4edc933238-s1

pragma journal_mode = wal;
begin;
CREATE TABLE "outbox_versions" (
    version integer primary key,
    -- The oldest schema version whose binaries work on this one.
    works_with integer not null,
    applied_at integer not null default (cast(round((julianday('now') - 2440587.5) * 86400000) as integer))
);
insert into outbox_versions (rowid, version, works_with, applied_at) values (1, 1, 1, 1799411257888);
insert into outbox_versions (rowid, version, works_with, applied_at) values (2, 2, 1, 1799411257889);
insert into outbox_versions (rowid, version, works_with, applied_at) values (3, 3, 1, 1799411257895);
insert into outbox_versions (rowid, version, works_with, applied_at) values (4, 4, 1, 1799411257906);
insert into outbox_versions (rowid, version, works_with, applied_at) values (5, 5, 1, 1799411257908);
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
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (1, '01a2f544-e675-78e8-bbf6-15d70dbd3bc7', 'orders', null, '{"name": "delivered",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', 'order-1', 'delivered', 1, 1799411289264, null, 0, null, null, null, 1799411263093, 1799411279664, null, '[{"attempt":1,"digest":"dc1d45994afb84a4216386336015481836fedf8fb912fd96cd7d6b79a918ca5c","http_status":200,"response":"status 200 for delivered","result":"delivered","took_ms":161,"at_ms":1799411279664}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (2, '01a2f544-e67c-7277-ae2d-2b4564a39f72', 'orders', null, '{"name": "retrying",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"region": "Zürich"}', null, 'pending', 1, 1799411339786, null, 0, 'answered 500: status 500 for retrying', 'retry', null, 1799411263100, null, null, '[{"attempt":1,"digest":"dc1d45994afb84a4216386336015481836fedf8fb912fd96cd7d6b79a918ca5c","error":"answered 500: status 500 for retrying","http_status":500,"reason":"retry","request":"POST http://receiver.invalid/orders","response":"status 500 for retrying","result":"retry","took_ms":333,"at_ms":1799411279786}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (3, '01a2f544-e67c-706e-a051-926b0014d724', 'orders', null, '{"name": "dead",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"region": "Zürich"}', null, 'dead', 1, 1799411289264, null, 0, 'answered 410: status 410 for dead', 'cancelled', null, 1799411263100, null, 1799411279589, '[{"attempt":1,"digest":"dc1d45994afb84a4216386336015481836fedf8fb912fd96cd7d6b79a918ca5c","error":"answered 410: status 410 for dead","http_status":410,"reason":"cancelled","request":"POST http://receiver.invalid/orders","response":"status 410 for dead","result":"dead","took_ms":116,"at_ms":1799411279589}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (4, '01a2f544-e67c-75ae-92e9-5834edd6d3bd', 'orders', null, '{"name": "discarded",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"region": "Zürich"}', null, 'dead', 1, 1799411289264, null, 0, 'discarded by a person', 'discarded', null, 1799411263100, null, 1799411280218, '[{"attempt":1,"digest":"dc1d45994afb84a4216386336015481836fedf8fb912fd96cd7d6b79a918ca5c","error":"answered 410: status 410 for discarded","http_status":410,"reason":"cancelled","request":"POST http://receiver.invalid/orders","response":"status 410 for discarded","result":"dead","took_ms":142,"at_ms":1799411279664}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (5, '01a2f544-e684-788e-9418-9670fafce3ab', 'orders', null, '{"name": "expired",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'dead', 1, 1799411289264, null, 0, 'expired before it could be delivered', 'expired', 1799411263206, 1799411263108, null, 1799411279464, '[{"attempt":1,"error":"expired before it could be delivered","reason":"expired","result":"dead","took_ms":0,"at_ms":1799411279464}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (6, '01a2f544-e689-7297-9048-4bf7bf009c27', 'ledger', 'Zoë', '{"name": "blocked-1",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'dead', 1, 1799411289765, null, 0, 'answered 410: status 410 for blocked-1', 'cancelled', null, 1799411263113, null, 1799411279812, '[{"attempt":1,"digest":"2ed90bc12e3fd7b9676b0eb0da800107bf60abd3b64e001056a0cbdf06d8aa73","error":"answered 410: status 410 for blocked-1","http_status":410,"reason":"cancelled","request":"POST http://receiver.invalid/ledger","response":"status 410 for blocked-1","result":"dead","took_ms":322,"at_ms":1799411279812}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (7, '01a2f544-e689-779e-b684-ebf0aa4d75bd', 'ledger', 'Zoë', '{"name": "blocked-2",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'held', 0, 1799411263112, null, 0, null, null, null, 1799411263113, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (8, '01a2f544-e691-7347-b42a-9f4f00262fd5', 'ledger', 'Zoë', '{"name": "blocked-3",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'held', 0, 1799411263112, null, 0, null, null, null, 1799411263121, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (9, '01a2f544-e69c-72e6-9280-f66200be1907', 'ledger', 'retrying', '{"name": "retrying-1",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'pending', 1, 1799411339696, null, 0, 'answered 500: status 500 for retrying-1', 'retry', null, 1799411263132, null, null, '[{"attempt":1,"digest":"2ed90bc12e3fd7b9676b0eb0da800107bf60abd3b64e001056a0cbdf06d8aa73","error":"answered 500: status 500 for retrying-1","http_status":500,"reason":"retry","request":"POST http://receiver.invalid/ledger","response":"status 500 for retrying-1","result":"retry","took_ms":134,"at_ms":1799411279696}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (10, '01a2f544-e69d-7a57-ac08-442ae968b028', 'ledger', 'retrying', '{"name": "retrying-2",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'held', 0, 1799411263125, null, 0, null, null, null, 1799411263133, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (11, '01a2f544-e6a8-7303-8ffb-3c6f12971ae5', 'quotas', 'throttled', '{"name": "throttled-1",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'pending', 1, 1799411339752, null, 0, 'answered 429: status 429 for throttled-1', 'retry', null, 1799411263144, null, null, '[{"attempt":1,"digest":"7759beb7b532859747411aff13b8ca3dcfe36cc95bbfcdcc947efbde0a3aec07","error":"answered 429: status 429 for throttled-1","http_status":429,"reason":"retry","request":"POST http://receiver.invalid/quotas","response":"status 429 for throttled-1","result":"retry","took_ms":209,"at_ms":1799411279752}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (12, '01a2f544-e6cb-7341-9f74-144eebe32ebf', 'events', null, '{"name": "copy-retrying",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'delivered', 1, 1799411289292, null, 0, null, null, null, 1799411263179, 1799411279435, null, '[{"attempt":1,"result":"delivered","took_ms":0,"at_ms":1799411279435}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (13, '01a2f544-e6cc-7954-aafc-a9d935fe9c66', 'events', null, '{"name": "copy-dead",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'delivered', 1, 1799411289292, null, 0, null, null, null, 1799411263180, 1799411279536, null, '[{"attempt":1,"result":"delivered","took_ms":0,"at_ms":1799411279536}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (14, '01a2f544-e6cd-78f7-9fa8-25efd2aa30d9', 'events', 'ordered', '{"name": "copy-ordered-1",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'delivered', 1, 1799411289394, null, 0, null, null, null, 1799411263181, 1799411279536, null, '[{"attempt":1,"result":"delivered","took_ms":0,"at_ms":1799411279536}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (15, '01a2f544-e6cd-7108-ada5-054296004e60', 'events', 'ordered', '{"name": "copy-ordered-2",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'delivered', 1, 1799411289759, null, 0, null, null, null, 1799411263181, 1799411279879, null, '[{"attempt":1,"result":"delivered","took_ms":0,"at_ms":1799411279879}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (16, '01a2f544-e6ec-71a8-ab1d-0c4edc933238', 'verbs', null, '{"name": "checkpoint", "do": "steps", "url": "http://receiver.invalid/steps", "topic": "receipts"}', '{}', null, 'pending', 1, 1799411339887, null, 0, 'step 2: Ok(Response { status: 500, headers: [("content-length", "25"), ("connection", "close")], body: [115, 116, 97, 116, 117, 115, 32, 53, 48, 48, 32, 102, 111, 114, 32, 99, 104, 101, 99, 107, 112, 111, 105, 110, 116] })', 'retry', null, 1799411263212, null, null, '[{"attempt":1,"digest":"74b47c0d7216df574d19b4117732b255c82895d920377a34c360e3b4eed64d1e","error":"step 2: Ok(Response { status: 500, headers: [(\"content-length\", \"25\"), (\"connection\", \"close\")], body: [115, 116, 97, 116, 117, 115, 32, 53, 48, 48, 32, 102, 111, 114, 32, 99, 104, 101, 99, 107, 112, 111, 105, 110, 116] })","http_status":500,"reason":"retry","request":"POST http://receiver.invalid/steps/2","response":"status 500 for checkpoint","result":"retry","took_ms":405,"at_ms":1799411279887}]', x'0000000163686172676564');
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (17, '01a2f545-2645-7166-8fda-350cbcf2a3e7', 'crm/events', null, '{"name": "copy-retrying",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"outboxd-original":"01a2f544-e6cb-7341-9f74-144eebe32ebf"}', null, 'pending', 1, 1799411339841, null, 0, 'answered 500: status 500 for copy-retrying', 'retry', null, 1799411263179, null, null, '[{"attempt":1,"digest":"beebafcd6c747e52774316ab7b1b7a07ade098f7d0aea453c55193e840362bc2","error":"answered 500: status 500 for copy-retrying","http_status":500,"reason":"retry","request":"POST http://receiver.invalid/crm","response":"status 500 for copy-retrying","result":"retry","took_ms":84,"at_ms":1799411279841}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (18, '01a2f545-2645-7466-8b8c-646d24c94073', 'lake/events', null, '{"name": "copy-retrying",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"outboxd-original":"01a2f544-e6cb-7341-9f74-144eebe32ebf"}', null, 'delivered', 1, 1799411289765, null, 0, null, null, null, 1799411263179, 1799411279841, null, '[{"attempt":1,"digest":"b24327350fdea68d4374c3f44b2c0824a9fabcdfabaa13a5784371ee261d5998","http_status":200,"response":"status 200 for copy-retrying","result":"delivered","took_ms":84,"at_ms":1799411279841}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (19, '01a2f545-2677-7e5c-a7de-f10cde35e555', 'crm/events', null, '{"name": "copy-dead",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"outboxd-original":"01a2f544-e6cc-7954-aafc-a9d935fe9c66"}', null, 'dead', 1, 1799411289765, null, 0, 'answered 410: status 410 for copy-dead', 'cancelled', null, 1799411263180, null, 1799411279841, '[{"attempt":1,"digest":"beebafcd6c747e52774316ab7b1b7a07ade098f7d0aea453c55193e840362bc2","error":"answered 410: status 410 for copy-dead","http_status":410,"reason":"cancelled","request":"POST http://receiver.invalid/crm","response":"status 410 for copy-dead","result":"dead","took_ms":55,"at_ms":1799411279841}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (20, '01a2f545-2677-7e66-a0f4-ebcfdb002274', 'lake/events', null, '{"name": "copy-dead",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"outboxd-original":"01a2f544-e6cc-7954-aafc-a9d935fe9c66"}', null, 'delivered', 1, 1799411289765, null, 0, null, null, null, 1799411263180, 1799411279812, null, '[{"attempt":1,"digest":"b24327350fdea68d4374c3f44b2c0824a9fabcdfabaa13a5784371ee261d5998","http_status":200,"response":"status 200 for copy-dead","result":"delivered","took_ms":34,"at_ms":1799411279812}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (21, '01a2f545-2677-78bc-992f-7e0327ee45ed', 'crm/events', 'ordered', '{"name": "copy-ordered-1",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"outboxd-original":"01a2f544-e6cd-78f7-9fa8-25efd2aa30d9"}', null, 'delivered', 1, 1799411289765, null, 0, null, null, null, 1799411263181, 1799411279841, null, '[{"attempt":1,"digest":"beebafcd6c747e52774316ab7b1b7a07ade098f7d0aea453c55193e840362bc2","http_status":200,"response":"status 200 for copy-ordered-1","result":"delivered","took_ms":55,"at_ms":1799411279841}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (22, '01a2f545-2677-7613-ae4b-a84ec3568bf1', 'lake/events', 'ordered', '{"name": "copy-ordered-1",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"outboxd-original":"01a2f544-e6cd-78f7-9fa8-25efd2aa30d9"}', null, 'pending', 1, 1799411339841, null, 0, 'answered 500: status 500 for copy-ordered-1', 'retry', null, 1799411263181, null, null, '[{"attempt":1,"digest":"b24327350fdea68d4374c3f44b2c0824a9fabcdfabaa13a5784371ee261d5998","error":"answered 500: status 500 for copy-ordered-1","http_status":500,"reason":"retry","request":"POST http://receiver.invalid/lake","response":"status 500 for copy-ordered-1","result":"retry","took_ms":71,"at_ms":1799411279841}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (23, '01a2f545-27ec-744c-8f6a-7ef644bacb51', 'crm/events', 'ordered', '{"name": "copy-ordered-2",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"outboxd-original":"01a2f544-e6cd-7108-ada5-054296004e60"}', null, 'delivered', 1, 1799411289892, null, 0, null, null, null, 1799411263181, 1799411279927, null, '[{"attempt":1,"digest":"beebafcd6c747e52774316ab7b1b7a07ade098f7d0aea453c55193e840362bc2","http_status":200,"response":"status 200 for copy-ordered-2","result":"delivered","took_ms":10,"at_ms":1799411279927}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (24, '01a2f545-27ec-7f40-acff-dd60d0ac55de', 'lake/events', 'ordered', '{"name": "copy-ordered-2",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"outboxd-original":"01a2f544-e6cd-7108-ada5-054296004e60"}', null, 'held', 0, 1799411279852, null, 0, null, null, null, 1799411263181, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (25, '01a2f545-2a5a-733d-a513-753195e7fc16', 'orders', null, '{"name": "in-flight",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'processing', 1, 1799411290516, 'c04e652943571b71e3ceb40fb109f64f', 0, null, null, null, 1799411280474, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (26, '01a2f545-2a7a-75e9-8e10-de81d9ffe0c4', 'ledger', 'in-flight', '{"name": "in-flight-1",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'processing', 1, 1799411290575, '915d4de44106425effd88534b3ac844c', 0, null, null, null, 1799411280506, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (27, '01a2f545-2a7a-7582-8167-a727242349ba', 'ledger', 'in-flight', '{"name": "in-flight-2",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'held', 0, 1799411280487, null, 0, null, null, null, 1799411280506, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (28, '01a2f545-2a7f-75ee-9838-e562692435a9', 'events', null, '{"name": "copy-in-flight",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'delivered', 1, 1799411290533, null, 0, null, null, null, 1799411280511, 1799411280591, null, '[{"attempt":1,"result":"delivered","took_ms":0,"at_ms":1799411280591}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (29, '01a2f545-2ace-78d0-a872-02bfe9a1399f', 'crm/events', null, '{"name": "copy-in-flight",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"outboxd-original":"01a2f545-2a7f-75ee-9838-e562692435a9"}', null, 'processing', 1, 1799411290604, 'f06af2e17b16d00e1ebc15a59f1d9d53', 0, null, null, null, 1799411280511, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (30, '01a2f545-2ace-7d0a-a3c6-d52cb7cab90b', 'lake/events', null, '{"name": "copy-in-flight",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"outboxd-original":"01a2f545-2a7f-75ee-9838-e562692435a9"}', null, 'delivered', 1, 1799411290612, null, 0, null, null, null, 1799411280511, 1799411280721, null, '[{"attempt":1,"digest":"b24327350fdea68d4374c3f44b2c0824a9fabcdfabaa13a5784371ee261d5998","http_status":200,"response":"status 200 for copy-in-flight","result":"delivered","took_ms":24,"at_ms":1799411280721}]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (31, '01a2f545-2de6-7b46-9158-69c5d2caed7d', 'orders', 'customer-7', '{"name": "waiting",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{"region": "Zürich"}', null, 'pending', 0, 1799411281364, null, 0, null, null, 4953011281364, 1799411281382, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (32, '01a2f545-2df8-72a5-8502-2954089a593e', 'orders', null, '{"name": "delayed",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'pending', 0, 4953011281386, null, 0, null, null, null, 1799411281400, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (33, '01a2f545-2e12-7080-b2a1-a924135cefac', 'reports', null, '{"name": "paused",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'pending', 0, 1799411281415, null, 0, null, null, null, 1799411281426, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (34, '01a2f545-2e26-7bd1-b8fe-02fbde028a19', 'ledger', 'Zoë', '{"name": "blocked-4",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'pending', 0, 1799411281437, null, 0, null, null, null, 1799411281446, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (35, '01a2f545-2e3e-7499-9ba6-3c56dcf07d60', 'ledger', 'waiting', '{"name": "waiting-1",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'pending', 0, 1799411281457, null, 0, null, null, null, 1799411281470, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (36, '01a2f545-2e3f-700d-8fd7-aec5131809ff', 'ledger', 'waiting', '{"name": "waiting-2",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'pending', 0, 1799411281457, null, 0, null, null, null, 1799411281471, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (37, '01a2f545-2e3f-7c13-b1cf-5891bc8d540c', 'ledger', 'waiting', '{"name": "waiting-3",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'pending', 0, 1799411281457, null, 0, null, null, null, 1799411281471, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (38, '01a2f545-2e4a-741b-b98b-ba81f994bc2f', 'quotas', 'throttled', '{"name": "throttled-2",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'pending', 0, 1799411281481, null, 0, null, null, null, 1799411281482, null, null, '[]', null);
insert into outbox (rowid, id, topic, key, payload, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, checkpoint) values (39, '01a2f545-2e71-7c53-8239-8b8179330168', 'events', null, '{"name": "copy-waiting",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', '{}', null, 'pending', 0, 1799411281520, null, 0, null, null, null, 1799411281521, null, null, '[]', null);
CREATE TABLE "outbox_control" (
    topic text not null,
    key text not null default '',
    paused_at integer,
    primary key (topic, key)
) without rowid;
insert into outbox_control (topic, key, paused_at) values ('reports', '', 1799411280381);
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
insert into outbox_keys (rowid, topic, key, head, free_at, turns, failures, cause) values (1, 'ledger', 'Zoë', '01a2f544-e689-7297-9048-4bf7bf009c27', 1799411279321, '[]', 0, null);
insert into outbox_keys (rowid, topic, key, head, free_at, turns, failures, cause) values (2, 'ledger', 'retrying', '01a2f544-e69c-72e6-9280-f66200be1907', 1799411279321, '[]', 1, null);
insert into outbox_keys (rowid, topic, key, head, free_at, turns, failures, cause) values (3, 'quotas', 'throttled', null, 1799411339725, '[]', 5, 'retry-after');
insert into outbox_keys (rowid, topic, key, head, free_at, turns, failures, cause) values (5, 'lake/events', 'ordered', '01a2f545-2677-7613-ae4b-a84ec3568bf1', 1799411279668, '[]', 1, null);
insert into outbox_keys (rowid, topic, key, head, free_at, turns, failures, cause) values (6, 'ledger', 'in-flight', '01a2f545-2a7a-75e9-8e10-de81d9ffe0c4', 1799411280549, '[]', 0, null);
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
insert into outbox_interventions (id, made_at, who, via, action, what, changed) values ('01a2f545-294d-779c-8f16-8600d5fd03a3', 1799411280212, 'operator@laptop', 'command', 'discard', '01a2f544-e67c-75ae-92e9-5834edd6d3bd', 1);
insert into outbox_interventions (id, made_at, who, via, action, what, changed) values ('01a2f545-29d4-77a7-9d07-6196fd42dad7', 1799411280359, 'operator@laptop', 'command', 'pause', 'topic "reports"', 1);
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
insert into outbox_tallies (slot_ms, slot, topic, cause, delivered, failed, waited_ms) values (60000, 29990187, 'events', '', 0, 0, 4991);
insert into outbox_tallies (slot_ms, slot, topic, cause, delivered, failed, waited_ms) values (60000, 29990187, 'ledger', '', 0, 0, 5041);
insert into outbox_tallies (slot_ms, slot, topic, cause, delivered, failed, waited_ms) values (60000, 29990187, 'orders', '', 0, 0, 5062);
insert into outbox_tallies (slot_ms, slot, topic, cause, delivered, failed, waited_ms) values (60000, 29990187, 'quotas', '', 0, 0, 5011);
insert into outbox_tallies (slot_ms, slot, topic, cause, delivered, failed, waited_ms) values (60000, 29990187, 'verbs', '', 0, 0, 4952);
insert into outbox_tallies (slot_ms, slot, topic, cause, delivered, failed, waited_ms) values (1800000, 999672, 'events', '', 0, 0, 4991);
insert into outbox_tallies (slot_ms, slot, topic, cause, delivered, failed, waited_ms) values (1800000, 999672, 'ledger', '', 0, 0, 5041);
insert into outbox_tallies (slot_ms, slot, topic, cause, delivered, failed, waited_ms) values (1800000, 999672, 'orders', '', 0, 0, 5062);
insert into outbox_tallies (slot_ms, slot, topic, cause, delivered, failed, waited_ms) values (1800000, 999672, 'quotas', '', 0, 0, 5011);
insert into outbox_tallies (slot_ms, slot, topic, cause, delivered, failed, waited_ms) values (1800000, 999672, 'verbs', '', 0, 0, 4952);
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
commit;
