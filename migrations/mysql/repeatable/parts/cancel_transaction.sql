begin
        -- A savepoint outlives its statement only within a transaction.
        declare exit handler for 1305
            signal sqlstate '25000' set message_text = 'cancel and replace need a transaction: begin, write your rows, call, commit';
        savepoint outboxd_publish;
        release savepoint outboxd_publish;
    end
