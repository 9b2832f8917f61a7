//! How many messages an instance serves.

/// A built-in plugin's instance that a large message has grown beyond this is not kept.
const BUILT_IN_BYTES_MAX: usize = 2 << 20;

/// The sizes of an instance's memory, which never shrinks. Bytes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct MemorySizes {
    pub(crate) at_start: usize,
    /// This includes what the guest sets up only once.
    pub(crate) after_first_call: usize,
    pub(crate) now: usize,
    pub(crate) limit: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reuse {
    /// The manifest's `instances.reuse`. The guest may remember earlier messages.
    Configured(u32),
    /// The default of a built-in plugin that keeps nothing between calls.
    Stateless,
}

impl Reuse {
    /// Returns the most messages that one instance serves.
    pub(crate) fn messages(self) -> u32 {
        match self {
            Reuse::Configured(messages) => messages,
            Reuse::Stateless => 1000,
        }
    }

    /// Returns whether an instance has grown too much for another message. The host can't tell free
    /// memory from a leak, so that message must fit even if all of the growth is lost.
    pub(crate) fn has_grown(self, sizes: MemorySizes) -> bool {
        let MemorySizes { at_start, after_first_call, now, limit } = sizes;
        let room = limit.saturating_sub(after_first_call);
        (self == Reuse::Stateless && now > BUILT_IN_BYTES_MAX)
            || after_first_call - at_start > room
            || now - after_first_call > room / 8
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_growth_ends_an_instances_reuse() {
        for (mib, has_grown) in [
            ([20, 21, 25], false),
            ([20, 21, 27], true),
            ([58, 59, 59], false),
            ([2, 30, 31], false),
            ([2, 40, 40], true),
        ] {
            let [at_start, after_first_call, now] = mib.map(|size| size << 20);
            let sizes = MemorySizes { at_start, after_first_call, now, limit: 64 << 20 };

            assert_eq!(Reuse::Configured(100).has_grown(sizes), has_grown, "{mib:?}");
        }
    }
}
