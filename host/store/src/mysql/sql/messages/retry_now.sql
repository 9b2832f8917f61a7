-- Makes pending messages due now: ?1 IDs. An overdue message keeps its due time.
update {table} force index (primary)
set available_at = least(available_at, utc_timestamp(6))
where id in (?1)
    and state = 'pending'
