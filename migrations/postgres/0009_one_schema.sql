-- Schema 9 begins here.

-- Stops the relays that were left running, which don't notice a new schema. Before they claim, they
-- do check the outbox's environment, and they still save the results of their calls in flight.
insert into {control} (topic, key)
select '', {upgrade_stamp_literal}
where exists (select from {versions} where version < 9)
on conflict do nothing;

-- The index for the view of endpoint deliveries. Building it here would block producers, so
-- `outboxd migrate` builds it concurrently afterwards if the outbox is in use.
-- The ID is text here and in the view: ordered by the UUID, the planner would search the whole
-- primary key for an endpoint that it takes to be busy.
do $outboxd_body$
begin
    if to_regclass({endpoint_index_literal}) is not null then
        return;
    elsif not exists (select from {versions}) or not exists (select from {table}) then
        create index if not exists {endpoint_index} on {table} (key, (id::text)) where topic like '%/@endpoints';
    elsif not pg_has_role((select relowner from pg_class where oid = {table_literal}::regclass), 'usage') then
        raise exception 'must be owner of table %', {table_literal} using errcode = 'insufficient_privilege';
    end if;
end
$outboxd_body$;

alter table {endpoints}
    -- The filter and the format, as JSON. Null means neither.
    add column if not exists config jsonb,
    -- The `failing_since` of the last outage that had a notice.
    add column if not exists notified_failing_since timestamptz,
    -- The encrypted URL, header values and secrets. The columns of those then have masks, until a routine replaces them.
    add column if not exists sealed text,
    -- The ID of the key that opens it.
    add column if not exists sealed_key text,
    -- False once a routine has replaced the URL or the headers.
    add column if not exists is_sealed boolean not null default false;

drop function if exists {require_endpoints}();

-- The conditions of the row's check and of the two triggers. PostgreSQL parses a stored condition
-- again for each statement, and a function's body only once per session. The end of
-- repeatable_publish.sql makes the table use them.
create or replace function {is_valid}(topic text, state text, attempts bigint, lapses bigint, headers jsonb, history jsonb) returns boolean
language plpgsql
immutable
as $outboxd_body$
begin
    return topic <> ''
        and state = any ('{pending,processing,held,delivered,dead}')
        and attempts >= 0
        and lapses >= 0
        and jsonb_typeof(headers) = 'object'
        and jsonb_typeof(history) = 'array';
end
$outboxd_body$;

-- The sequence is an argument, because a producer may be unable to look up names in this schema.
create or replace function {should_wake}(available_at timestamptz, asleep regclass) returns boolean
language plpgsql
as $outboxd_body$
begin
    return available_at <= statement_timestamp() and pg_sequence_last_value(asleep) > date_part('epoch', clock_timestamp()) * 1000;
end
$outboxd_body$;

create or replace function {is_first}() returns boolean
language plpgsql
as $outboxd_body$
begin
    return current_setting('outboxd.published_first_at', true) <> '';
end
$outboxd_body$;
