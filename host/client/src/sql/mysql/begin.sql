-- Fails outside a transaction, where a savepoint does not outlive its statement. Returns the caller's LAST_INSERT_ID().
savepoint outboxd_publish;
release savepoint outboxd_publish;
select cast(last_insert_id() as unsigned)
