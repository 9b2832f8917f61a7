-- Tells producers that leases may be longer than five minutes, so that a cancel looks further for
-- messages in flight (lease_horizon.sql).
insert into {control} (topic, key)
values ('', 'long lease')
on conflict do nothing
