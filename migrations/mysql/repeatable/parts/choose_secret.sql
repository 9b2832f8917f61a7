begin
        -- MariaDB before 10.10 has no cryptographic source, and looks for a stored function of this name.
        declare exit handler for 1305, 1370
            signal sqlstate '0A000' set message_text = 'MariaDB before 10.10 cannot generate a secret; pass one, or use a client library';
        if new_secret is null then
            set new_secret = concat('whsec_', to_base64(random_bytes(24)));
        elseif length(new_secret) not between 8 and 255
            or new_secret collate utf8mb4_bin regexp '[^ -~]|^ | $'
        then
            signal sqlstate '22023' set message_text = 'invalid endpoint secret: use 8 to 255 ASCII characters, without spaces around them';
        elseif new_secret collate utf8mb4_bin regexp '^whsec_(whsec_|.*[^A-Za-z0-9+/=_-])' then
            signal sqlstate '22023' set message_text = 'invalid endpoint secret: only base64 may follow whsec_';
        end if;
    end
