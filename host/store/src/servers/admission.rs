//! Decides whether a statement may use one of a server's connections now. Pure.
//!
//! A statement that has a connection keeps it until its timeout, so isolation has to come from limits: no outbox, no
//! database and no kind of statement may take so many that the others have to wait for it.

/// The kind of statement that asks for a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Class {
    /// Settles and lease renewals. They go first, and a quarter of the connections is only for them.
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
    /// Vacuums, and statements whose predecessor was slow. However many outboxes are locked, they then only
    /// wait for each other.
    Slow,
    /// The first check that a database responds.
    Check,
    /// The check of a database that has missed one.
    Recheck,
    /// The check of a database that has missed several. However many hang, they only wait for each other.
    Silent,
}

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

/// How many of `slots` connections may listen.
pub(crate) fn listeners_max(slots: usize) -> usize {
    unreserved(slots) / 3
}

/// Whether `request` gets one of `slots` connections while those of `held` are in use.
pub(crate) fn admits(slots: usize, held: &[Request], request: Request) -> bool {
    if held.len() >= slots {
        return false;
    }
    let is_settle = request.class == Class::Settle;
    let (mut listeners, mut rivals, mut of_class, mut of_database, mut of_outbox) = (0, 0, 0, 0, 0);
    for other in held {
        if other.class == Class::Listen {
            listeners += 1;
        } else if (other.class == Class::Settle) == is_settle {
            rivals += 1;
            of_class += usize::from(other.class == request.class);
            of_database += usize::from(other.database == request.database);
            of_outbox += usize::from(other.outbox == request.outbox);
        }
    }
    if is_settle {
        return of_database < slots.div_ceil(2) && of_outbox < (slots / 6).max(1);
    }
    let shared = unreserved(slots).saturating_sub(listeners);
    let class_max = match request.class {
        Class::Claim => shared,
        Class::Check => (shared / 3).max(1),
        _ => (unreserved(slots) / 4).max(1),
    };
    rivals < shared && of_class < class_max && of_database < shared - shared / 4 && of_outbox < (shared / 2).max(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    const CLASSES: [Class; 6] =
        [Class::Slow, Class::Admin, Class::Poll, Class::Checkpoint, Class::Claim, Class::Settle];

    /// Grants all that is admitted of `requests`, each as often as possible.
    fn filled(slots: usize, requests: impl Iterator<Item = Request>) -> Vec<Request> {
        let listener = |database| Request { class: Class::Listen, database, outbox: database };
        let mut held: Vec<Request> = (1000..).take(listeners_max(slots)).map(listener).collect();
        for request in requests {
            while admits(slots, &held, request) {
                held.push(request);
            }
        }
        held
    }

    fn of(class: Class, database: u64, outbox: u64) -> Request {
        Request { class, database, outbox }
    }

    #[test]
    fn a_settle_is_admitted_whatever_else_is_stuck() {
        for slots in 3..60 {
            let others = (0..100).flat_map(|one| CLASSES.into_iter().take(5).map(move |class| of(class, one, one)));

            assert!(admits(slots, &filled(slots, others), of(Class::Settle, 0, 0)), "{slots}");
        }
    }

    #[test]
    fn one_stuck_outbox_leaves_room_for_another() {
        for slots in 3..60 {
            let held = filled(slots, CLASSES.into_iter().map(|class| of(class, 0, 0)));

            assert!(admits(slots, &held, of(Class::Claim, 0, 1)), "{slots}");
            assert!(admits(slots, &held, of(Class::Settle, 0, 1)), "{slots}");
        }
    }

    #[test]
    fn the_claims_of_one_stuck_database_leave_room_for_another() {
        for slots in 9..60 {
            let held = filled(slots, (0..100).map(|outbox| of(Class::Claim, 0, outbox)));

            assert!(admits(slots, &held, of(Class::Claim, 1, 100)), "{slots}");
        }
    }

    #[test]
    fn any_number_of_slow_outboxes_leaves_room_for_claims() {
        for slots in 3..60 {
            let held = filled(slots, (0..100).map(|one| of(Class::Slow, one, one)));

            assert!(admits(slots, &held, of(Class::Claim, 0, 100)), "{slots}");
        }
    }

    #[test]
    fn any_number_of_silent_databases_leaves_room_for_claims_and_new_databases() {
        for slots in 3..60 {
            let held = filled(slots, (0..100).map(|one| of(Class::Silent, one, one)));

            assert!(admits(slots, &held, of(Class::Claim, 100, 100)), "{slots}");
            assert!(admits(slots, &held, of(Class::Check, 100, 100)), "{slots}");
        }
    }

    #[test]
    fn no_more_than_the_slots_are_granted() {
        for slots in 3..60 {
            let all = (0..100).flat_map(|one| CLASSES.map(|class| of(class, one, one)));

            assert_eq!(filled(slots, all).len(), slots);
        }
    }
}
