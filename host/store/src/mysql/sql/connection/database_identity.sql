-- Identifies the server, and the database of a table with schema ?1. MariaDB has no server UUID,
-- and containers may have the same host name and paths. So the end of uuid() distinguishes
-- machines, and the start of uuid_short() is the server's start time.
select
    hex(concat_ws(' ', hex(@@hostname), @@port, hex(@@datadir), hex(right(uuid(), 12)), uuid_short() >> 24)),
    coalesce(?1, cast(database() as binary), ''),
    @@lower_case_table_names > 0
