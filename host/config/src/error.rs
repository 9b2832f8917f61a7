//! The error for an invalid configuration or command line. A command that fails with it exits with
//! code 2.

use std::fmt;

use outboxd_base::toml_reader::ConfigError;

/// All errors in the configuration or on the command line. Each is shown on its own line.
#[derive(Debug)]
pub struct WrongSettings(pub Vec<ConfigError>);

impl WrongSettings {
    /// Creates a single error about the command line.
    pub fn one(message: impl fmt::Display) -> anyhow::Error {
        WrongSettings::of(&"outboxd", message)
    }

    /// Creates a single error about a setting. `from` names the flag, variable or file that set it.
    pub fn of(from: &dyn fmt::Display, message: impl fmt::Display) -> anyhow::Error {
        let error = ConfigError {
            file: from.to_string(),
            line: 0,
            key: String::new(),
            message: message.to_string(),
        };
        WrongSettings(vec![error]).into()
    }
}

impl fmt::Display for WrongSettings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let lines: Vec<String> = self.0.iter().map(ToString::to_string).collect();
        f.write_str(&lines.join("\n"))
    }
}

impl std::error::Error for WrongSettings {}
