-- Adds a shared limit, unless another relay has already added it: $1 name, $2 state.
-- MySQL has its own version.
insert into {limits} (name, revision, relay_shares)
values ({$1}, 1, {$2})
on conflict do nothing
