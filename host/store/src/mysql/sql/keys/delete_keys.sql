-- Deletes keys that are already locked: ?1 topic, ?2 keys.
delete k
from {keys} as k force index (primary)
where k.topic = ?1
    and k.`key` in (?2)
