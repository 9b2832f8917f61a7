//! Decodes text columns that may contain invalid UTF-8.

use sqlx::error::BoxDynError;
use sqlx::mysql::{MySqlTypeInfo, MySqlValueRef};
use sqlx::postgres::{PgTypeInfo, PgValueRef};
use sqlx::sqlite::{SqliteTypeInfo, SqliteValueRef};
use sqlx::{Decode, MySql, Postgres, Sqlite, Type};

/// Text of a database column, with invalid UTF-8 replaced. SQLite stores any bytes that a
/// producer's driver calls text, and so does a PostgreSQL whose encoding is SQL_ASCII; one such row
/// must not keep others from being read.
pub struct Text(pub String);

impl From<Text> for String {
    fn from(text: Text) -> Self {
        text.0
    }
}

impl Type<Postgres> for Text {
    fn type_info() -> PgTypeInfo {
        <String as Type<Postgres>>::type_info()
    }

    fn compatible(given: &PgTypeInfo) -> bool {
        <String as Type<Postgres>>::compatible(given)
    }
}

impl<'r> Decode<'r, Postgres> for Text {
    fn decode(value: PgValueRef<'r>) -> Result<Self, BoxDynError> {
        Ok(Text(String::from_utf8_lossy(value.as_bytes()?).into_owned()))
    }
}

impl Type<Sqlite> for Text {
    fn type_info() -> SqliteTypeInfo {
        <String as Type<Sqlite>>::type_info()
    }

    fn compatible(given: &SqliteTypeInfo) -> bool {
        <Vec<u8> as Type<Sqlite>>::compatible(given)
    }
}

impl<'r> Decode<'r, Sqlite> for Text {
    fn decode(value: SqliteValueRef<'r>) -> Result<Self, BoxDynError> {
        let bytes = <Vec<u8> as Decode<Sqlite>>::decode(value)?;
        Ok(Text(String::from_utf8_lossy(&bytes).into_owned()))
    }
}

impl Type<MySql> for Text {
    fn type_info() -> MySqlTypeInfo {
        <Vec<u8> as Type<MySql>>::type_info()
    }

    fn compatible(given: &MySqlTypeInfo) -> bool {
        <Vec<u8> as Type<MySql>>::compatible(given)
    }
}

impl<'r> Decode<'r, MySql> for Text {
    fn decode(value: MySqlValueRef<'r>) -> Result<Self, BoxDynError> {
        Ok(Text(String::from_utf8_lossy(<&[u8] as Decode<MySql>>::decode(value)?).into_owned()))
    }
}
