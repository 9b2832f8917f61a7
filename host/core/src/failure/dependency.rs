//! What a call depends on, and so how far its failure reaches.

use std::fmt::{self, Write};

use serde::{Deserialize, Serialize};

/// Something that many messages of a plugin need, and that can fail for all of them.
///
/// It is a hash of the name, which is the same on every relay. A name could contain a secret, and a collision only
/// makes some retries early or late.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Dependency(u32);

impl Dependency {
    /// The plugin's own code and settings.
    pub const PLUGIN: Dependency = Dependency(0);

    /// The message's own content. No success shows that this has recovered.
    #[doc(hidden)]
    pub const MESSAGE: Dependency = Dependency(1);

    /// The scheme, host and port of a URL.
    pub fn origin(origin: &impl fmt::Display) -> Dependency {
        Dependency::named(format_args!("origin {origin}"))
    }

    pub fn credential(name: &str) -> Dependency {
        Dependency::named(format_args!("credential {name}"))
    }

    pub fn broker(name: &str) -> Dependency {
        Dependency::named(format_args!("broker {name}"))
    }

    /// A customer endpoint. Many of them may share an origin.
    pub fn endpoint(id: &str) -> Dependency {
        Dependency::named(format_args!("endpoint {id}"))
    }

    /// Returns a part of this one, such as a path of an origin.
    pub(crate) fn part(self, name: &str) -> Dependency {
        let mut hash = Fnv1a(self.0);
        // Hashing cannot fail.
        let _ = hash.write_str(" ").and_then(|()| hash.write_str(name));
        Dependency(hash.0)
    }

    /// Returns the combination of two.
    pub(crate) fn with(self, other: Dependency) -> Dependency {
        Dependency(self.0.rotate_left(5) ^ other.0)
    }

    fn named(name: fmt::Arguments<'_>) -> Dependency {
        let mut hash = Fnv1a(0x811c_9dc5);
        // Hashing cannot fail.
        let _ = hash.write_fmt(name);
        Dependency(hash.0)
    }
}

struct Fnv1a(u32);

impl Write for Fnv1a {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        self.0 = text.bytes().fold(self.0, |hash, byte| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193));
        Ok(())
    }
}

/// What a program's own handler reports about a call beside its outcome.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CallDetails {
    pub contacts: Contacts,
    /// The handler's last log lines, redacted. A call that succeeded has at most a warning.
    pub log: Option<String>,
}

/// The dependencies that one call has used.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Contacts(Vec<Dependency>);

impl Contacts {
    /// Records a use, which becomes the last one.
    pub fn add(&mut self, dependency: Dependency) {
        self.0.retain(|known| *known != dependency);
        self.0.push(dependency);
    }

    /// Returns the likely cause if the call has failed: what it used last.
    pub fn cause(&self) -> Dependency {
        self.0.last().copied().unwrap_or(Dependency::PLUGIN)
    }

    /// Returns everything that works if the call has succeeded.
    pub fn all(&self) -> impl Iterator<Item = Dependency> {
        self.0.iter().copied().chain([Dependency::PLUGIN])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failure_is_attributed_to_the_last_contact_or_else_the_plugin() {
        let (api, token) = (Dependency::origin(&"https://api.example.com"), Dependency::credential("api"));
        let mut contacts = Contacts::default();
        assert_eq!(contacts.cause(), Dependency::PLUGIN);

        [token, api, token].into_iter().for_each(|dependency| contacts.add(dependency));

        assert_eq!(contacts.cause(), token);
        assert_eq!(Vec::from_iter(contacts.all()), [api, token, Dependency::PLUGIN]);
        assert_ne!(token, Dependency::broker("api"));
    }
}
