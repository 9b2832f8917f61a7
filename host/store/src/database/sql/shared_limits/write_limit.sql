-- Replaces a shared limit's state, unless another relay has: $1 name, $2 state, $3 the revision that was read.
update {limits}
set revision = revision + 1, relay_shares = {$2}
where name = {$1}
    and revision = {$3}
