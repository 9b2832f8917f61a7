//! Records where a setting came from, so that errors can name the flag, variable or line.

use std::fmt;

use outboxd_base::toml_reader::Reader;

use super::environment::Environment;

const DEFAULT: &str = "the default";

/// Origin of a setting, as errors name it: `--database`, `DATABASE_URL` or `outboxd.toml:3`.
#[derive(Clone)]
pub struct Source(String);

impl Source {
    /// Finds the origin of the setting `key`. `given` is its value from a flag or a variable, which
    /// wins over the file.
    pub(super) fn of(
        key: &str,
        given: Option<&str>,
        reader: &Reader,
        environment: &Environment,
    ) -> Source {
        let variable = format!("OUTBOXD_{}", key.to_uppercase());
        Source(match given {
            // Clap passes flags and variables alike, so an equal value counts as the variable's.
            Some(value) if environment.get(&variable).is_some_and(|other| other == value) => {
                variable
            }
            Some(_) => format!("--{key}"),
            None if reader.has(key) => reader.place(key),
            None => DEFAULT.into(),
        })
    }

    pub fn is_default(&self) -> bool {
        self.0 == DEFAULT
    }

    /// The line of `key` in the file.
    pub(super) fn key(reader: &Reader, key: &str) -> Source {
        Source(reader.place(key))
    }

    pub(super) fn variable(name: &str) -> Source {
        Source(name.into())
    }
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// Leaves out the origin, so that tests can compare the `Debug` output of configurations that were
/// read from different places.
impl fmt::Debug for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Source")
    }
}
