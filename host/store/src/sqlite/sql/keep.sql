-- Keeps a change by a person, or adds its count: ?1 the change as JSON.
insert into {interventions} (id, made_at, who, via, action, what, changed)
values (
    ?1 ->> 'id', cast(round(unixepoch('now', 'subsec') * 1000) as integer),
    ?1 ->> 'who', ?1 ->> 'via', ?1 ->> 'action', ?1 ->> 'what', ?1 ->> 'changed'
)
on conflict (id) do update
set changed = excluded.changed
