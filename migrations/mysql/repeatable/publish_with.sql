-- Publishes a message in the caller's open transaction, and leaves its id in @outbox_id: a procedure that returns rows
-- cannot be called by a trigger. A second publish with the same topic and dedup key inserts nothing and leaves the first
-- one's id. All arguments after the payload may be null.
create /*M! or replace */ procedure /*!80029 if not exists */ {procedure}(
    new_topic longtext character set utf8mb4,
    new_payload longtext character set utf8mb4,
    new_key longtext character set utf8mb4,
    new_headers longtext character set utf8mb4,
    new_dedup_key longtext character set utf8mb4,
    delay_ms bigint,
    expires_ms bigint
)
comment 'outboxd revision 29'
modifies sql data
sql security invoker
begin
    declare message_id binary(16) default unhex(concat(
        lpad(hex(timestampdiff(microsecond, '1970-01-01', utc_timestamp(6)) div 1000 + floor(rand())), 12, '0'),
        '7', lpad(hex(microsecond(utc_timestamp(6)) % 1000 * 4 + floor(rand() * 4)), 3, '0'),
        hex(8 + floor(rand() * 4)), left(sha2(concat(uuid(), rand()), 256), 15)
    ));
    declare known_id binary(16);
    declare known_seq bigint;
    declare is_duplicate boolean default false;
    declare callers_insert_id bigint unsigned default last_insert_id();
    -- An empty lookup must not reach the caller, whose own handler may end a cursor loop.
    declare continue handler for not found begin end;
    -- A failed insert has locked the first message's entry in the index, so the entry is still there.
    declare continue handler for 1062
        select first.id into message_id
        from {table} as first force index (dedup)
        where first.dedup_key = cast(new_dedup_key as binary) and first.topic = cast(new_topic as binary)
        lock in share mode;
    -- A savepoint outlives its statement only within a transaction.
    declare exit handler for 1305
        signal sqlstate '25000' set message_text =
            'publishing needs a transaction: begin, write your rows, publish, commit';
    savepoint outboxd_publish;
    release savepoint outboxd_publish;
    if length(new_payload) > coalesce(@outboxd_payload_max, 1048576) then
        signal sqlstate '54000' set message_text =
            'the payload has more bytes than are allowed; store the data elsewhere and publish a reference to it';
    end if;
    -- Look up the dedup key first, since a failed insert keeps gap locks until the commit.
    if new_dedup_key is not null then
        select holder.id, if(
            exists (select 1 from {table} as later force index (published) where later.seq > holder.seq)
                or (holder.state = 'pending' and holder.available_at < utc_timestamp(6) - interval 10 second),
            holder.seq, null
        ) into known_id, known_seq
        from {table} as holder force index (dedup)
        where holder.dedup_key = cast(new_dedup_key as binary) and holder.topic = cast(new_topic as binary)
        limit 1;
    end if;
    -- That was the caller's snapshot. Only a locking read shows whether the message still exists. Its entry in `published`
    -- is the lock that blocks least, but if the last entry was deleted, that lock would block every publisher.
    begin
        -- Before MySQL 8.0.22 either lock needs privileges that a producer lacks, so the snapshot decides.
        declare exit handler for 1142 set is_duplicate = true;
        if known_seq is not null then
            select true into is_duplicate from {table} force index (published) where seq = known_seq limit 1
            lock in share mode;
        elseif known_id is not null then
            /*M!110602 set statement innodb_snapshot_isolation = off for */
            select true into is_duplicate from {table} force index (primary) where id = known_id
            lock in share mode;
        end if;
    end;
    if is_duplicate then
        set message_id = known_id;
    else
        insert into {table} (id, topic, payload, `key`, headers, dedup_key, available_at, expires_at)
        values (
            message_id, new_topic, new_payload, new_key, coalesce(new_headers, '{}'), new_dedup_key,
            utc_timestamp(6) + interval coalesce(delay_ms, 0) * 1000 microsecond,
            utc_timestamp(6) + interval expires_ms * 1000 microsecond
        );
        -- The insert generated a `seq`.
        do last_insert_id(callers_insert_id);
    end if;
    set @outbox_id = lower(insert(insert(insert(insert(hex(message_id), 21, 0, '-'), 17, 0, '-'), 13, 0, '-'), 9, 0, '-'));
end;
