-- The outbox, for MySQL and MariaDB. Times are UTC. Topics and keys are UTF-8 in binary columns, since the collations that
-- both servers know ignore case or trailing spaces. Each column is one byte wider than its check allows: a session without
-- strict mode would otherwise cut a long value silently.
create table if not exists {table} (
    -- UUID version 7: milliseconds, then the rest of the microseconds, then random bits. Each part calls rand():
    -- MariaDB would otherwise compute it once, when it opens the table.
    id binary(16) not null default (unhex(concat(
        lpad(hex(timestampdiff(microsecond, '1970-01-01', utc_timestamp(6)) div 1000 + floor(rand())), 12, '0'),
        '7', lpad(hex(microsecond(utc_timestamp(6)) % 1000 * 4 + floor(rand() * 4)), 3, '0'),
        hex(8 + floor(rand() * 4)), left(sha2(concat(uuid(), rand()), 256), 15)
    ))),
    topic varbinary(1001) not null,
    `key` varbinary(1001),
    -- JSON, as the producer wrote it. MySQL's JSON type would sort its keys and round its numbers.
    payload longtext not null,
    headers mediumtext not null default ('{}'),
    dedup_key varbinary(1001),
    state varchar(11) not null default 'pending',
    attempts integer not null default 0,
    -- When a pending message is due, and when the lease of a processing one ends: one index serves both.
    available_at datetime(6) not null default (utc_timestamp(6)),
    lease_id binary(16),
    -- Leases that were lost without a settle.
    lapses integer not null default 0,
    last_error text,
    reason varchar(100),
    expires_at datetime(6),
    created_at datetime(6) not null default (utc_timestamp(6)),
    delivered_at datetime(6),
    dead_at datetime(6),
    -- The last 20 attempts.
    history mediumtext not null default ('[]'),
    -- The bytes that the message's handler saved for its next attempt.
    checkpoint mediumblob,
    -- The order in which the database inserted, whatever clocks say.
    seq bigint not null auto_increment,
    -- The state, with 'live' for both pending and processing. It stands in for partial indexes.
    phase varbinary(11) as (case when state in ('pending', 'processing') then 'live' else state end) stored,
    ended_at datetime(6) as (case state when 'delivered' then delivered_at when 'dead' then dead_at end) stored,
    primary key (id),
    -- The claim, the due topics and the wait of the oldest message all read this one, in order.
    index due (topic, phase, available_at, id),
    -- One message a topic and dedup key, for as long as the row lives.
    unique index dedup (dedup_key, topic),
    index waiting (`key`, topic, phase, seq),
    index ended (phase, ended_at, id),
    index published (seq),
    constraint {topic_check} check (length(topic) between 1 and 1000 and instr(topic, x'00') = 0),
    constraint {key_check} check (length(`key`) <= 1000 and instr(`key`, x'00') = 0),
    constraint {dedup_key_check} check (length(dedup_key) <= 1000),
    constraint {payload_check} check (json_valid(payload)),
    constraint {headers_check} check (json_valid(headers) and json_type(headers) = 'OBJECT'),
    constraint {row_check} check (
        cast(state as binary) in ('pending', 'processing', 'held', 'delivered', 'dead')
        and attempts >= 0
        and lapses >= 0
        and json_valid(history)
        and json_type(history) = 'ARRAY'
    )
) engine = InnoDB row_format = dynamic character set utf8mb4 collate utf8mb4_bin;

-- Paused topics. A row whose key is empty is about the whole topic.
create table if not exists {control} (
    topic varbinary(1001) not null,
    `key` varbinary(1001) not null default '',
    paused_at datetime(6),
    primary key (topic, `key`)
) engine = InnoDB row_format = dynamic;

-- The keys that have messages, in topics that are ordered or limited by key.
create table if not exists {keys} (
    topic varbinary(1001) not null,
    `key` varbinary(1001) not null,
    -- The message whose turn it is, or a mark that no turn is free. Null: the next one is to be chosen.
    head binary(16),
    -- The messages whose turn it is in a limited topic, as a JSON array of hexadecimal ids.
    turns mediumtext not null default ('[]'),
    -- The start of its free turn, or the end of its rest.
    free_at datetime(6) not null default (utc_timestamp(6)),
    -- Failures of its target in a row.
    failures bigint not null default 0,
    -- The cause of its rest, or of the last one.
    cause varchar(100),
    is_free boolean as (head is null) stored,
    primary key (topic, `key`),
    index free (topic, is_free, free_at, `key`)
) engine = InnoDB row_format = dynamic character set utf8mb4 collate utf8mb4_bin;

