-- The state of each limit that relays share. Only they interpret it.
create table if not exists {limits} (
    name text primary key,
    revision integer not null,
    relay_shares text not null
) without rowid;

-- A new outbox has no older relays, which would deliver a copy under the ID of its row.
insert into {control} (topic, key)
select '', {stable_ids_stamp_literal}
where {is_new}
on conflict do nothing;
