-- Whether the table is empty because its rows were deleted, as far as the server's statistics know.
select pg_stat_get_tuples_deleted({table_literal}::regclass) > 0 and not exists (select from {table})
