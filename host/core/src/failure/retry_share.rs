//! Keeps retries from taking all slots of a plugin, a destination or a key.
//!
//! Retries may hang, and a new message must still find a free slot. [`RetryShare`] limits how many
//! retries are claimed, and [`SlotUse`] limits how many of them run.

/// Which due messages a claim takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pick {
    /// Any message, in the order in which they became due. A key's slots are split evenly between
    /// retries and first attempts. If one slot is left over, `favors_retries` decides who gets it.
    Any { favors_retries: bool },
    /// Only messages that have never been passed to a plugin.
    FirstAttempts,
}

impl Pick {
    /// The oldest due messages, whether they are retries or not.
    pub const OLDEST: Pick = Pick::Any { favors_retries: true };
}

/// Returns how many of `slots` retries may use at once: about three quarters. At least one slot is
/// left for first attempts, unless there is only one.
pub fn retry_slots(slots: usize) -> usize {
    let for_first_attempts = if slots > 1 { (slots / 4).max(1) } else { 0 };
    slots - for_first_attempts
}

/// A number of slots, and how many of them run retries.
#[derive(Clone, Copy, Debug)]
pub struct SlotUse {
    pub slots: usize,
    pub retries: usize,
}

impl SlotUse {
    /// Returns how many more retries may start, provided that there are free slots.
    pub fn retry_room(self) -> usize {
        retry_slots(self.slots).saturating_sub(self.retries)
    }

    /// Returns how many running retries exceed their share. That happens if the number of slots was
    /// lowered after they started.
    pub fn excess_retries(self) -> usize {
        self.retries.saturating_sub(retry_slots(self.slots))
    }
}

/// How many of the messages of a claim may be retries.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RetryShare {
    /// The limit while first attempts are waiting. It keeps retries within half of the slots.
    pub contended: usize,
    /// The limit while no first attempts are waiting. It keeps retries within three quarters.
    pub spare: usize,
}

impl RetryShare {
    /// Computes the limits for a claim of `claim_size` messages. The plugin already has `claimed`
    /// messages, of which `retries` are retries.
    ///
    /// `round` counts the plugin's claims. If the total is odd, the extra slot goes to retries in
    /// odd rounds and to first attempts in even ones.
    pub fn of(claimed: usize, retries: usize, claim_size: usize, round: usize) -> RetryShare {
        let total = claimed + claim_size;
        let room = |share: usize| share.saturating_sub(retries).min(claim_size);
        let half = (total + round % 2) / 2;
        RetryShare { contended: room(half), spare: room(retry_slots(total)) }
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

        assert_eq!(
            [share(0, 0, 16, 0), share(10, 8, 6, 0), share(12, 12, 4, 0)],
            [(8, 12), (0, 4), (0, 0)]
        );
        assert_eq!([share(0, 0, 1, 0), share(0, 0, 1, 1)], [(0, 1), (1, 1)]);
    }
}
