-- The numbers that decide which messages stats.sql samples: the count of delivered messages (up to
-- ?1), the lowest `seq` of those that were delivered first, and the lowest and highest `seq` of all
-- messages.
select
    (select count(*) from (select 1 from {table} force index (ended) where phase = 'delivered' limit ?1) as counted),
    (
        select coalesce(min(seq), 0)
        from (
            select seq from {table} force index (ended) where phase = _binary 'delivered' order by phase, ended_at limit 1000
        ) as oldest
    ),
    (select coalesce(min(seq), 0) from {table}),
    (select coalesce(max(seq), 0) from {table})
