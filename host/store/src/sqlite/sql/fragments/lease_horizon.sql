-- No index finds messages in flight by key, since it would slow down claims. Their due time is the end of their lease, which
-- is at most five minutes away unless a relay has recorded a longer one.
(
    select case count(*) when 0 then {now_ms} + 300000 else 9e18 end
    from {control_unqualified} as c
    where c.topic = '' and c.key = 'long lease'
)
