-- Writes the slots and pauses of keys: ?1 the keys as JSON.
update {keys} as k
set head = d.value ->> 'head',
    turns = d.value ->> 'turns',
    free_at = d.value ->> 'free_at',
    failures = d.value ->> 'failures',
    cause = d.value ->> 'cause'
from json_each(?1) as d
where k.rowid = d.value ->> 'place'
