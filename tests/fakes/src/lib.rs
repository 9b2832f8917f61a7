//! Stand-ins for the database and the plugins, which unit tests and simulations share.

mod memory;
mod plugins;
mod shortcuts;
mod unaudited;

pub use self::memory::{MemoryCancelled, MemoryMessage, MemoryStore};
pub use self::plugins::{NoPlugins, Routes, plugins, unpaced};
pub use self::shortcuts::Shortcuts;
pub use self::unaudited::Unaudited;
