-- Fails on a read-only server, and changes nothing otherwise.
delete from {control} where false
