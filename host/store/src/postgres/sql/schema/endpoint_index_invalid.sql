-- Whether the index of endpoint deliveries is invalid. Returns no row if it is missing.
select not indisvalid
from pg_index
where indexrelid = to_regclass({endpoint_index_literal})
