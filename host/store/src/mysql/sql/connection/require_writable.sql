-- Fails on a read-only server, and changes nothing otherwise. `read_only` does not stop an
-- administrator's account, whose writes would make a replica diverge. Only a stored program can
-- raise an error, so this assigns an invalid value instead.
set sql_big_selects = if(concat(@@read_only) in ('0', 'OFF') and not @@innodb_read_only, 'ON', 'server_is_read_only')
