-- Replaces the filter and the format, which follow the rules of host/core/src/endpoint_config.rs. The config is stored as text,
-- because MySQL's JSON type rounds long numbers.
create /*M! or replace */ procedure /*!80029 if not exists */ {procedure}(
    old_tenant longtext character set utf8mb4,
    old_id longtext character set utf8mb4,
    new_config longtext character set utf8mb4
)
comment 'outboxd revision 45'
modifies sql data
sql security invoker
begin
    declare filter_fields, field_name, item longtext character set utf8mb4 collate utf8mb4_bin;
    declare has_valid_names, has_valid_values boolean default true;
    declare field_index, value_index, value_count integer default 0;
    {lock_endpoint};
    if if(
        json_valid(new_config),
        json_type(new_config) = 'OBJECT'
            and length(new_config) <= 32768
            and json_length(json_keys(new_config))
                = json_contains_path(new_config, 'one', '$.filter') + json_contains_path(new_config, 'one', '$.format'),
        false
    ) is not true then
        signal sqlstate '22023' set message_text =
            'invalid endpoint config: use a JSON object of at most 32 KiB, with only the keys "filter" and "format"';
    end if;
    set item = json_extract(new_config, '$.format');
    if item <> 'null' and item not regexp '^"[A-Za-z0-9._-]{1,64}"$' then
        signal sqlstate '22023' set message_text = 'invalid endpoint format: use a name of 1 to 64 letters, digits, ".", "_" and "-"';
    end if;
    set filter_fields = json_extract(new_config, '$.filter');
    if filter_fields is null or filter_fields = 'null' then
        set filter_fields = '{}';
    end if;
    set has_valid_names = json_type(filter_fields) = 'OBJECT' and json_length(filter_fields) <= 10;
    while has_valid_names and field_index < json_length(json_keys(filter_fields)) do
        set field_name = json_extract(json_keys(filter_fields), concat('$[', field_index, ']')), field_index = field_index + 1;
        set has_valid_names = length(field_name) <= 257 and field_name regexp '^"payload([.][A-Za-z0-9_-]+)+"$';
        if has_valid_names then
            set item = json_extract(filter_fields, concat('$.', field_name));
            if json_type(item) = 'ARRAY' then
                set has_valid_values = has_valid_values and json_length(item) > 0;
                set value_count = value_count + json_length(item), value_index = 0;
                while value_index < json_length(item) and value_count <= 1000 do
                    set has_valid_values = has_valid_values
                        and json_type(json_extract(item, concat('$[', value_index, ']'))) not in ('NULL', 'ARRAY', 'OBJECT');
                    set value_index = value_index + 1;
                end while;
            elseif json_type(item) = 'OBJECT' then
                set has_valid_values = has_valid_values and json_length(item) > 0 and json_length(item)
                    = coalesce(concat(json_extract(item, '$.min')) regexp '^[0-9-]', 0)
                    + coalesce(concat(json_extract(item, '$.max')) regexp '^[0-9-]', 0);
                set value_count = value_count + 1;
            else
                set has_valid_values = has_valid_values and item <> 'null', value_count = value_count + 1;
            end if;
        end if;
    end while;
    if has_valid_names is not true then
        signal sqlstate '22023' set message_text =
            'invalid endpoint filter: use an object of at most 10 fields, with names such as "payload.region"';
    elseif has_valid_values is not true then
        signal sqlstate '22023' set message_text =
            'invalid endpoint filter: give each field a value, a list of values, or a range of numbers as in {"min": 1, "max": 9}';
    elseif value_count > 100 then
        signal sqlstate '22023' set message_text = 'invalid endpoint filter: use at most 100 values in total';
    end if;
    update {endpoints}
    set failing_since = if(state = 'enabled', null, failing_since),
        last_error = if(state = 'enabled', null, last_error),
        revision = revision + 1,
        config = new_config,
        updated_at = utc_timestamp(6)
    where id = old_id
        and cast(coalesce(config, '{}') as binary) <> cast(new_config as binary);
end;
