-- Deletes the keys that have no message left: ?1 keys as JSON, as for write_keys.sql.
delete from {keys}
where rowid in (select d.value ->> 'place' from json_each(?1) as d where d.value ->> 'is_over')
