-- Fails if an index is missing.
select 1 from {table} force index (primary, due, dedup, waiting, ended, published) where false;
select 1 from {keys} force index (primary, free) where false
