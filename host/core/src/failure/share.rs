//! Keeps retries from taking the slots of first attempts, in a plugin, a destination or a key. [`RetryShare`] divides the slots
//! that are about to be filled, and [`SlotUse`] decides which calls start.

/// Which due messages a claim takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pick {
    /// Any, oldest due first. If a key's retries and first attempts compete for its odd slot, the flag decides.
    Any { favors_retries: bool },
    /// Only those with which no plugin has been called.
    FirstAttempts,
}

impl Pick {
    pub const OLDEST: Pick = Pick::Any { favors_retries: true };
}

/// Returns how many of these slots retries may use at once. They may hang, and a new message must still find a free one.
pub fn retry_slots(slots: usize) -> usize {
    slots - (slots / 4).max(usize::from(slots > 1))
}

/// A number of slots, and how many of them run retries.
#[derive(Clone, Copy, Debug)]
pub struct SlotUse {
    pub slots: usize,
    pub retries: usize,
}

impl SlotUse {
    /// Returns how many more retries may start, given free slots.
    pub fn retry_room(self) -> usize {
        retry_slots(self.slots).saturating_sub(self.retries)
    }

    /// Returns how many retries are beyond their share, because the slots were lowered after they had started.
    pub fn excess_retries(self) -> usize {
        self.retries.saturating_sub(retry_slots(self.slots))
    }
}

/// How many of the messages of a claim may be retries.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RetryShare {
    /// While first attempts wait: up to half of the plugin's slots.
    pub contended: usize,
    /// While none do: up to three quarters.
    pub spare: usize,
}

impl RetryShare {
    /// The plugin has `held` messages, of which `retries` are retries, and claims `slots` more. `round` counts its
    /// claims, so that an odd slot goes to each kind in turn.
    pub fn of(held: usize, retries: usize, slots: usize, round: usize) -> RetryShare {
        let all = held + slots;
        let room = |share: usize| share.saturating_sub(retries).min(slots);
        RetryShare { contended: room((all + round % 2) / 2), spare: room(retry_slots(all)) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retries_get_half_of_the_slots_or_three_quarters_if_nothing_else_waits() {
        let share = |held, retries, slots, round| {
            let RetryShare { contended, spare } = RetryShare::of(held, retries, slots, round);
            (contended, spare)
        };

        assert_eq!([share(0, 0, 16, 0), share(10, 8, 6, 0), share(12, 12, 4, 0)], [(8, 12), (0, 4), (0, 0)]);
        assert_eq!([share(0, 0, 1, 0), share(0, 0, 1, 1)], [(0, 1), (1, 1)]);
    }
}
