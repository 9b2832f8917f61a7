-- Written by 7db7fb2. Don't edit this file: see ../README.md.
-- sent /crm copy-dead 01a2f545-259e-72c0-af27-e5bc34baaf21
-- sent /crm copy-in-flight 01a2f545-2fc4-7ad9-a43e-3ebf1935b75f
-- sent /crm copy-ordered-1 01a2f545-259f-7581-8d84-7a4e8d0d8b32
-- sent /crm copy-ordered-2 01a2f545-25df-7bce-b09f-fe8fd10dbb50
-- sent /crm copy-retrying 01a2f545-2567-7c56-bcab-c973172d313c
-- sent /lake copy-dead 01a2f545-259e-7ab8-97af-0aa8181383d1
-- sent /lake copy-in-flight 01a2f545-2fc4-7f60-a4a2-bf2adc98bf1d
-- sent /lake copy-ordered-1 01a2f545-259f-766a-a4da-697e805439fd
-- sent /lake copy-retrying 01a2f545-2568-77c6-a05c-656d8314a32a
-- sent /ledger blocked-1 01a2f544-ee5f-7db6-8742-fa6fd8ead3ca
-- sent /ledger in-flight-1 01a2f545-2e82-787a-9f72-130eedd051fb
-- sent /ledger retrying-1 01a2f544-eff3-7181-9e5f-8ebe882dd670
-- sent /orders dead 01a2f544-ec17-7014-82bb-dd5e28d9981a
-- sent /orders delivered 01a2f544-ea88-7160-9b12-9869237ff9a1
-- sent /orders discarded 01a2f544-ec19-7d43-a82a-d624c733a9a5
-- sent /orders in-flight 01a2f545-2bd3-7220-afc7-da3c5e0b843f
-- sent /orders retrying 01a2f544-ec0f-7cd9-8f48-5310b79789ef
-- sent /quotas throttled-1 01a2f544-f165-7b2f-9ce8-4010cc3fae9f
-- sent /steps/1 checkpoint 01a2f544-f4ca-74c8-bb27-63cc05d0d95e
-- sent /steps/2 checkpoint 01a2f544-f4ca-74c8-bb27-63cc05d0d95e-s1

SET statement_timeout = 0;
SET lock_timeout = 0;
SET idle_in_transaction_session_timeout = 0;
SET client_encoding = 'UTF8';
SET standard_conforming_strings = on;
SELECT pg_catalog.set_config('search_path', '', false);
SET check_function_bodies = false;
SET xmloption = content;
SET client_min_messages = warning;
SET row_security = off;

CREATE FUNCTION public.outbox_alone() RETURNS trigger
    LANGUAGE plpgsql
    AS $$
begin
    if current_setting('outboxd.published_first_at', true) = statement_timestamp()::text then
        raise exception 'a message was published outside the transaction that it tells about'
            using errcode = 'no_active_sql_transaction',
                hint = 'begin a transaction, write your rows, publish, commit; within one statement or one batch, publish after the write';
    end if;
    return null;
end
$$;

CREATE FUNCTION public.outbox_new_id() RETURNS uuid
    LANGUAGE sql PARALLEL SAFE
    AS $$
    select (lpad(to_hex(us / 1000), 12, '0') || '7' || lpad(to_hex((us % 1000) * 4096 / 1000), 3, '0') || substr(random, 17))::uuid
    from (
        select
            (extract(epoch from clock_timestamp()) * 1000000)::bigint as us,
            replace(gen_random_uuid()::text, '-', '') as random
    ) as parts
$$;

CREATE FUNCTION public.outbox_publish(topic text, payload json, key text DEFAULT NULL::text, headers jsonb DEFAULT '{}'::jsonb, dedup_key text DEFAULT NULL::text, delay interval DEFAULT NULL::interval, expires interval DEFAULT NULL::interval) RETURNS uuid
    LANGUAGE plpgsql
    AS $_$
#variable_conflict use_column
declare
    new_topic alias for $1;
    new_payload alias for $2;
    new_key alias for $3;
    new_headers alias for $4;
    new_dedup_key alias for $5;
    new_delay alias for $6;
    new_expires alias for $7;
    bytes_max bigint := coalesce(nullif(current_setting('outboxd.payload_max', true), ''), '1048576')::bigint;
    message_id uuid;
begin
    if octet_length(new_payload::text) > bytes_max then
        raise exception 'the payload has % bytes, more than the % that are allowed', octet_length(new_payload::text), bytes_max
            using errcode = 'program_limit_exceeded', hint = 'store the data elsewhere and publish a reference to it';
    end if;
    if pg_current_xact_id_if_assigned() is null and pg_trigger_depth() = 0 then
        perform set_config('outboxd.published_first_at', statement_timestamp()::text, true);
    end if;
    -- The row that holds the dedup key may vanish between the two statements: then try again.
    for try in 1..10 loop
        insert into "public"."outbox" (topic, payload, key, headers, dedup_key, available_at, expires_at)
        values (
            new_topic, new_payload, new_key, coalesce(new_headers, '{}'), new_dedup_key,
            now() + coalesce(new_delay, interval '0'), now() + new_expires
        )
        on conflict do nothing
        returning id into message_id;
        if message_id is null then
            select id into message_id
            from "public"."outbox" as other
            where other.dedup_key = new_dedup_key
            order by other.topic = new_topic desc
            limit 1;
        end if;
        exit when message_id is not null;
    end loop;
    if message_id is null then
        raise exception 'dedup key % is taken and freed too fast', quote_literal(new_dedup_key) using errcode = 'serialization_failure';
    end if;
    return message_id;
