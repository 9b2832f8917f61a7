-- The state of each limit that relays share. Only they interpret it.
create table if not exists {limits} (
    name varbinary(255) primary key,
    revision bigint not null,
    relay_shares mediumblob not null
) engine = InnoDB row_format = dynamic;

-- A new outbox has no older relays, which would deliver a copy under the ID of its row.
insert ignore into {control} (topic, `key`)
select '', {stable_ids_stamp_literal} from dual
where {is_new};
