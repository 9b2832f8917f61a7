-- Stops before the first migration if it would damage a table of the application.
-- Outside a routine, an invalid SQL mode is the way to raise an error.
set sql_mode = (
    select if(sum(column_name = 'lapses') = 0, 'the table already exists and outboxd did not create it. You can {advice}', @@sql_mode)
    from information_schema.columns
    where table_schema = if('{schema_hex}' = '', database(), _utf8mb4 x'{schema_hex}') and table_name = _utf8mb4 x'{table_hex}'
);
