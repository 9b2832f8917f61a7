-- A handler's checkpoint. No row is rewritten.
alter table {table} add column checkpoint blob;
