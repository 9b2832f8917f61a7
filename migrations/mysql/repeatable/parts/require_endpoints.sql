begin
        declare is_enabled boolean;
        -- A savepoint outlives its statement only within a transaction.
        declare exit handler for 1305
            signal sqlstate '25000' set message_text = 'changing an endpoint needs a transaction: begin, write your rows, call, commit';
        savepoint outboxd_publish;
        release savepoint outboxd_publish;
        -- A subquery in `if` would lock the rows that it reads.
        select coalesce(max(works_with), 7) >= 7 into is_enabled from {versions} where version > 0;
        if not is_enabled then
            signal sqlstate '55000' set message_text =
                'endpoints are not enabled: stop all older relays, then run "outboxd migrate --enable-features"';
        end if;
    end
