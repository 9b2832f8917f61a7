begin
        -- Each server reads one of the comments, except MariaDB before 10.10, which has no cryptographic source.
        set new_secret = coalesce(
            new_secret,
            /*!80000 concat('whsec_', to_base64(random_bytes(24))), */
            /*M!101000 concat('whsec_', to_base64(random_bytes(24))), */
            null
        );
        if new_secret is null then
            signal sqlstate '0A000' set message_text = 'MariaDB before 10.10 cannot generate a secret; pass one, or use a client library';
        elseif length(new_secret) not between 8 and 255
            or new_secret collate utf8mb4_bin regexp '[^ -~]|^ | $'
        then
            signal sqlstate '22023' set message_text = 'invalid endpoint secret: use 8 to 255 ASCII characters, without spaces around them';
        end if;
    end
