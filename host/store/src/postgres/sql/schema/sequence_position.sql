-- The last value of the sequence, and the highest `seq` in the table. That column has no index, so
-- the highest is taken from the 1,000 newest IDs and the 1,000 latest deliveries.
select
    coalesce(pg_sequence_last_value({seq_literal}::regclass), 0) as given,
    greatest(
        (select max(n.seq) from (select m.seq from {table} as m order by m.id desc limit 1000) as n),
        (select max(n.seq) from (select m.seq from {table} as m where m.state = 'delivered' order by m.delivered_at desc limit 1000) as n),
        0
    ) as highest
