-- Searches a window of messages: the first $1 of those in scope. Returns the ID, the position and
-- `matches` of each match. It also returns the window's last row and the row after it, which tell
-- the caller where to continue.
--   $1 size of the window
--   $2 maximum number of matches
--   $3 whether the scope is all states
--   $4 states
--   $5 and $6 the lowest and highest ID
--   $7 and $8 the start (null: any time) and end of the time range
--   $9 topics
--   $10 keys
--   $11 reasons
--   $12 headers
--   $13 search string
--   $14 the end of the ID
--   $15 whether to match only failed messages
--   $16 whether to match only those that are due later
--   $17 the replacements of needle.rs
--   $18 whether to find delivered messages by their key
--   $19 those keys
--   $20 the states in which a copy matches by its event
--   $21 topic patterns
--   $22 endpoints
--   $23 whether to examine only their copies, which needs the index of those
-- Each branch of the scope repeats the condition of its partial index. Payloads are compared in the
-- outer query, so only those in the window are read.
-- The row's address is text, because the driver would look up the type `tid`. Behind a pooler, that
-- second statement replaces this unnamed one.
select e.id, e.place, e.matches, e.tid::text as tid
from (
    select
        m.id,
        m.tid,
        row_number() over (order by m.id {direction} rows unbounded preceding) as place,
        (
            m.state = any ($4::text[])
            and ($9::text[] = '{}' or m.topic = any ($9) or m.state = any ($20::text[]) and case
                when m.topic like '%/@endpoints' then m.headers::jsonb ->> 'outboxd-topic' = any ($9)
                when substr(m.topic, strpos(m.topic, '/') + 1) = any ($9) then m.headers::jsonb ->> 'outboxd-original' is not null
            end)
            and ($10::text[] = '{}' or m.key = any ($10) or m.state = any ($20) and case
                when m.topic like '%/@endpoints' then m.headers::jsonb ->> 'outboxd-key' = any ($10)
            end)
            and ($21::text[] = '{}' or exists (
                select from unnest($21) as p where m.topic = p or left(m.topic, length(p) - 1) || '*' = p
            ))
            and ($22::text[] = '{}' or m.key = any ($22) and m.topic like '%/@endpoints')
            and ($11::text[] = '{}' or m.reason = any ($11))
            and ($12::text is null or not exists (
                select from jsonb_each_text($12::jsonb) as h where m.headers::jsonb ->> h.key is distinct from h.value
            ))
            and ($14::text is null or right(m.id::text, length($14)) = $14)
            and (not $15 or coalesce(m.reason <> 'discarded', m.state = 'dead') and not {has_only_waited})
            and (not $16 or m.available_at > now())
            and ($13::text is null or length($13) >= 8 and right(m.id::text, length($13)) = $13 or 0 < strpos(
                {replace_calls}lower(concat_ws(
                    chr(10), m.key, m.dedup_key, m.headers, m.last_error,
                    case when pg_typeof(m.payload) <> 'bytea'::regtype then m.payload::text
                        -- Only valid UTF-8 can be converted without an error.
                        when getdatabaseencoding() = 'UTF8' and encode(m.payload::text::bytea, 'hex') ~ (
                            '^(?:0[^0]|[1-7].|(?:c[^01]|d.|e0[ab].|ed[89].|(?:e[^0d]|f0[9ab].|f[1-3][89ab].|f48.)[89ab].)[89ab].)*$'
                        ) then convert_from(m.payload::text::bytea, 'UTF8')
                        else encode(m.payload::text::bytea, 'escape')
                    end
                ) collate "C"){replace_arguments},
                $13
            ))
        ) is true as matches
    from (
        select
            s.ctid as tid, s.id, s.state, s.topic, s.key, s.dedup_key, s.reason, s.last_error, s.headers, s.payload,
            s.available_at, s.attempts
        from {table} as s
        where s.id between $5 and $6
            and (not $23 or s.key = any ($22) and s.topic like '%/@endpoints')
            and (
                $3
                or (
                    $4 && '{pending,processing}' and s.state in ('pending', 'processing') and s.state = any ($4)
                    or 'held' = any ($4) and s.state = 'held'
                )
                    and ($7::bigint is null or s.created_at >= to_timestamp($7 / 1e3) and s.created_at < to_timestamp($8 / 1e3))
                or 'dead' = any ($4) and s.state = 'dead'
                    and ($7 is null or s.dead_at >= to_timestamp($7 / 1e3) and s.dead_at < to_timestamp($8 / 1e3))
                or 'delivered' = any ($4) and s.state = 'delivered'
                    and (not $18 or s.key = any ($19::text[]) and s.key is not null)
                    and ($7 is null or s.delivered_at >= to_timestamp($7 / 1e3) and s.delivered_at < to_timestamp($8 / 1e3))
            )
        order by s.id {direction}
        limit $1 + 1
    ) as m
) as e
where e.matches or e.place >= $1
order by e.id {direction}
limit $2 + 2
