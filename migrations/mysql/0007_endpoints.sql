-- Customers' webhook endpoints. Their procedures are in repeatable/. The outbox table itself does not change.
create table if not exists {endpoints} (
    id varchar(64) not null,
    -- Binary like topics and keys, so that it is compared exactly.
    tenant varbinary(256) not null,
    -- Numbers a tenant's endpoints from 1. It is unique, so concurrent transactions cannot exceed the limit.
    slot integer not null,
    -- Unquoted, this name stops Debezium 3.6, which parses every definition in the binary log.
    `url` text not null,
    -- A JSON array and a JSON object.
    topics mediumtext not null default ('["*"]'),
    headers mediumtext not null default ('{}'),
    secret varchar(255) not null,
    -- After a rotation, it signs too until it expires.
    previous_secret varchar(255),
    previous_secret_expires_at datetime(6),
    state enum('enabled', 'disabled') not null default 'enabled',
    disabled_at datetime(6),
    disabled_reason varchar(255),
    -- The first failure since the last success. It stays while the endpoint is disabled.
    failing_since datetime(6),
    last_error text,
    -- Rises when the URL or the state changes, so that the result of an earlier attempt cannot disable the endpoint.
    revision bigint not null default 1,
    created_at datetime(6) not null default (utc_timestamp(6)),
    updated_at datetime(6) not null default (utc_timestamp(6)),
    primary key (id),
    unique index tenant (tenant, slot)
) engine = InnoDB row_format = dynamic character set utf8mb4 collate utf8mb4_bin;

-- The deliveries of each endpoint. The key of a copy is its endpoint's ID, and it stays binary so that the existing index of
-- keys finds it.
create or replace sql security invoker view {endpoint_deliveries} as
select
    m.`key` as endpoint_id,
    json_unquote(json_extract(m.headers, '$."outboxd-tenant"')) as tenant,
    lower(insert(insert(insert(insert(hex(m.id), 21, 0, '-'), 17, 0, '-'), 13, 0, '-'), 9, 0, '-')) as id,
    coalesce(
        json_unquote(json_extract(m.headers, '$."outboxd-original"')),
        lower(insert(insert(insert(insert(hex(m.id), 21, 0, '-'), 17, 0, '-'), 13, 0, '-'), 9, 0, '-'))
    ) as message_id,
    json_unquote(json_extract(m.headers, '$."outboxd-topic"')) as topic,
    if(m.state = 'held', 'pending', m.state) as status,
    m.attempts,
    m.created_at,
    timestamp '1970-01-01 00:00:00.000000' + interval cast(
        json_extract(m.history, concat('$[', greatest(json_length(m.history), 1) - 1, '].at_ms')) as signed
    ) * 1000 microsecond as last_attempt_at,
    if(m.state in ('pending', 'held'), m.available_at, null) as next_attempt_at,
    if(
        json_extract(m.history, concat('$[', greatest(json_length(m.history), 1) - 1, '].unanswered')) is null,
        cast(json_extract(m.history, concat('$[', greatest(json_length(m.history), 1) - 1, '].http_status')) as signed),
        null
    ) as http_status,
    if(
        json_extract(m.history, concat('$[', greatest(json_length(m.history), 1) - 1, '].unanswered')) is null,
        json_unquote(json_extract(m.history, concat('$[', greatest(json_length(m.history), 1) - 1, '].response'))),
        null
    ) as response,
    m.reason,
    m.last_error as error
from {table} as m force index (waiting)
where m.topic like '%/@endpoints';
