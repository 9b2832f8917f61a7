
-- The sqlite3 program continues after an error. If the table is the application's, this undoes everything.
insert or rollback into {versions} (version, works_with)
select 0, null
where (select sum(name in ('lapses', 'lease_id', 'history')) from pragma_table_info(cast(x'{table_hex}' as text))) < 3;
