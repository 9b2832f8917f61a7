-- Written by 00921a6. Don't edit this file: see ../README.md.
-- sent /ledger blocked-1 01a2f54b-3950-7076-bbd3-15e001160cc0
-- sent /ledger in-flight-1 01a2f54b-3be7-7de3-ba12-3c8e6c398024
-- sent /ledger retrying-1 01a2f54b-39c3-7ad9-abaf-00f2543d9b8d
-- sent /orders dead 01a2f54b-37ec-7516-89f7-2d27a9d75fbc
-- sent /orders delivered 01a2f54b-3749-7be7-84b5-6342f979b325
-- sent /orders discarded 01a2f54b-37ee-7d1a-b4ba-003d8b0865a6
-- sent /orders expired 01a2f54b-386d-72f5-983a-2f66b802a24d
-- sent /orders in-flight 01a2f54b-3b95-707a-9d5f-9b11ed412056
-- sent /orders retrying 01a2f54b-37e8-76b8-a2bd-5ec3a6772789
-- sent /quotas throttled-1 01a2f54b-3a55-7e45-8740-6be61d383dda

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
    seq bigint DEFAULT nextval('public.outbox_seq'::regclass) NOT NULL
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

CREATE TABLE public.outbox_versions (
    version integer NOT NULL,
    works_with integer NOT NULL,
    applied_at timestamp with time zone DEFAULT now() NOT NULL
);

INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq) VALUES ('01a2f54b-3749-7be7-84b5-6342f979b325', 'orders', '{"name": "delivered",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{}', 'order-1', 'delivered', 1, '2027-01-08 12:34:47.020083+00', NULL, 0, NULL, NULL, NULL, '2027-01-08 12:34:36.994478+00', '2027-01-08 12:34:37.072337+00', NULL, '[{"at_ms": 1799411677072, "digest": "7b4ca59d9afa9e2f158ec385f5a8d2d36b7071934ba41303177b482806c94b32", "result": "delivered", "attempt": 1, "took_ms": 20, "response": "status 200 for delivered", "http_status": 200}]', 1);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq) VALUES ('01a2f54b-37ec-7516-89f7-2d27a9d75fbc', 'orders', '{"name": "dead",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{"region": "Zürich"}', NULL, 'dead', 1, '2027-01-08 12:34:47.176471+00', NULL, 0, 'answered 410: status 410 for dead', 'cancelled', NULL, '2027-01-08 12:34:37.149183+00', NULL, '2027-01-08 12:34:37.200774+00', '[{"at_ms": 1799411677201, "error": "answered 410: status 410 for dead", "digest": "7b4ca59d9afa9e2f158ec385f5a8d2d36b7071934ba41303177b482806c94b32", "reason": "cancelled", "result": "dead", "attempt": 1, "took_ms": 11, "response": "status 410 for dead", "http_status": 410}]', 3);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq) VALUES ('01a2f54b-37e8-76b8-a2bd-5ec3a6772789', 'orders', '{"name": "retrying",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{"region": "Zürich"}', NULL, 'pending', 1, '2027-01-08 12:35:37.210191+00', NULL, 0, 'answered 500: status 500 for retrying', 'retry', NULL, '2027-01-08 12:34:37.149183+00', NULL, NULL, '[{"at_ms": 1799411677210, "error": "answered 500: status 500 for retrying", "digest": "7b4ca59d9afa9e2f158ec385f5a8d2d36b7071934ba41303177b482806c94b32", "reason": "retry", "result": "retry", "attempt": 1, "took_ms": 18, "response": "status 500 for retrying", "http_status": 500}]', 2);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq) VALUES ('01a2f54b-386d-72f5-983a-2f66b802a24d', 'orders', '{"name": "expired",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{}', NULL, 'delivered', 1, '2027-01-08 12:34:47.380322+00', NULL, 0, NULL, NULL, '2027-01-08 12:34:37.387709+00', '2027-01-08 12:34:37.287709+00', '2027-01-08 12:34:37.403589+00', NULL, '[{"at_ms": 1799411677404, "digest": "7b4ca59d9afa9e2f158ec385f5a8d2d36b7071934ba41303177b482806c94b32", "result": "delivered", "attempt": 1, "took_ms": 19, "response": "status 200 for expired", "http_status": 200}]', 5);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq) VALUES ('01a2f54b-3954-7428-a16f-1840e70473f5', 'ledger', '{"name": "blocked-2",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'Zoë', '{}', NULL, 'held', 0, '2027-01-08 12:34:37.511828+00', NULL, 0, NULL, NULL, NULL, '2027-01-08 12:34:37.511828+00', NULL, NULL, '[]', 7);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq) VALUES ('01a2f54b-3956-7ddb-8985-d5ef7aa44b9e', 'ledger', '{"name": "blocked-3",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'Zoë', '{}', NULL, 'held', 0, '2027-01-08 12:34:37.511828+00', NULL, 0, NULL, NULL, NULL, '2027-01-08 12:34:37.511828+00', NULL, NULL, '[]', 8);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq) VALUES ('01a2f54b-3950-7076-bbd3-15e001160cc0', 'ledger', '{"name": "blocked-1",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'Zoë', '{}', NULL, 'dead', 1, '2027-01-08 12:34:47.555721+00', NULL, 0, 'answered 410: status 410 for blocked-1', 'cancelled', NULL, '2027-01-08 12:34:37.511828+00', NULL, '2027-01-08 12:34:37.578491+00', '[{"at_ms": 1799411677578, "error": "answered 410: status 410 for blocked-1", "digest": "41945c33849c4eff0a1e0a3447e0f812f2333a4ee3663f8d3b0a865a920ff0e6", "reason": "cancelled", "result": "dead", "attempt": 1, "took_ms": 9, "response": "status 410 for blocked-1", "http_status": 410}]', 6);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq) VALUES ('01a2f54b-37ee-7d1a-b4ba-003d8b0865a6', 'orders', '{"name": "discarded",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{"region": "Zürich"}', NULL, 'dead', 1, '2027-01-08 12:34:47.176471+00', NULL, 0, 'discarded by a person', 'discarded', NULL, '2027-01-08 12:34:37.149183+00', NULL, '2027-01-08 12:34:38.003405+00', '[{"at_ms": 1799411677210, "error": "answered 410: status 410 for discarded", "digest": "7b4ca59d9afa9e2f158ec385f5a8d2d36b7071934ba41303177b482806c94b32", "reason": "cancelled", "result": "dead", "attempt": 1, "took_ms": 15, "response": "status 410 for discarded", "http_status": 410}]', 4);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq) VALUES ('01a2f54b-39c6-7c20-9159-6a81385ec294', 'ledger', '{"name": "retrying-2",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'retrying', '{}', NULL, 'held', 0, '2027-01-08 12:34:37.630459+00', NULL, 0, NULL, NULL, NULL, '2027-01-08 12:34:37.630459+00', NULL, NULL, '[]', 10);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq) VALUES ('01a2f54b-39c3-7ad9-abaf-00f2543d9b8d', 'ledger', '{"name": "retrying-1",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'retrying', '{}', NULL, 'pending', 1, '2027-01-08 12:35:37.663919+00', NULL, 0, 'answered 500: status 500 for retrying-1', 'retry', NULL, '2027-01-08 12:34:37.630459+00', NULL, NULL, '[{"at_ms": 1799411677664, "error": "answered 500: status 500 for retrying-1", "digest": "41945c33849c4eff0a1e0a3447e0f812f2333a4ee3663f8d3b0a865a920ff0e6", "reason": "retry", "result": "retry", "attempt": 1, "took_ms": 11, "response": "status 500 for retrying-1", "http_status": 500}]', 9);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq) VALUES ('01a2f54b-3a55-7e45-8740-6be61d383dda', 'quotas', '{"name": "throttled-1",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'throttled', '{}', NULL, 'pending', 1, '2027-01-08 12:35:37.860578+00', NULL, 0, 'answered 429: status 429 for throttled-1', 'retry', NULL, '2027-01-08 12:34:37.772324+00', NULL, NULL, '[{"at_ms": 1799411677861, "error": "answered 429: status 429 for throttled-1", "digest": "3f753e0a3b6e427dad6fb12f6d5d305819bd1e0a899181f151ebbb9755eb4cd9", "reason": "retry", "result": "retry", "attempt": 1, "took_ms": 24, "response": "status 429 for throttled-1", "http_status": 429}]', 11);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq) VALUES ('01a2f54b-3b95-707a-9d5f-9b11ed412056', 'orders', '{"name": "in-flight",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{}', NULL, 'processing', 1, '2027-01-08 12:34:48.107627+00', '48d50425-d454-4a1e-9c6b-d05c81859b2c', 0, NULL, NULL, NULL, '2027-01-08 12:34:38.097729+00', NULL, NULL, '[]', 12);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq) VALUES ('01a2f54b-3bef-7010-82ee-7e76ef46ee4a', 'ledger', '{"name": "in-flight-2",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'in-flight', '{}', NULL, 'held', 0, '2027-01-08 12:34:38.177911+00', NULL, 0, NULL, NULL, NULL, '2027-01-08 12:34:38.177911+00', NULL, NULL, '[]', 14);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq) VALUES ('01a2f54b-3be7-7de3-ba12-3c8e6c398024', 'ledger', '{"name": "in-flight-1",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'in-flight', '{}', NULL, 'processing', 1, '2027-01-08 12:34:48.204814+00', '3ed1e159-d3bf-47b5-a4a7-572746a8fa89', 0, NULL, NULL, NULL, '2027-01-08 12:34:38.177911+00', NULL, NULL, '[]', 13);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq) VALUES ('01a2f54b-3dc8-7991-a80c-c3ce60274533', 'orders', '{"name": "waiting",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'customer-7', '{"region": "Zürich"}', NULL, 'pending', 0, '2027-01-08 12:34:38.660903+00', NULL, 0, NULL, NULL, '2126-12-15 12:34:38.660903+00', '2027-01-08 12:34:38.660903+00', NULL, NULL, '[]', 15);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq) VALUES ('01a2f54b-3e14-74fd-bfc0-a49a1da2a6db', 'orders', '{"name": "delayed",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{}', NULL, 'pending', 0, '2126-12-15 12:34:38.734466+00', NULL, 0, NULL, NULL, NULL, '2027-01-08 12:34:38.734466+00', NULL, NULL, '[]', 16);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq) VALUES ('01a2f54b-3e67-79be-a1d7-cecf8777c07d', 'reports', '{"name": "paused",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', NULL, '{}', NULL, 'pending', 0, '2027-01-08 12:34:38.81958+00', NULL, 0, NULL, NULL, NULL, '2027-01-08 12:34:38.81958+00', NULL, NULL, '[]', 17);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq) VALUES ('01a2f54b-3e9c-7466-a989-6fdce422440d', 'ledger', '{"name": "blocked-4",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'Zoë', '{}', NULL, 'pending', 0, '2027-01-08 12:34:38.872553+00', NULL, 0, NULL, NULL, NULL, '2027-01-08 12:34:38.872553+00', NULL, NULL, '[]', 18);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq) VALUES ('01a2f54b-3edc-77e3-8ce0-2ee002d88b57', 'ledger', '{"name": "waiting-1",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'waiting', '{}', NULL, 'pending', 0, '2027-01-08 12:34:38.936862+00', NULL, 0, NULL, NULL, NULL, '2027-01-08 12:34:38.936862+00', NULL, NULL, '[]', 19);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq) VALUES ('01a2f54b-3ee2-7b68-b49f-94ded1260bf7', 'ledger', '{"name": "waiting-2",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'waiting', '{}', NULL, 'pending', 0, '2027-01-08 12:34:38.936862+00', NULL, 0, NULL, NULL, NULL, '2027-01-08 12:34:38.936862+00', NULL, NULL, '[]', 20);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq) VALUES ('01a2f54b-3ee3-741c-b527-c15a38c2089a', 'ledger', '{"name": "waiting-3",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'waiting', '{}', NULL, 'pending', 0, '2027-01-08 12:34:38.936862+00', NULL, 0, NULL, NULL, NULL, '2027-01-08 12:34:38.936862+00', NULL, NULL, '[]', 21);
INSERT INTO public.outbox (id, topic, payload, key, headers, dedup_key, state, attempts, available_at, lease_id, lapses, last_error, reason, expires_at, created_at, delivered_at, dead_at, history, seq) VALUES ('01a2f54b-3f1d-71c6-a2f0-c26d7339ca27', 'quotas', '{"name": "throttled-2",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë''s \"\u00e9\" 🦀"}', 'throttled', '{}', NULL, 'pending', 0, '2027-01-08 12:34:39.001128+00', NULL, 0, NULL, NULL, NULL, '2027-01-08 12:34:39.001128+00', NULL, NULL, '[]', 22);

INSERT INTO public.outbox_control (topic, key, paused_at) VALUES ('reports', '', '2027-01-08 12:34:38.035841+00');

INSERT INTO public.outbox_keys (topic, key, head, free_at, holds, turns, failures, cause) VALUES ('ledger', 'Zoë', '01a2f54b-3950-7076-bbd3-15e001160cc0', '2027-01-08 12:34:37.550438+00', 1, '{}', 0, NULL);
INSERT INTO public.outbox_keys (topic, key, head, free_at, holds, turns, failures, cause) VALUES ('ledger', 'retrying', '01a2f54b-39c3-7ad9-abaf-00f2543d9b8d', '2027-01-08 12:34:37.64587+00', 1, '{}', 1, NULL);
INSERT INTO public.outbox_keys (topic, key, head, free_at, holds, turns, failures, cause) VALUES ('quotas', 'throttled', NULL, '2027-01-08 12:35:37.860578+00', 0, '{}', 5, 'retry-after');
INSERT INTO public.outbox_keys (topic, key, head, free_at, holds, turns, failures, cause) VALUES ('ledger', 'in-flight', '01a2f54b-3be7-7de3-ba12-3c8e6c398024', '2027-01-08 12:34:38.203846+00', 1, '{}', 0, NULL);

INSERT INTO public.outbox_sleepers (relay, until) VALUES ('2acff625-18f6-41fe-924a-0d76855d00be', '2027-01-08 12:34:51.868487+00');

INSERT INTO public.outbox_versions (version, works_with, applied_at) VALUES (1, 1, '2027-01-08 12:34:35.242861+00');
INSERT INTO public.outbox_versions (version, works_with, applied_at) VALUES (2, 1, '2027-01-08 12:34:35.242861+00');
INSERT INTO public.outbox_versions (version, works_with, applied_at) VALUES (3, 1, '2027-01-08 12:34:35.242861+00');
INSERT INTO public.outbox_versions (version, works_with, applied_at) VALUES (4, 1, '2027-01-08 12:34:35.242861+00');

SELECT pg_catalog.setval('public.outbox_asleep', 1799411691868, true);

SELECT pg_catalog.setval('public.outbox_seq', 22, true);

ALTER TABLE ONLY public.outbox_control
    ADD CONSTRAINT outbox_control_pkey PRIMARY KEY (topic, key);

ALTER TABLE ONLY public.outbox_keys
    ADD CONSTRAINT outbox_keys_pkey PRIMARY KEY (topic, key);

ALTER TABLE ONLY public.outbox
    ADD CONSTRAINT outbox_pkey PRIMARY KEY (id);

ALTER TABLE ONLY public.outbox_sleepers
    ADD CONSTRAINT outbox_sleepers_pkey PRIMARY KEY (relay);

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
