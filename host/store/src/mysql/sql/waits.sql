-- For each topic, the age in milliseconds of its oldest unfinished message that has failed, and of its oldest held one.
-- The last entry of the history says how long the message had been failing by then, unless a redrive or a replay followed.
select
    topic,
    timestampdiff(microsecond, '1970-01-01', utc_timestamp(6)) div 1000 - min(
        case when json_unquote(json_extract(entry, '$.result')) in ('retry', 'released') and reason <> 'discarded' then
            cast(json_extract(entry, '$.at_ms') as signed) - coalesce(cast(json_extract(entry, '$.wait.failing_ms') as signed), 0)
        end
    ),
    timestampdiff(
        microsecond, min(case when phase = 'held' and available_at <= utc_timestamp(6) then available_at end), utc_timestamp(6)
    ) div 1000
from (
    select m.topic, m.phase, m.available_at, m.reason,
        {last_entry} as entry
    from {table} as m force index (ended)
    where m.phase in ('live', 'held')
        and (m.phase = 'held' or m.reason is not null)
) as unfinished
group by topic
