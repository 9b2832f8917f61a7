-- The dedup key of copy n of message o. With a scope it is a digest, since both might not fit the
-- column.
if(n.dedup_scope = '', o.dedup_key, cast(sha2(concat(n.dedup_scope, o.dedup_key), 256) as binary))
