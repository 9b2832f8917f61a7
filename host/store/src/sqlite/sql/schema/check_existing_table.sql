-- Stops before the first migration if it would damage a table of the application.
-- It inserts nothing. Outside a trigger, an invalid JSON path is the way to raise an error.
insert into {versions} (version, works_with)
select 0, 0
where json_extract('{}', case
    when (select sum(name in ('lapses', 'lease_id', 'history')) from pragma_table_info(cast(x'{table_hex}' as text))) < 3
    then 'the table already exists, and outboxd did not create it. You can {advice}'
    else '$'
end) is null;
