begin
        -- Deletes the waiting messages of the cursor `candidates`, and records each message in the control table for the relays
        -- to complete: see host/store/src/cancellations.rs. The cursor has the ID, the topic, whether to lock the message, and the IDs
        -- of its original and its series, which are recorded under `row_topic`. Only a cancel by key sets `series_key`.
        declare found_id binary(16);
        declare found_topic varbinary(1001);
        declare found_uuid varbinary(36);
        declare found_original, found_series longblob;
        declare needs_lock, was_attempted boolean;
        declare found_state varchar(11);
        declare continue handler for not found begin end;
        open candidates;
        each_message: loop
            set found_id = null, found_state = null;
            fetch candidates into found_id, found_topic, needs_lock, found_original, found_series;
            if found_id is null then
                leave each_message;
            end if;
            set found_uuid = lower(insert(insert(insert(insert(hex(found_id), 21, 0, '-'), 17, 0, '-'), 13, 0, '-'), 9, 0, '-'));
            -- Only by primary key, and only rows that cannot have been purged: anything else takes gap locks.
            if needs_lock then
                /*M!110602 set statement innodb_snapshot_isolation = off for */
                select m.state, m.attempts > 0 or m.reason is not null into found_state, was_attempted
                from {table} as m force index (primary)
                where m.id = found_id
                for update;
            end if;
            if found_state in ('pending', 'held', 'dead') or (needs_lock and found_state is null) then
                /*M!110602 set statement innodb_snapshot_isolation = off for */
                insert ignore into {control} (topic, `key`) values (found_topic, concat(found_uuid, ' deleted'));
                -- A message that is gone was delivered just now, unless another transaction has cancelled it.
                set in_flight = in_flight + (row_count() > 0 and found_state is null), missing = missing + (found_state is null);
            else
                set in_flight = in_flight + 1;
            end if;
            if found_state in ('pending', 'held', 'dead') then
                /*M!110602 set statement innodb_snapshot_isolation = off for */
                delete from {table} where id = found_id;
                set cancelled = cancelled + (not was_attempted), attempted = attempted + was_attempted;
            else
                /*M!110602 set statement innodb_snapshot_isolation = off for */
                insert ignore into {control} (topic, `key`) values (found_topic, found_uuid);
                -- A follow-up's key has at most 255 bytes.
                set found_series = coalesce(found_series, found_original, found_uuid);
                if length(found_series) = 36 and length(series_key) <= 255 then
                    /*M!110602 set statement innodb_snapshot_isolation = off for */
                    insert ignore into {control} (topic, `key`) values (row_topic, concat(found_series, ' ', series_key, ' series'));
                end if;
            end if;
            if length(found_original) = 36 and row_topic is not null then
                /*M!110602 set statement innodb_snapshot_isolation = off for */
                insert ignore into {control} (topic, `key`) values (row_topic, concat(found_original, ' copied'));
            end if;
            -- A cancelled message must not suppress a new one as its duplicate.
            if found_state = 'processing' then
                /*M!110602 set statement innodb_snapshot_isolation = off for */
                update {table} set dedup_key = null where id = found_id;
            end if;
        end loop;
        close candidates;
    end
