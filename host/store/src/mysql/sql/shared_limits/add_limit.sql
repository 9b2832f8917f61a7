-- Adds a shared limit, unless another relay has already added it: ?1 name, ?2 state.
insert ignore into {limits} (name, revision, relay_shares)
values (?1, 1, ?2)
