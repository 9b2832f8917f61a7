-- A handler's checkpoint. It is a column, since the rights on the table then hold for it too. No row is rewritten.
alter table {table} add column if not exists checkpoint bytea;
