-- Lists the phases of each topic (live, held or dead), and whether each has more than ?1 messages.
select g.topic, g.phase, (
    select 1 from {table} as m force index (due) where m.topic = g.topic and m.phase = g.phase limit 1 offset ?1
) is not null
from (select distinct topic, phase from {table} force index (due)) as g
where g.phase <> 'delivered'
