-- Replaces the state of a shared limit, unless another relay has changed it since it was read.
--   $1 name
--   $2 state
--   $3 the revision that was read
update {limits}
set revision = revision + 1, relay_shares = {$2}
where name = {$1}
    and revision = {$3}
