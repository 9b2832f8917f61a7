-- Wakes the relays that sleep, as 0001_outbox.sql describes it, and not while NOTIFY's queue is nearly full: then every transaction that
-- notifies fails at its commit. A relay's poll finds the message.
-- NOTIFY holds a server-wide lock until the commit is durable, so transactions that notify commit one at a time. Advisory locks let
-- only one per outbox notify, and only two of all outboxes in the database. The others commit without waiting, and a relay polls for
-- their messages. The locks' first key is "outb" in ASCII.
-- It runs at the commit of whoever published, who may not see the schema (0004_producers.sql).
create or replace function {wake}() returns trigger
language plpgsql
security definer
set search_path = pg_catalog, pg_temp
as $outboxd_body$
declare
    said text;
begin
    if pg_sequence_last_value({asleep_literal}::regclass) > extract(epoch from clock_timestamp()) * 1000
        and current_setting('outboxd.woken', true) is distinct from {channel_literal}
        and pg_notification_queue_usage() < 0.9
    then
        said := set_config('outboxd.woken', {channel_literal}, true);
        -- There is no query at the commit of a single statement in the extended protocol.
        if coalesce(current_query(), '') !~* 'prepare\s+transaction' then
            if pg_try_advisory_xact_lock(1869968482, tg_relid::integer)
                and (pg_try_advisory_xact_lock(1869968482, 1) or pg_try_advisory_xact_lock(1869968482, 2))
            then
                perform pg_notify({channel_literal}, '');
            end if;
        end if;
    end if;
    return null;
end
$outboxd_body$;

-- A standby that is promoted before its next restartpoint gets a new unlogged sequence as an empty page. Every insert into the outbox
-- would then fail with "bad magic number in sequence".
-- The change waits for every open producer, and all others wait behind it, so it gives up quickly. The next migration tries again.
do $outboxd_body$
declare
    before text := current_setting('lock_timeout');
begin
    if (select relpersistence from pg_class where oid = {asleep_literal}::regclass) = 'u' then
        perform set_config('lock_timeout', '100ms', true);
        alter sequence {asleep} set logged;
        perform set_config('lock_timeout', before, true);
    end if;
exception when lock_not_available or insufficient_privilege then
    null;
end
$outboxd_body$;

-- Finds delivered messages by key. Building it blocks producers, so an upgraded outbox gets it from
-- `outboxd migrate --index-keys` instead.
do $outboxd_body$
begin
    if not exists (select from {table}) and not exists (select from {versions} where applied_at <> now()) then
        create index if not exists {key_index} on {table} (key, id) where key is not null and state = 'delivered';
    end if;
end
$outboxd_body$;