-- The changes that people made. The count is null while a change runs, and stays so if its process ends half-way.
create table if not exists {interventions} (
    id varchar(36) primary key,
    made_at datetime(6) not null,
    who text not null,
    via text not null,
    action text not null,
    what text not null,
    changed bigint,
    -- The list reads this index backwards.
    unique (made_at, id)
) engine = InnoDB row_format = dynamic character set utf8mb4 collate utf8mb4_bin;

-- Sums of the attempts of all relays, by the minute for an hour and by the half hour for a day. Slots count from the epoch.
create table if not exists {tallies} (
    slot_ms bigint not null,
    slot bigint not null,
    topic varbinary(500) not null,
    -- The cause of the failed attempts; empty beside the other numbers.
    cause varbinary(500) not null,
    delivered bigint not null,
    failed bigint not null,
    waited_ms bigint not null,
    primary key (slot_ms, slot, topic, cause)
) engine = InnoDB row_format = dynamic character set utf8mb4 collate utf8mb4_bin;

-- The messages with ids, topics and keys as text, for people.
create or replace sql security invoker view {readable} as
select
    lower(insert(insert(insert(insert(hex(id), 21, 0, '-'), 17, 0, '-'), 13, 0, '-'), 9, 0, '-')) as id,
    convert(topic using utf8mb4) as topic,
    convert(`key` using utf8mb4) as `key`,
    convert(dedup_key using utf8mb4) as dedup_key,
    payload, headers, state, attempts, lapses, reason, last_error,
    created_at, available_at, expires_at, delivered_at, dead_at, history
from {table};

drop procedure if exists {publish_with};

-- Publishes a message in the caller's open transaction, and leaves its id in @outbox_id: a procedure that returns rows
-- cannot be called by a trigger. A second publish with the same topic and dedup key inserts nothing and leaves the first
-- one's id. All arguments after the payload may be null.
create procedure {publish_with}(
    new_topic longtext character set utf8mb4,
    new_payload longtext character set utf8mb4,
    new_key longtext character set utf8mb4,
    new_headers longtext character set utf8mb4,
    new_dedup_key longtext character set utf8mb4,
    delay_ms bigint,
    expires_ms bigint
)
modifies sql data
sql security invoker
begin
    declare message_id binary(16) default unhex(concat(
        lpad(hex(timestampdiff(microsecond, '1970-01-01', utc_timestamp(6)) div 1000 + floor(rand())), 12, '0'),
        '7', lpad(hex(microsecond(utc_timestamp(6)) % 1000 * 4 + floor(rand() * 4)), 3, '0'),
        hex(8 + floor(rand() * 4)), left(sha2(concat(uuid(), rand()), 256), 15)
    ));
    declare known_id binary(16);
    -- A failed insert has locked the first message's entry in the index, so the entry is still there.
    declare continue handler for 1062
        select first.id into message_id
        from {table} as first force index (dedup)
        where first.dedup_key = cast(new_dedup_key as binary) and first.topic = cast(new_topic as binary)
        lock in share mode;
    -- A savepoint outlives its statement only within a transaction.
    declare exit handler for 1305
        signal sqlstate '25000' set message_text =
            'a message was published outside the transaction that it tells about: begin, write your rows, publish, commit';
    savepoint outboxd_publish;
    release savepoint outboxd_publish;
    if length(new_payload) > coalesce(@outboxd_payload_max, 1048576) then
        signal sqlstate '54000' set message_text =
            'the payload has more bytes than are allowed; store the data elsewhere and publish a reference to it';
    end if;
    -- A look comes first, since a failed insert keeps locks until the commit.
    if new_dedup_key is not null then
        select max(first.id) into known_id
        from {table} as first force index (dedup)
        where first.dedup_key = cast(new_dedup_key as binary) and first.topic = cast(new_topic as binary);
    end if;
    if known_id is null then
        insert into {table} (id, topic, payload, `key`, headers, dedup_key, available_at, expires_at)
        values (
            message_id, new_topic, new_payload, new_key, coalesce(new_headers, '{}'), new_dedup_key,
            utc_timestamp(6) + interval coalesce(delay_ms, 0) * 1000 microsecond,
            utc_timestamp(6) + interval expires_ms * 1000 microsecond
        );
    else
        set message_id = known_id;
    end if;
    set @outbox_id = lower(insert(insert(insert(insert(hex(message_id), 21, 0, '-'), 17, 0, '-'), 13, 0, '-'), 9, 0, '-'));
end;

drop procedure if exists {publish};

-- Publishes a message of a topic and a payload alone. Procedures have no optional arguments.
create procedure {publish}(new_topic longtext character set utf8mb4, new_payload longtext character set utf8mb4)
modifies sql data
sql security invoker
begin
    call {publish_with}(new_topic, new_payload, null, null, null, null, null);
end;
