//! What a call depends on, such as an HTTP origin, a credential or a broker.
//!
//! Failures are counted for each dependency, so an outage of one doesn't slow the messages that
//! don't use it.

use std::fmt::{self, Write};

use serde::{Deserialize, Serialize};

/// Something that many messages of a plugin need, and that can fail for all of them.
///
/// It is stored as a hash of its name, because a name could contain a secret. The hash is the same
/// on every relay. A collision only makes some retries early or late.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct Dependency(u32);

impl Dependency {
    /// The plugin's own code and settings.
    pub const PLUGIN: Dependency = Dependency(0);

    /// The message's own content. The success of another message never counts as a recovery of this
    /// cause.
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

    /// Derives a narrower dependency from this one, such as one path of an origin.
    pub(crate) fn part(self, name: &str) -> Dependency {
        let mut hash = Fnv1a(self.0);
        // Hashing cannot fail.
        let _ = hash.write_str(" ").and_then(|()| hash.write_str(name));
        Dependency(hash.0)
    }

    /// Combines two dependencies into one, such as an origin and the credential that is used for
    /// it.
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

/// The 32-bit FNV-1a hash. It implements `Write`, so that a name is hashed without allocating.
struct Fnv1a(u32);

impl Write for Fnv1a {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        self.0 = text
            .bytes()
            .fold(self.0, |hash, byte| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193));
        Ok(())
    }
}

/// The dependencies that one call has used.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Contacts(Vec<Dependency>);

impl Contacts {
    /// Records that the call has used `dependency`, and moves it to the end of the list.
    pub fn add(&mut self, dependency: Dependency) {
        self.0.retain(|known| *known != dependency);
        self.0.push(dependency);
    }

    /// Returns the likely cause of a failed call: the dependency that it used last, or else the
    /// plugin itself.
    pub fn cause(&self) -> Dependency {
        self.0.last().copied().unwrap_or(Dependency::PLUGIN)
    }

    /// Returns every dependency that the call has used, including the plugin. If the call has
    /// succeeded, all of them work.
    pub fn all(&self) -> impl Iterator<Item = Dependency> {
        self.0.iter().copied().chain([Dependency::PLUGIN])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failure_is_attributed_to_the_last_contact_or_else_the_plugin() {
        let api = Dependency::origin(&"https://api.example.com");
        let token = Dependency::credential("api");
        let mut contacts = Contacts::default();
        assert_eq!(contacts.cause(), Dependency::PLUGIN);

        [token, api, token].into_iter().for_each(|dependency| contacts.add(dependency));

        assert_eq!(contacts.cause(), token);
        assert_eq!(Vec::from_iter(contacts.all()), [api, token, Dependency::PLUGIN]);
        assert_ne!(token, Dependency::broker("api"));
    }
}