end
$_$;

CREATE FUNCTION public.outbox_wake() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
declare
    said text;
begin
    if pg_sequence_last_value('"public"."outbox_asleep"'::regclass) > extract(epoch from clock_timestamp()) * 1000
        and current_setting('outboxd.woken', true) is distinct from 'outboxd:public.outbox'
        and pg_notification_queue_usage() < 0.9
    then
        said := set_config('outboxd.woken', 'outboxd:public.outbox', true);
        -- There is no query at the commit of a single statement in the extended protocol.
        if coalesce(current_query(), '') !~* 'prepare\s+transaction' then
            perform pg_notify('outboxd:public.outbox', '');
        end if;
    end if;
    return null;
end
$$;

CREATE SEQUENCE public.outbox_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1;

SET default_tablespace = '';

SET default_table_access_method = heap;

CREATE TABLE public.outbox (
    id uuid DEFAULT public.outbox_new_id() NOT NULL,
    topic text NOT NULL,
    payload json NOT NULL,
    key text,
    headers jsonb DEFAULT '{}'::jsonb NOT NULL,
    dedup_key text,
    state text DEFAULT 'pending'::text NOT NULL,
    attempts integer DEFAULT 0 NOT NULL,
    available_at timestamp with time zone DEFAULT now() NOT NULL,
    lease_id uuid,
    lapses integer DEFAULT 0 NOT NULL,
    last_error text,
    reason text,
    expires_at timestamp with time zone,
    created_at timestamp with time zone DEFAULT now() NOT NULL,
    delivered_at timestamp with time zone,
    dead_at timestamp with time zone,
    history jsonb DEFAULT '[]'::jsonb NOT NULL,
    seq bigint DEFAULT nextval('public.outbox_seq'::regclass) NOT NULL,
    checkpoint bytea
)
WITH (fillfactor='80', autovacuum_vacuum_scale_factor='0.02', autovacuum_vacuum_threshold='1000', autovacuum_vacuum_cost_delay='1', autovacuum_analyze_scale_factor='0.05');

CREATE UNLOGGED SEQUENCE public.outbox_asleep
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1;

CREATE TABLE public.outbox_control (
    topic text NOT NULL,
    key text DEFAULT ''::text NOT NULL,
    paused_at timestamp with time zone
);

CREATE TABLE public.outbox_interventions (
    id text NOT NULL,
    made_at timestamp with time zone NOT NULL,
    who text NOT NULL,
    via text NOT NULL,
    action text NOT NULL,
    what text NOT NULL,
    changed bigint
);

CREATE TABLE public.outbox_keys (
    topic text NOT NULL,
    key text NOT NULL,
    head uuid,
    free_at timestamp with time zone DEFAULT now() NOT NULL,
    holds bigint DEFAULT 0 NOT NULL,
    turns uuid[] DEFAULT '{}'::uuid[] NOT NULL,
    failures integer DEFAULT 0 NOT NULL,
    cause text,
    is_free boolean GENERATED ALWAYS AS ((head IS NULL)) STORED NOT NULL
)
WITH (fillfactor='50', autovacuum_vacuum_scale_factor='0.02', autovacuum_vacuum_threshold='1000', autovacuum_vacuum_cost_delay='1', autovacuum_analyze_scale_factor='0.05');

CREATE UNLOGGED TABLE public.outbox_sleepers (
    relay uuid NOT NULL,
    until timestamp with time zone NOT NULL
);

CREATE TABLE public.outbox_tallies (
    slot_ms bigint NOT NULL,
    slot bigint NOT NULL,
    topic text NOT NULL,
    cause text NOT NULL,
    delivered bigint NOT NULL,
    failed bigint NOT NULL,
    waited_ms bigint NOT NULL
);

CREATE TABLE public.outbox_versions (
    version integer NOT NULL,
    works_with integer NOT NULL,
    applied_at timestamp with time zone DEFAULT now() NOT NULL
);

INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f544-ee6b-7102-aeac-ae61be16a45a', 'ledger', '{"name": "blocked-2",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'Zoë', '{}', NULL, 'held', 0, '2027-01-08 12:27:45.106487+00', NULL, 0, NULL, NULL, NULL, '2027-01-08 12:27:45.106487+00', NULL, NULL, '[]', 7, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f544-ee6f-7297-a062-b1e4b2709a06', 'ledger', '{"name": "blocked-3",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'Zoë', '{}', NULL, 'held', 0, '2027-01-08 12:27:45.106487+00', NULL, 0, NULL, NULL, NULL, '2027-01-08 12:27:45.106487+00', NULL, NULL, '[]', 8, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f544-f004-7f78-991b-61e0884f99d9', 'ledger', '{"name": "retrying-2",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'retrying', '{}', NULL, 'held', 0, '2027-01-08 12:27:45.494751+00', NULL, 0, NULL, NULL, NULL, '2027-01-08 12:27:45.494751+00', NULL, NULL, '[]', 10, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f544-f28e-7d91-95b8-1418feda9884', 'events', '{"name": "copy-retrying",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{}', NULL, 'delivered', 1, '2027-01-08 12:28:09.122492+00', NULL, 0, NULL, NULL, NULL, '2027-01-08 12:27:46.178458+00', '2027-01-08 12:27:59.18063+00', NULL, '[{"at_ms": 1799411279181, "result": "delivered", "attempt": 1, "took_ms": 0}]', 12, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f544-ea88-7160-9b12-9869237ff9a1', 'orders', '{"name": "delivered",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{}', 'order-1', 'delivered', 1, '2027-01-08 12:28:09.109614+00', NULL, 0, NULL, NULL, NULL, '2027-01-08 12:27:44.127147+00', '2027-01-08 12:27:59.230048+00', NULL, '[{"at_ms": 1799411279230, "digest": "07f0af6305a7a01c07851a147f88b33e4cc563ff9caa7e34907a3cdf31be55ce", "result": "delivered", "attempt": 1, "took_ms": 47, "response": "status 200 for delivered", "http_status": 200}]', 1, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f544-ec0f-7cd9-8f48-5310b79789ef', 'orders', '{"name": "retrying",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{"region": "Zürich"}', NULL, 'pending', 1, '2027-01-08 12:28:59.230048+00', NULL, 0, 'answered 500: status 500 for retrying', 'retry', NULL, '2027-01-08 12:27:44.498488+00', NULL, NULL, '[{"at_ms": 1799411279230, "error": "answered 500: status 500 for retrying", "digest": "07f0af6305a7a01c07851a147f88b33e4cc563ff9caa7e34907a3cdf31be55ce", "reason": "retry", "result": "retry", "attempt": 1, "request": "POST http://receiver.invalid/orders", "took_ms": 42, "response": "status 500 for retrying", "http_status": 500}]', 2, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f544-ed5c-7370-bab0-5a9d09871487', 'orders', '{"name": "expired",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{}', NULL, 'dead', 1, '2027-01-08 12:28:09.109614+00', NULL, 0, 'expired before it could be delivered', 'expired', '2027-01-08 12:27:44.954933+00', '2027-01-08 12:27:44.854933+00', NULL, '2027-01-08 12:27:59.230048+00', '[{"at_ms": 1799411279230, "error": "expired before it could be delivered", "reason": "expired", "result": "dead", "attempt": 1, "took_ms": 0}]', 5, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f544-f165-7b2f-9ce8-4010cc3fae9f', 'quotas', '{"name": "throttled-1",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'throttled', '{}', NULL, 'pending', 1, '2027-01-08 12:28:59.230048+00', NULL, 0, 'answered 429: status 429 for throttled-1', 'retry', NULL, '2027-01-08 12:27:45.884222+00', NULL, NULL, '[{"at_ms": 1799411279230, "error": "answered 429: status 429 for throttled-1", "digest": "6a996c91945c16b06d441928626e00a004fbaaf5e22555dcc7f74e9f6fdaa2c0", "reason": "retry", "result": "retry", "attempt": 1, "request": "POST http://receiver.invalid/quotas", "took_ms": 11, "response": "status 429 for throttled-1", "http_status": 429}]', 11, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f544-f293-710a-92da-b2abf53b50ad', 'events', '{"name": "copy-dead",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{}', NULL, 'delivered', 1, '2027-01-08 12:28:09.122492+00', NULL, 0, NULL, NULL, NULL, '2027-01-08 12:27:46.178458+00', '2027-01-08 12:27:59.257546+00', NULL, '[{"at_ms": 1799411279258, "result": "delivered", "attempt": 1, "took_ms": 0}]', 13, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f544-f3c7-7820-8e95-b4c55cad0bcb', 'events', '{"name": "copy-ordered-1",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'ordered', '{}', NULL, 'delivered', 1, '2027-01-08 12:28:09.150752+00', NULL, 0, NULL, NULL, NULL, '2027-01-08 12:27:46.495843+00', '2027-01-08 12:27:59.257546+00', NULL, '[{"at_ms": 1799411279258, "result": "delivered", "attempt": 1, "took_ms": 0}]', 14, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f544-ec17-7014-82bb-dd5e28d9981a', 'orders', '{"name": "dead",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{"region": "Zürich"}', NULL, 'dead', 1, '2027-01-08 12:28:09.109614+00', NULL, 0, 'answered 410: status 410 for dead', 'cancelled', NULL, '2027-01-08 12:27:44.498488+00', NULL, '2027-01-08 12:27:59.26916+00', '[{"at_ms": 1799411279269, "error": "answered 410: status 410 for dead", "digest": "07f0af6305a7a01c07851a147f88b33e4cc563ff9caa7e34907a3cdf31be55ce", "reason": "cancelled", "result": "dead", "attempt": 1, "request": "POST http://receiver.invalid/orders", "took_ms": 83, "response": "status 410 for dead", "http_status": 410}]', 3, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f544-eff3-7181-9e5f-8ebe882dd670', 'ledger', '{"name": "retrying-1",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'retrying', '{}', NULL, 'pending', 1, '2027-01-08 12:28:59.277798+00', NULL, 0, 'answered 500: status 500 for retrying-1', 'retry', NULL, '2027-01-08 12:27:45.494751+00', NULL, NULL, '[{"at_ms": 1799411279278, "error": "answered 500: status 500 for retrying-1", "digest": "841dc151edc30ed7a8495db444df0ad7132caa4697b73b797a535ef040c83a67", "reason": "retry", "result": "retry", "attempt": 1, "request": "POST http://receiver.invalid/ledger", "took_ms": 77, "response": "status 500 for retrying-1", "http_status": 500}]', 9, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f544-ee5f-7db6-8742-fa6fd8ead3ca', 'ledger', '{"name": "blocked-1",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'Zoë', '{}', NULL, 'dead', 1, '2027-01-08 12:28:09.150752+00', NULL, 0, 'answered 410: status 410 for blocked-1', 'cancelled', NULL, '2027-01-08 12:27:45.106487+00', NULL, '2027-01-08 12:27:59.308636+00', '[{"at_ms": 1799411279309, "error": "answered 410: status 410 for blocked-1", "digest": "841dc151edc30ed7a8495db444df0ad7132caa4697b73b797a535ef040c83a67", "reason": "cancelled", "result": "dead", "attempt": 1, "request": "POST http://receiver.invalid/ledger", "took_ms": 107, "response": "status 410 for blocked-1", "http_status": 410}]', 6, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f544-f3cc-7e66-8a7f-a43645d45075', 'events', '{"name": "copy-ordered-2",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'ordered', '{}', NULL, 'delivered', 1, '2027-01-08 12:28:09.282073+00', NULL, 0, NULL, NULL, NULL, '2027-01-08 12:27:46.495843+00', '2027-01-08 12:27:59.326571+00', NULL, '[{"at_ms": 1799411279327, "result": "delivered", "attempt": 1, "took_ms": 0}]', 15, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f545-2568-77c6-a05c-656d8314a32a', 'lake/events', '{"name": "copy-retrying",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{"outboxd-original": "01a2f544-f28e-7d91-95b8-1418feda9884"}', NULL, 'delivered', 1, '2027-01-08 12:28:09.248963+00', NULL, 0, NULL, NULL, NULL, '2027-01-08 12:27:46.178458+00', '2027-01-08 12:27:59.38828+00', NULL, '[{"at_ms": 1799411279388, "digest": "8d5aede125fe930a2484c4b0d3ddbb25b60024a90f8a07b190d126099c5c060a", "result": "delivered", "attempt": 1, "took_ms": 110, "response": "status 200 for copy-retrying", "http_status": 200}]', 18, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f545-25df-7fef-b5ed-cc67216fe327', 'lake/events', '{"name": "copy-ordered-2",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'ordered', '{"outboxd-original": "01a2f544-f3cc-7e66-8a7f-a43645d45075"}', NULL, 'held', 0, '2027-01-08 12:27:59.326571+00', NULL, 0, NULL, NULL, NULL, '2027-01-08 12:27:46.495843+00', NULL, NULL, '[]', 24, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f545-2567-7c56-bcab-c973172d313c', 'crm/events', '{"name": "copy-retrying",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{"outboxd-original": "01a2f544-f28e-7d91-95b8-1418feda9884"}', NULL, 'pending', 1, '2027-01-08 12:28:59.381099+00', NULL, 0, 'answered 500: status 500 for copy-retrying', 'retry', NULL, '2027-01-08 12:27:46.178458+00', NULL, NULL, '[{"at_ms": 1799411279381, "error": "answered 500: status 500 for copy-retrying", "digest": "d2371c4c6aa8ec4299a94771ff17e1c093d15b434b4141785a3b3098f8e34717", "reason": "retry", "result": "retry", "attempt": 1, "request": "POST http://receiver.invalid/crm", "took_ms": 106, "response": "status 500 for copy-retrying", "http_status": 500}]', 17, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f545-259f-7581-8d84-7a4e8d0d8b32', 'crm/events', '{"name": "copy-ordered-1",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'ordered', '{"outboxd-original": "01a2f544-f3c7-7820-8e95-b4c55cad0bcb"}', NULL, 'delivered', 1, '2027-01-08 12:28:09.27306+00', NULL, 0, NULL, NULL, NULL, '2027-01-08 12:27:46.495843+00', '2027-01-08 12:27:59.38828+00', NULL, '[{"at_ms": 1799411279388, "digest": "d2371c4c6aa8ec4299a94771ff17e1c093d15b434b4141785a3b3098f8e34717", "result": "delivered", "attempt": 1, "took_ms": 69, "response": "status 200 for copy-ordered-1", "http_status": 200}]', 21, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f545-259e-7ab8-97af-0aa8181383d1', 'lake/events', '{"name": "copy-dead",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{"outboxd-original": "01a2f544-f293-710a-92da-b2abf53b50ad"}', NULL, 'delivered', 1, '2027-01-08 12:28:09.282073+00', NULL, 0, NULL, NULL, NULL, '2027-01-08 12:27:46.178458+00', '2027-01-08 12:27:59.395811+00', NULL, '[{"at_ms": 1799411279396, "digest": "8d5aede125fe930a2484c4b0d3ddbb25b60024a90f8a07b190d126099c5c060a", "result": "delivered", "attempt": 1, "took_ms": 82, "response": "status 200 for copy-dead", "http_status": 200}]', 20, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f545-259e-72c0-af27-e5bc34baaf21', 'crm/events', '{"name": "copy-dead",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{"outboxd-original": "01a2f544-f293-710a-92da-b2abf53b50ad"}', NULL, 'dead', 1, '2027-01-08 12:28:09.27306+00', NULL, 0, 'answered 410: status 410 for copy-dead', 'cancelled', NULL, '2027-01-08 12:27:46.178458+00', NULL, '2027-01-08 12:27:59.411479+00', '[{"at_ms": 1799411279411, "error": "answered 410: status 410 for copy-dead", "digest": "d2371c4c6aa8ec4299a94771ff17e1c093d15b434b4141785a3b3098f8e34717", "reason": "cancelled", "result": "dead", "attempt": 1, "request": "POST http://receiver.invalid/crm", "took_ms": 99, "response": "status 410 for copy-dead", "http_status": 410}]', 19, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f545-259f-766a-a4da-697e805439fd', 'lake/events', '{"name": "copy-ordered-1",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'ordered', '{"outboxd-original": "01a2f544-f3c7-7820-8e95-b4c55cad0bcb"}', NULL, 'pending', 1, '2027-01-08 12:28:59.411479+00', NULL, 0, 'answered 500: status 500 for copy-ordered-1', 'retry', NULL, '2027-01-08 12:27:46.495843+00', NULL, NULL, '[{"at_ms": 1799411279411, "error": "answered 500: status 500 for copy-ordered-1", "digest": "8d5aede125fe930a2484c4b0d3ddbb25b60024a90f8a07b190d126099c5c060a", "reason": "retry", "result": "retry", "attempt": 1, "request": "POST http://receiver.invalid/lake", "took_ms": 58, "response": "status 500 for copy-ordered-1", "http_status": 500}]', 22, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f545-25df-7bce-b09f-fe8fd10dbb50', 'crm/events', '{"name": "copy-ordered-2",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'ordered', '{"outboxd-original": "01a2f544-f3cc-7e66-8a7f-a43645d45075"}', NULL, 'delivered', 1, '2027-01-08 12:28:09.342898+00', NULL, 0, NULL, NULL, NULL, '2027-01-08 12:27:46.495843+00', '2027-01-08 12:27:59.428483+00', NULL, '[{"at_ms": 1799411279428, "digest": "d2371c4c6aa8ec4299a94771ff17e1c093d15b434b4141785a3b3098f8e34717", "result": "delivered", "attempt": 1, "took_ms": 54, "response": "status 200 for copy-ordered-2", "http_status": 200}]', 23, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f544-f4ca-74c8-bb27-63cc05d0d95e', 'verbs', '{"name": "checkpoint", "do": "steps", "url": "http://receiver.invalid/steps", "topic": "receipts"}', NULL, '{}', NULL, 'pending', 1, '2027-01-08 12:28:59.464749+00', NULL, 0, 'step 2: Ok(Response { status: 500, headers: [("content-length", "25"), ("connection", "close")], body: [115, 116, 97, 116, 117, 115, 32, 53, 48, 48, 32, 102, 111, 114, 32, 99, 104, 101, 99, 107, 112, 111, 105, 110, 116] })', 'retry', NULL, '2027-01-08 12:27:46.753029+00', NULL, NULL, '[{"at_ms": 1799411279465, "error": "step 2: Ok(Response { status: 500, headers: [(\"content-length\", \"25\"), (\"connection\", \"close\")], body: [115, 116, 97, 116, 117, 115, 32, 53, 48, 48, 32, 102, 111, 114, 32, 99, 104, 101, 99, 107, 112, 111, 105, 110, 116] })", "digest": "4da7dae3c83dbe1908a58eee246c7686c2e84b54fb94d06c5964cd9eb32a5eae", "reason": "retry", "result": "retry", "attempt": 1, "request": "POST http://receiver.invalid/steps/2", "took_ms": 270, "response": "status 500 for checkpoint", "http_status": 500}]', 16, '\x0000000163686172676564');
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f544-ec19-7d43-a82a-d624c733a9a5', 'orders', '{"name": "discarded",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{"region": "Zürich"}', NULL, 'dead', 1, '2027-01-08 12:28:09.109614+00', NULL, 0, 'discarded by a person', 'discarded', NULL, '2027-01-08 12:27:44.498488+00', NULL, '2027-01-08 12:28:00.11209+00', '[{"at_ms": 1799411279278, "error": "answered 410: status 410 for discarded", "digest": "07f0af6305a7a01c07851a147f88b33e4cc563ff9caa7e34907a3cdf31be55ce", "reason": "cancelled", "result": "dead", "attempt": 1, "request": "POST http://receiver.invalid/orders", "took_ms": 107, "response": "status 410 for discarded", "http_status": 410}]', 4, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f545-2bd3-7220-afc7-da3c5e0b843f', 'orders', '{"name": "in-flight",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{}', NULL, 'processing', 1, '2027-01-08 12:28:10.868641+00', 'a4456ce7-3acb-4c6b-9c3e-e1c9275dd367', 0, NULL, NULL, NULL, '2027-01-08 12:28:00.836667+00', NULL, NULL, '[]', 25, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f545-2e86-7f5c-9d4e-7366bc7cfa77', 'ledger', '{"name": "in-flight-2",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'in-flight', '{}', NULL, 'held', 0, '2027-01-08 12:28:01.527669+00', NULL, 0, NULL, NULL, NULL, '2027-01-08 12:28:01.527669+00', NULL, NULL, '[]', 27, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f545-2e82-787a-9f72-130eedd051fb', 'ledger', '{"name": "in-flight-1",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'in-flight', '{}', NULL, 'processing', 1, '2027-01-08 12:28:11.580505+00', '78e5b2fd-e3cf-49e6-8caf-d7e02073e1dc', 0, NULL, NULL, NULL, '2027-01-08 12:28:01.527669+00', NULL, NULL, '[]', 26, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f545-2fa0-752b-acaf-088905097498', 'events', '{"name": "copy-in-flight",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{}', NULL, 'delivered', 1, '2027-01-08 12:28:11.848061+00', NULL, 0, NULL, NULL, NULL, '2027-01-08 12:28:01.809203+00', '2027-01-08 12:28:01.858863+00', NULL, '[{"at_ms": 1799411281859, "result": "delivered", "attempt": 1, "took_ms": 0}]', 28, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f545-2fc4-7ad9-a43e-3ebf1935b75f', 'crm/events', '{"name": "copy-in-flight",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{"outboxd-original": "01a2f545-2fa0-752b-acaf-088905097498"}', NULL, 'processing', 1, '2027-01-08 12:28:11.877078+00', 'c78d1cea-b38e-47e6-8147-327dc94a7757', 0, NULL, NULL, NULL, '2027-01-08 12:28:01.809203+00', NULL, NULL, '[]', 29, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f545-2fc4-7f60-a4a2-bf2adc98bf1d', 'lake/events', '{"name": "copy-in-flight",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{"outboxd-original": "01a2f545-2fa0-752b-acaf-088905097498"}', NULL, 'delivered', 1, '2027-01-08 12:28:11.878488+00', NULL, 0, NULL, NULL, NULL, '2027-01-08 12:28:01.809203+00', '2027-01-08 12:28:01.898986+00', NULL, '[{"at_ms": 1799411281899, "digest": "8d5aede125fe930a2484c4b0d3ddbb25b60024a90f8a07b190d126099c5c060a", "result": "delivered", "attempt": 1, "took_ms": 13, "response": "status 200 for copy-in-flight", "http_status": 200}]', 30, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f545-3500-7116-99bc-e85bee1fb368', 'orders', '{"name": "waiting",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'customer-7', '{"region": "Zürich"}', NULL, 'pending', 0, '2027-01-08 12:28:03.195726+00', NULL, 0, NULL, NULL, '2126-12-15 12:28:03.195726+00', '2027-01-08 12:28:03.195726+00', NULL, NULL, '[]', 31, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f545-364b-7420-ad66-7b4c970a8403', 'orders', '{"name": "delayed",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{}', NULL, 'pending', 0, '2126-12-15 12:28:03.520625+00', NULL, 0, NULL, NULL, NULL, '2027-01-08 12:28:03.520625+00', NULL, NULL, '[]', 32, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f545-3749-7bc6-bd94-84febd0637b5', 'reports', '{"name": "paused",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{}', NULL, 'pending', 0, '2027-01-08 12:28:03.781754+00', NULL, 0, NULL, NULL, NULL, '2027-01-08 12:28:03.781754+00', NULL, NULL, '[]', 33, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f545-3896-75e3-9a0f-feab74260036', 'ledger', '{"name": "blocked-4",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'Zoë', '{}', NULL, 'pending', 0, '2027-01-08 12:28:04.106534+00', NULL, 0, NULL, NULL, NULL, '2027-01-08 12:28:04.106534+00', NULL, NULL, '[]', 34, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f545-3a75-718d-8634-26a076bb0702', 'ledger', '{"name": "waiting-1",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'waiting', '{}', NULL, 'pending', 0, '2027-01-08 12:28:04.586757+00', NULL, 0, NULL, NULL, NULL, '2027-01-08 12:28:04.586757+00', NULL, NULL, '[]', 35, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f545-3a79-7645-8c29-640534948b4d', 'ledger', '{"name": "waiting-2",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'waiting', '{}', NULL, 'pending', 0, '2027-01-08 12:28:04.586757+00', NULL, 0, NULL, NULL, NULL, '2027-01-08 12:28:04.586757+00', NULL, NULL, '[]', 36, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f545-3a7b-7581-85cc-ef259b2db1bd', 'ledger', '{"name": "waiting-3",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'waiting', '{}', NULL, 'pending', 0, '2027-01-08 12:28:04.586757+00', NULL, 0, NULL, NULL, NULL, '2027-01-08 12:28:04.586757+00', NULL, NULL, '[]', 37, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f545-3c30-7d06-81d6-b8d5ca494df2', 'quotas', '{"name": "throttled-2",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'throttled', '{}', NULL, 'pending', 0, '2027-01-08 12:28:05.032841+00', NULL, 0, NULL, NULL, NULL, '2027-01-08 12:28:05.032841+00', NULL, NULL, '[]', 38, NULL);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq, checkpoint) VALUES ('01a2f545-3d6e-79a9-8886-32ac1ad814de', 'events', '{"name": "copy-waiting",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{}', NULL, 'pending', 0, '2027-01-08 12:28:05.350611+00', NULL, 0, NULL, NULL, NULL, '2027-01-08 12:28:05.350611+00', NULL, NULL, '[]', 39, NULL);

INSERT INTO public.outbox_control (topic, key, paused_at) VALUES ('reports', '', '2027-01-08 12:28:00.288943+00');

INSERT INTO public.outbox_interventions (id, made_at, who, via, action, what, changed) VALUES ('01a2f545-28ae-7696-a833-2bf450dc8b91', '2027-01-08 12:28:00.101469+00', 'operator@laptop', 'command', 'discard', '01a2f544-ec19-7d43-a82a-d624c733a9a5', 1);
INSERT INTO public.outbox_interventions (id, made_at, who, via, action, what, changed) VALUES ('01a2f545-2953-7397-83c9-504774c02356', '2027-01-08 12:28:00.276591+00', 'operator@laptop', 'command', 'pause', 'topic "reports"', 1);

INSERT INTO public.outbox_keys (topic, key, head, free_at, holds, turns, failures, cause) VALUES ('quotas', 'throttled', NULL, '2027-01-08 12:28:59.230048+00', 0, '{}', 5, 'retry-after');
INSERT INTO public.outbox_keys (topic, key, head, free_at, holds, turns, failures, cause) VALUES ('ledger', 'retrying', '01a2f544-eff3-7181-9e5f-8ebe882dd670', '2027-01-08 12:27:59.132411+00', 1, '{}', 1, NULL);
INSERT INTO public.outbox_keys (topic, key, head, free_at, holds, turns, failures, cause) VALUES ('ledger', 'Zoë', '01a2f544-ee5f-7db6-8742-fa6fd8ead3ca', '2027-01-08 12:27:59.132411+00', 1, '{}', 0, NULL);
INSERT INTO public.outbox_keys (topic, key, head, free_at, holds, turns, failures, cause) VALUES ('lake/events', 'ordered', '01a2f545-259f-766a-a4da-697e805439fd', '2027-01-08 12:27:59.284412+00', 1, '{}', 1, NULL);
INSERT INTO public.outbox_keys (topic, key, head, free_at, holds, turns, failures, cause) VALUES ('ledger', 'in-flight', '01a2f545-2e82-787a-9f72-130eedd051fb', '2027-01-08 12:28:01.560996+00', 1, '{}', 0, NULL);

INSERT INTO public.outbox_sleepers (relay, until) VALUES ('7c938542-3aaf-4812-992c-c2b3ec8960d2', '2027-01-08 12:28:14.329825+00');

INSERT INTO public.outbox_tallies (slot_ms, slot, topic, cause, delivered, failed, waited_ms) VALUES (60000, 29990187, 'events', '', 0, 0, 2375);
INSERT INTO public.outbox_tallies (slot_ms, slot, topic, cause, delivered, failed, waited_ms) VALUES (60000, 29990187, 'ledger', '', 0, 0, 3447);
INSERT INTO public.outbox_tallies (slot_ms, slot, topic, cause, delivered, failed, waited_ms) VALUES (60000, 29990187, 'orders', '', 0, 0, 4426);
INSERT INTO public.outbox_tallies (slot_ms, slot, topic, cause, delivered, failed, waited_ms) VALUES (60000, 29990187, 'quotas', '', 0, 0, 2669);
INSERT INTO public.outbox_tallies (slot_ms, slot, topic, cause, delivered, failed, waited_ms) VALUES (60000, 29990187, 'verbs', '', 0, 0, 1800);
INSERT INTO public.outbox_tallies (slot_ms, slot, topic, cause, delivered, failed, waited_ms) VALUES (1800000, 999672, 'events', '', 0, 0, 2375);
INSERT INTO public.outbox_tallies (slot_ms, slot, topic, cause, delivered, failed, waited_ms) VALUES (1800000, 999672, 'ledger', '', 0, 0, 3447);
INSERT INTO public.outbox_tallies (slot_ms, slot, topic, cause, delivered, failed, waited_ms) VALUES (1800000, 999672, 'orders', '', 0, 0, 4426);
INSERT INTO public.outbox_tallies (slot_ms, slot, topic, cause, delivered, failed, waited_ms) VALUES (1800000, 999672, 'quotas', '', 0, 0, 2669);
INSERT INTO public.outbox_tallies (slot_ms, slot, topic, cause, delivered, failed, waited_ms) VALUES (1800000, 999672, 'verbs', '', 0, 0, 1800);

INSERT INTO public.outbox_versions (version, works_with, applied_at) VALUES (1, 1, '2027-01-08 12:27:37.919214+00');
INSERT INTO public.outbox_versions (version, works_with, applied_at) VALUES (2, 1, '2027-01-08 12:27:37.919214+00');
INSERT INTO public.outbox_versions (version, works_with, applied_at) VALUES (3, 1, '2027-01-08 12:27:37.919214+00');
INSERT INTO public.outbox_versions (version, works_with, applied_at) VALUES (4, 1, '2027-01-08 12:27:37.919214+00');
INSERT INTO public.outbox_versions (version, works_with, applied_at) VALUES (5, 1, '2027-01-08 12:27:37.919214+00');

SELECT pg_catalog.setval('public.outbox_asleep', 1799411294330, true);

SELECT pg_catalog.setval('public.outbox_seq', 39, true);

ALTER TABLE ONLY public.outbox_control
    ADD CONSTRAINT outbox_control_pkey PRIMARY KEY (topic, key);

ALTER TABLE ONLY public.outbox_interventions
    ADD CONSTRAINT outbox_interventions_made_at_id_key UNIQUE (made_at, id);

ALTER TABLE ONLY public.outbox_interventions
    ADD CONSTRAINT outbox_interventions_pkey PRIMARY KEY (id);

ALTER TABLE ONLY public.outbox_keys
    ADD CONSTRAINT outbox_keys_pkey PRIMARY KEY (topic, key);

ALTER TABLE ONLY public.outbox
    ADD CONSTRAINT outbox_pkey PRIMARY KEY (id);

ALTER TABLE ONLY public.outbox_sleepers
    ADD CONSTRAINT outbox_sleepers_pkey PRIMARY KEY (relay);

ALTER TABLE ONLY public.outbox_tallies
    ADD CONSTRAINT outbox_tallies_pkey PRIMARY KEY (slot_ms, slot, topic, cause);

ALTER TABLE ONLY public.outbox_versions
    ADD CONSTRAINT outbox_versions_pkey PRIMARY KEY (version);

ALTER TABLE public.outbox
    ADD CONSTRAINT outboxd_row CHECK (((topic <> ''::text) AND (state = ANY (ARRAY['pending'::text, 'processing'::text, 'held'::text, 'delivered'::text, 'dead'::text])) AND (attempts >= 0) AND (lapses >= 0) AND (jsonb_typeof(headers) = 'object'::text) AND (jsonb_typeof(history) = 'array'::text))) NOT VALID;

CREATE INDEX outbox_dead ON public.outbox USING btree (dead_at) WHERE (state = 'dead'::text);

CREATE UNIQUE INDEX outbox_dedup ON public.outbox USING btree (dedup_key, topic) WHERE (dedup_key IS NOT NULL);

CREATE INDEX outbox_delivered ON public.outbox USING btree (delivered_at) WHERE (state = 'delivered'::text);

CREATE INDEX outbox_due ON public.outbox USING btree (topic, available_at, id) WHERE (state = ANY (ARRAY['pending'::text, 'processing'::text]));

CREATE INDEX outbox_failing ON public.outbox_keys USING btree (topic, key) WHERE (failures > 0);

CREATE INDEX outbox_free ON public.outbox_keys USING btree (topic, free_at, key) WHERE is_free;

CREATE INDEX outbox_held ON public.outbox USING btree (topic, key, seq, id) WHERE (state = 'held'::text);

CREATE INDEX outbox_waiting ON public.outbox USING btree (topic, key, seq, id) WHERE ((key IS NOT NULL) AND (state = ANY (ARRAY['pending'::text, 'held'::text])));

CREATE CONSTRAINT TRIGGER outboxd_alone AFTER INSERT ON public.outbox DEFERRABLE INITIALLY DEFERRED FOR EACH ROW WHEN ((current_setting('outboxd.published_first_at'::text, true) <> ''::text)) EXECUTE FUNCTION public.outbox_alone();

CREATE CONSTRAINT TRIGGER outboxd_wake AFTER INSERT ON public.outbox DEFERRABLE INITIALLY DEFERRED FOR EACH ROW WHEN (((new.available_at <= statement_timestamp()) AND ((pg_sequence_last_value('public.outbox_asleep'::regclass))::double precision > (date_part('epoch'::text, clock_timestamp()) * (1000)::double precision)))) EXECUTE FUNCTION public.outbox_wake();

GRANT USAGE ON SEQUENCE public.outbox_seq TO PUBLIC;

GRANT SELECT ON SEQUENCE public.outbox_asleep TO PUBLIC;
