-- A handler's checkpoint. No row is rewritten.
alter table {table} add column checkpoint blob;

-- The changes that people made. The count is null while a change runs, and stays so if its process ends half-way.
create table if not exists {interventions} (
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

-- Sums of the attempts of all relays, by the minute for an hour and by the half hour for a day. Slots count from the epoch.
create table if not exists {tallies} (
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

-- Relays hold topics and keys in memory. The other databases bound them by their indexes.
create trigger if not exists {names_trigger} after insert on {table_unqualified}
when length(cast(new.topic as blob)) > 1048576 or length(cast(new.key as blob)) > 1048576
begin
    select raise(abort, 'the topic and the key of an outbox message may have 1 MiB each');
end;
