//! A macro that implements sqlx's `FromRow`, by reading each field from the column with its name.
//!
//! sqlx's derive macro is not used. It makes Cargo build sqlx, both drivers and SQLite a second
//! time for the procedural macro, which adds two minutes to a first build.

/// Declares the struct inside, and implements `FromRow` for it. The struct may use two extensions:
///
/// - `field: Type = value,` gives a default for a column that some statements don't return.
/// - `..field: Type,` as the first field embeds another row type, which is read from the same row.
macro_rules! from_row {
    (
        $(#[$attribute:meta])*
        $visibility:vis struct $name:ident $(<$generic:ident>)? {
            $(..$embedded:ident: $embedded_type:ty,)?
            $($(#[$field_attribute:meta])* $field_visibility:vis $field:ident: $type:ty $(= $fallback:expr)?,)*
        }
    ) => {
        $(#[$attribute])*
        $visibility struct $name $(<$generic>)? {
            $($embedded: $embedded_type,)?
            $($(#[$field_attribute])* $field_visibility $field: $type,)*
        }

        impl<'r, R: sqlx::Row, $($generic)?> sqlx::FromRow<'r, R> for $name $(<$generic>)?
        where
            &'static str: sqlx::ColumnIndex<R>,
            $($embedded_type: sqlx::FromRow<'r, R>,)?
            $($type: sqlx::Decode<'r, R::Database> + sqlx::Type<R::Database>,)*
        {
            fn from_row(row: &'r R) -> sqlx::Result<Self> {
                Ok($name {
                    $($embedded: sqlx::FromRow::from_row(row)?,)?
                    $($field: match row.try_get(stringify!($field)) {
                        $(Err(sqlx::Error::ColumnNotFound(_)) => $fallback,)?
                        value => value?,
                    },)*
                })
            }
        }
    };
}
pub(crate) use from_row;
