-- Ends the pause of topic $1.
-- MySQL has its own version.
delete from {control_everywhere} as c
where c.topic = {$1}
    and c.key = ''
    and c.paused_at is not null
