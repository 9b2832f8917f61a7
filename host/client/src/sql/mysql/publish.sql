-- Inserts messages. The last line is repeated for each: id, topic, key, payload, headers, dedup key, milliseconds until due,
-- milliseconds until it expires. An `insert … select` would make other publishers wait on MariaDB.
insert into {table} (id, topic, `key`, payload, headers, dedup_key, available_at, expires_at)
values
(?, ?, ?, ?, ?, ?, utc_timestamp(6) + interval ? * 1000 microsecond, utc_timestamp(6) + interval ? * 1000 microsecond)
