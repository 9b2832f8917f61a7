-- Removes from the queue those due messages of a topic whose claim the database rejects, for
-- example because of an application's constraint. Each would block every message that is claimed
-- with it.
-- They become dead letters if other messages of the topic can be claimed. If none can, no message
-- is at fault, and all wait for a minute. The topic is in the setting outboxd.suspected, since a do
-- block takes no parameters.
do $outboxd_body$
declare
    suspect uuid;
    refused uuid[] := '{}';
    errors text[] := '{}';
    is_claimable boolean := false;
begin
    for suspect in
        select o.id
        from only {table} as o
        where o.topic = current_setting('outboxd.suspected')
            and o.state in ('pending', 'processing')
            and o.available_at <= now()
        order by o.available_at, o.id
        limit 2048
        for update skip locked
    loop
        begin
            update only {table} as m
            set state = 'processing',
                attempts = coalesce(m.attempts, 0) + 1,
                lease_id = gen_random_uuid()
            where m.id = suspect;
            -- The error undoes this test claim.
            raise sqlstate 'OBX00';
        exception
            when sqlstate 'OBX00' then
                is_claimable := true;
            when others then
                refused := refused || suspect;
                errors := errors || left('the database refuses to have it claimed: ' || sqlerrm, 200);
        end;
    end loop;
    update only {table} as m
    set state = case when is_claimable then 'dead' else m.state end,
        dead_at = case when is_claimable then now() end,
        available_at = case when is_claimable then m.available_at else now() + interval '1 minute' end,
        last_error = r.error
    from unnest(refused, errors) as r (id, error)
    where m.id = r.id;
end
$outboxd_body$
