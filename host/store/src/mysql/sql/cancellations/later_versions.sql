-- Lists the leased messages of the topics ?1 that have an earlier version under a live lease.
-- The copies for all endpoints share a topic, and have their endpoint as their key.
-- No index has only the messages in flight, so this reads those that are due within ?2 milliseconds.
select hex(leased.id)
from (
    select m.id, row_number() over (
        partition by m.topic, md5(json_extract(m.headers, '$."outboxd-replace-key"')), if(m.topic like '%/@endpoints', m.`key`, null)
        order by m.seq
    ) as version
    from {table} as m force index (due)
    where m.topic in (?1)
        and m.phase = _binary 'live'
        and m.available_at > utc_timestamp(6)
        and m.available_at <= utc_timestamp(6) + interval ?2 * 1000 microsecond
        and m.state = 'processing'
        and json_extract(m.headers, '$."outboxd-replace-key"') is not null
) as leased
where leased.version > 1
