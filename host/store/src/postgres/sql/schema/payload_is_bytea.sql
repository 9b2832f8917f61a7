-- Whether an adopted table keeps its payloads as bytea, to which JSON has no cast.
select pg_typeof((null::{table}).payload) = 'bytea'::regtype
