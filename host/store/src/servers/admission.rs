//! Decides whether a statement may use one of a server's connections now. It does no I/O.
//!
//! A statement that hangs keeps its connection until its timeout. So outboxes are isolated from
//! each other by limits: no outbox, no database and no class of statement may take so many
//! connections that the others have to wait.
//!
//! A *slot* is the right to use one connection. `budget.rs` queues the requests that are not
//! admitted yet.

/// The kind of statement that asks for a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Class {
    /// Settles and lease renewals. They go first, and a quarter of the connections is reserved for
    /// them.
    Settle,
    Claim,
    Checkpoint,
    /// Maintenance and operators' commands.
    Admin,
    Poll,
    /// A listener, which keeps its connection.
    Listen,
    /// A migration, which may take a minute.
    Migrate,
    /// Vacuums, and statements of an outbox whose previous statement was slow. No matter how many
    /// outboxes are locked, they then only wait for each other.
    Slow,
    /// The first health check of a database (`pool/check.rs`).
    Check,
    /// The health check of a database that has failed to respond once.
    Recheck,
    /// The health check of a database that has failed to respond several times in a row. No matter
    /// how many databases hang, they only wait for each other.
    Unresponsive,
}

/// A request for a connection, with the IDs of its database and its outbox.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Request {
    pub(crate) class: Class,
    pub(crate) database: u64,
    pub(crate) outbox: u64,
}

/// How many of `slots` connections may be used for anything but settles.
fn unreserved(slots: usize) -> usize {
    slots - slots.div_ceil(4)
}

/// How many of `slots` connections may listen: a third of the unreserved ones.
pub(crate) fn listeners_max(slots: usize) -> usize {
    unreserved(slots) / 3
}

/// Whether `request` gets one of `slots` connections, given the requests that are already `active`.
pub(crate) fn admits(slots: usize, active: &[Request], request: Request) -> bool {
    if active.len() >= slots {
        return false;
    }
    // Settles compete only with other settles, and all other statements only with each other. Count
    // the competing requests, and how many of them share this one's class, database and outbox.
    let is_settle = request.class == Class::Settle;
    let mut listeners = 0;
    let mut competing = 0;
    let mut same_class = 0;
    let mut same_database = 0;
    let mut same_outbox = 0;
    for other in active {
        if other.class == Class::Listen {
            listeners += 1;
        } else if (other.class == Class::Settle) == is_settle {
            competing += 1;
            same_class += usize::from(other.class == request.class);
            same_database += usize::from(other.database == request.database);
            same_outbox += usize::from(other.outbox == request.outbox);
        }
    }
    if is_settle {
        // Settles may use any free slot, but one database gets at most half, and one outbox a
        // sixth.
        let database_max = slots.div_ceil(2);
        let outbox_max = (slots / 6).max(1);
        return same_database < database_max && same_outbox < outbox_max;
    }
    // The other statements share the unreserved slots that no listener holds. Only claims may fill
    // them all. One database gets at most three quarters of them, and one outbox half.
    let available = unreserved(slots).saturating_sub(listeners);
    let class_max = match request.class {
        Class::Claim => available,
        Class::Check => (available / 3).max(1),
        _ => (unreserved(slots) / 4).max(1),
    };
    let database_max = available - available / 4;
    let outbox_max = (available / 2).max(1);
    competing < available
        && same_class < class_max
        && same_database < database_max
        && same_outbox < outbox_max
}

#[cfg(test)]
mod tests {
    use super::*;

    const CLASSES: [Class; 6] =
        [Class::Slow, Class::Admin, Class::Poll, Class::Checkpoint, Class::Claim, Class::Settle];

    /// Starts with the most listeners allowed, and then grants each request as often as it is
    /// admitted. Returns the active requests.
    fn fill_slots(slots: usize, requests: impl Iterator<Item = Request>) -> Vec<Request> {
        let listener = |database| Request { class: Class::Listen, database, outbox: database };
        let mut active: Vec<Request> = (1000..).take(listeners_max(slots)).map(listener).collect();
        for request in requests {
            while admits(slots, &active, request) {
                active.push(request);
            }
        }
        active
    }

    fn request_for(class: Class, database: u64, outbox: u64) -> Request {
        Request { class, database, outbox }
    }

    #[test]
    fn a_settle_is_admitted_whatever_else_is_stuck() {
        for slots in 3..60 {
            let others = (0..100).flat_map(|id| {
                CLASSES.into_iter().take(5).map(move |class| request_for(class, id, id))
            });

            assert!(
                admits(slots, &fill_slots(slots, others), request_for(Class::Settle, 0, 0)),
                "{slots}"
            );
        }
    }

    #[test]
    fn one_stuck_outbox_leaves_room_for_another() {
        for slots in 3..60 {
            let active =
                fill_slots(slots, CLASSES.into_iter().map(|class| request_for(class, 0, 0)));

            assert!(admits(slots, &active, request_for(Class::Claim, 0, 1)), "{slots}");
            assert!(admits(slots, &active, request_for(Class::Settle, 0, 1)), "{slots}");
        }
    }

    #[test]
    fn the_claims_of_one_stuck_database_leave_room_for_another() {
        for slots in 9..60 {
            let active =
                fill_slots(slots, (0..100).map(|outbox| request_for(Class::Claim, 0, outbox)));

            assert!(admits(slots, &active, request_for(Class::Claim, 1, 100)), "{slots}");
        }
    }

    #[test]
    fn any_number_of_slow_outboxes_leaves_room_for_claims() {
        for slots in 3..60 {
            let active = fill_slots(slots, (0..100).map(|id| request_for(Class::Slow, id, id)));

            assert!(admits(slots, &active, request_for(Class::Claim, 0, 100)), "{slots}");
        }
    }

    #[test]
    fn any_number_of_unresponsive_databases_leaves_room_for_claims_and_new_databases() {
        for slots in 3..60 {
            let active =
                fill_slots(slots, (0..100).map(|id| request_for(Class::Unresponsive, id, id)));

            assert!(admits(slots, &active, request_for(Class::Claim, 100, 100)), "{slots}");
            assert!(admits(slots, &active, request_for(Class::Check, 100, 100)), "{slots}");
        }
    }

    #[test]
    fn no_more_than_the_slots_are_granted() {
        for slots in 3..60 {
            let all = (0..100).flat_map(|id| CLASSES.map(|class| request_for(class, id, id)));

            assert_eq!(fill_slots(slots, all).len(), slots);
        }
    }
}
