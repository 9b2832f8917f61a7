//! Turns a machine's limits into what a relay may use.

use std::fmt;
use std::time::Duration;

use super::Shortage;

const MIB: u64 = 1 << 20;
const GIB: u64 = 1 << 30;

/// With automatic concurrency, the most calls of all plugins together.
pub const AUTOMATIC_CALLS_MAX: usize = 1000;

/// Each unit of `threads` starts two and a half threads, whose stacks and allocator caches take
/// about 3 MiB, and more after large bodies. This keeps them to a small part of the memory.
const MEMORY_PER_THREAD: u64 = 64 * MIB;
/// glibc reserves 64 MiB of address space for each of those threads.
const ADDRESS_SPACE_PER_THREAD: u64 = 168 * MIB;
/// Those threads get about a third of the processes. The others are for the compiler, for helper
/// threads, and for the clients of databases and brokers.
const PROCESSES_PER_THREAD: u64 = 8;
/// With fewer, a relay may run, but can't always start its compiler.
const PROCESSES_MIN: u64 = 40;

/// Each of the compiler's threads reserves 64 MiB of its 4 GiB of address space.
const COMPILER_THREADS_MAX: usize = 8;
/// More threads need more memory: Python takes 395 MiB with one, and 439 MiB with two.
const MEMORY_PER_COMPILER_THREAD: u64 = 256 * MIB;

/// An instance reserves 4 GiB for its memory, with guard regions and a stack.
const ADDRESS_SPACE_PER_INSTANCE: u64 = 4 * GIB + 80 * MIB;
/// For the binary, its heap and compiled plugins.
const ADDRESS_SPACE_OF_RELAY: u64 = 2 * GIB;

/// What a process may use. `None` is a limit that doesn't exist, or that can't be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Machine {
    pub cores: usize,
    /// Bytes.
    pub memory: Option<u64>,
    /// Processes and threads together.
    pub processes: Option<u64>,
    pub open_files: Option<u64>,
    /// Bytes.
    pub address_space: Option<u64>,
}

/// The explicit settings, which win over the machine's limits. `None` means automatic.
#[derive(Clone, Copy, Debug, Default)]
pub struct Requested {
    pub threads: Option<usize>,
    pub calls: Option<usize>,
}

/// What a relay uses of its machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Budget {
    pub machine: Machine,
    /// The size of each of the two main thread pools for plugins.
    pub threads: Allowance,
    pub compiler_threads: usize,
    /// The most threads for work that blocks, such as reading files, or one plugin's DNS lookups.
    pub helper_threads: usize,
    /// The most concurrent calls of all plugins.
    pub calls: Allowance,
    /// At this many instances, the idle ones are dropped to free address space.
    pub instances: usize,
    /// The most HTTP connections of plugins, whether idle or in use.
    pub connections: usize,
    pub memory: MemoryBudget,
}

/// A number that is either set or derived from the machine's limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Allowance {
    pub value: usize,
    /// The limit that keeps the number from being higher, or that an explicit setting exceeds.
    pub limited_by: Option<Shortage>,
    /// What that limit allows. It is below `value` only if a setting exceeds it.
    pub fits: usize,
}

/// How the memory is divided. [`super::Ledger`] applies it. All fields are bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemoryBudget {
    /// The machine's limit.
    pub limit: u64,
    /// What all calls may hold before further ones wait.
    pub calls: u64,
    /// Calls also wait if they would leave less than this free. It is for the calls that must go
    /// first, and has room for one with the default limits unless the machine is very small.
    pub reserve: u64,
    /// What stays free for the relay's own work and code, which the kernel would otherwise keep
    /// evicting and reading again. The compiler is stopped if less is left.
    pub margin: u64,
}

impl Budget {
    pub fn of(machine: Machine, requested: Requested) -> Budget {
        let Machine { cores, memory, processes, open_files, address_space } = machine;
        let threads = Allowance::choose(
            requested.threads,
            cores,
            [
                (Shortage::Memory, count(memory, MEMORY_PER_THREAD)),
                (Shortage::Processes, count(processes, PROCESSES_PER_THREAD)),
                // Threads get a sixteenth of it.
                (Shortage::AddressSpace, count(address_space, 16 * ADDRESS_SPACE_PER_THREAD)),
            ],
        );
        let compiler_threads = (threads.value.min(cores))
            .min(count(memory, MEMORY_PER_COMPILER_THREAD))
            .min(COMPILER_THREADS_MAX);

        let overhead = ADDRESS_SPACE_OF_RELAY + threads.value as u64 * ADDRESS_SPACE_PER_THREAD;
        let for_instances = address_space.map(|bytes| bytes.saturating_sub(overhead));
        let room = count(for_instances, ADDRESS_SPACE_PER_INSTANCE);
        // The rest is for instances that check a new version, and those that are being dropped.
        let instances = room - (room / 4).min(16);
        // The other files are for databases, brokers, the admin address and DNS lookups.
        let for_connections = open_files.map(|files| files - (128 + files / 8).min(files / 2));
        let connections = count(for_connections, 1);
        let calls = Allowance::choose(
            requested.calls,
            AUTOMATIC_CALLS_MAX,
            [
                // A call's messages may go out in several batches, which take half as many again.
                (Shortage::AddressSpace, instances - instances / 3),
                (Shortage::OpenFiles, connections),
            ],
        );
        Budget {
            machine,
            threads,
            compiler_threads: compiler_threads.max(1),
            helper_threads: count(processes, PROCESSES_PER_THREAD).clamp(4, 512),
            calls,
            instances,
            connections,
            memory: MemoryBudget::of(memory.unwrap_or(u64::MAX >> 2)),
        }
    }

    /// Describes each limit that lowers the threads or the calls, or that a setting exceeds.
    pub fn constraints(&self) -> Vec<Constraint> {
        let allowances = [
            (self.threads, "thread", "relay.threads"),
            (self.calls, "concurrent call", "relay.concurrency"),
        ];
        let constraint = |(allowance, unit, key): (Allowance, &str, &str)| {
            let Allowance { value, limited_by, fits } = allowance;
            let limit = limited_by?;
            let is_exceeded = value > fits;
            let plural = if fits == 1 { "" } else { "s" };
            let room = format!("the limit of {limit} leaves room for {fits} {unit}{plural}");
            let (found, advice) = if is_exceeded {
                (
                    format!("{key} is {value}, but {room}"),
                    format!("lower it, or {}", limit.advice()),
                )
            } else {
                (room, format!("for more, {}", limit.advice()))
            };
            Some(Constraint { found, advice, is_exceeded })
        };
        let mut constraints: Vec<_> = allowances.into_iter().filter_map(constraint).collect();
        let needed = ADDRESS_SPACE_OF_RELAY + ADDRESS_SPACE_PER_INSTANCE;
        if self.machine.address_space.is_some_and(|limit| limit < needed) {
            constraints.push(Constraint {
                found: format!(
                    "the limit of address space leaves no room for a plugin, which needs {} GiB",
                    needed.div_ceil(GIB)
                ),
                advice: Shortage::AddressSpace.advice().into(),
                is_exceeded: true,
            });
        }
        if self.machine.processes.is_some_and(|limit| limit < PROCESSES_MIN) {
            constraints.push(Constraint {
                found: format!(
                    "the limit of processes is below the {PROCESSES_MIN} that a relay and its compiler need"
                ),
                advice: Shortage::Processes.advice().into(),
                is_exceeded: true,
            });
        }
        // Beyond a mebibyte for each slot, only unusually large calls would wait.
        if self.memory.calls < self.calls.value as u64 * MIB {
            constraints.push(Constraint {
                found: format!(
                    "the limit of memory leaves {} MiB for calls, beyond which they wait",
                    self.memory.calls / MIB
                ),
                advice: format!("for more, {}", Shortage::Memory.advice()),
                is_exceeded: false,
            });
        }
        constraints
    }
}

/// A limit of the machine that matters to this relay.
#[derive(Debug, PartialEq, Eq)]
pub struct Constraint {
    pub found: String,
    pub advice: String,
    /// Whether a setting, or a single plugin, needs more than the limit allows.
    pub is_exceeded: bool,
}

/// Returns how many things of this size fit into a limit, and at least one.
fn count(limit: Option<u64>, size: u64) -> usize {
    // This is far more than any setting, and still a valid number of a semaphore's permits.
    const UNLIMITED: u64 = 1 << 24;
    limit.map_or(UNLIMITED, |limit| (limit / size).clamp(1, UNLIMITED)) as usize
}

impl Allowance {
    fn choose<const N: usize>(
        requested: Option<usize>,
        automatic: usize,
        limits: [(Shortage, usize); N],
    ) -> Allowance {
        let wanted = requested.unwrap_or(automatic).max(1);
        let tightest = limits.into_iter().min_by_key(|(_, fits)| *fits);
        match tightest.filter(|(_, fits)| *fits < wanted) {
            Some((limit, fits)) => {
                Allowance { value: requested.unwrap_or(fits), limited_by: Some(limit), fits }
            }
            None => Allowance { value: wanted, limited_by: None, fits: wanted },
        }
    }
}

impl MemoryBudget {
    fn of(limit: u64) -> MemoryBudget {
        MemoryBudget {
            limit,
            calls: limit / 2,
            reserve: (limit / 4).clamp((112 * MIB).min(limit / 2), 512 * MIB),
            margin: (limit / 16).min(64 * MIB),
        }
    }

    /// Returns the part of the reserve that claims and tiny calls leave free.
    pub(super) fn lower_reserve(self) -> u64 {
        self.reserve.midpoint(self.margin)
    }

    /// Returns what must be free for a claim of one message. Claims and results ask for no memory,
    /// and SQLite copies a large row several times.
    pub(super) fn left_for_claims(self) -> u64 {
        self.margin * 3 / 2
    }

    /// Returns how long a measurement stays useful if `spare` bytes may be taken without harm.
    /// Threads fill new memory at a few gigabytes per second.
    pub fn measure_again_after(spare: u64) -> Duration {
        Duration::from_micros(spare >> 12).clamp(Duration::from_millis(1), Duration::from_secs(1))
    }
}

/// One line with the machine's limits, and what the relay makes of them.
impl fmt::Display for Budget {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Machine { cores, memory, processes, open_files, address_space } = self.machine;
        write!(f, "{cores} {}", if cores == 1 { "core" } else { "cores" })?;
        // A process on a 64-bit machine normally has 128 TiB, which needs no mention.
        let low_address_space = address_space.filter(|bytes| *bytes < 16 << 40);
        for (limit, unit) in [
            (memory.map(|bytes| bytes / MIB), "MiB of memory"),
            (processes, "processes"),
            (open_files, "open files"),
            (low_address_space.map(|bytes| bytes / GIB), "GiB of address space"),
        ] {
            if let Some(limit) = limit {
                write!(f, ", {limit} {unit}")?;
            }
        }
        write!(
            f,
            "; threads: {}, compiler threads: {}, concurrent calls: {}",
            self.threads.value, self.compiler_threads, self.calls.value
        )?;
        match memory {
            Some(_) => write!(f, ", memory for calls: {} MiB", self.memory.calls / MIB),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::option;
    use proptest::prelude::*;

    use super::*;

    const UNLIMITED: Machine =
        Machine { cores: 2, memory: None, processes: None, open_files: None, address_space: None };

    fn automatic(machine: Machine) -> Budget {
        Budget::of(machine, Requested::default())
    }

    #[test]
    fn the_tightest_limit_decides() {
        use Shortage::*;
        let large = Machine { cores: 192, ..UNLIMITED };
        for (machine, threads, compiler_threads, calls) in [
            (UNLIMITED, (2, None), 2, (1000, None)),
            (Machine { cores: 1, ..UNLIMITED }, (1, None), 1, (1000, None)),
            (Machine { memory: Some(768 * GIB), ..large }, (192, None), 8, (1000, None)),
            (Machine { memory: Some(GIB), ..large }, (16, Some(Memory)), 4, (1000, None)),
            (Machine { memory: Some(128 * MIB), ..large }, (2, Some(Memory)), 1, (1000, None)),
            (Machine { processes: Some(100), ..large }, (12, Some(Processes)), 8, (1000, None)),
            (Machine { open_files: Some(1024), ..large }, (192, None), 8, (768, Some(OpenFiles))),
            (
                Machine { address_space: Some(512 * GIB), ..UNLIMITED },
                (2, None),
                2,
                (72, Some(AddressSpace)),
            ),
        ] {
            let budget = automatic(machine);

            assert_eq!((budget.threads.value, budget.threads.limited_by), threads, "{machine:?}");
            assert_eq!(budget.compiler_threads, compiler_threads, "{machine:?}");
            assert_eq!((budget.calls.value, budget.calls.limited_by), calls, "{machine:?}");
        }
    }

    #[test]
    fn an_address_space_without_room_for_one_instance_is_reported() {
        let exceeded = |gibibytes: u64| {
            let machine = Machine { address_space: Some(gibibytes * GIB), ..UNLIMITED };
            let constraints = Budget::of(machine, Requested::default()).constraints();
            constraints.into_iter().find(|constraint| constraint.is_exceeded).map(|it| it.found)
        };

        let found = "the limit of address space leaves no room for a plugin, which needs 7 GiB";
        assert_eq!([exceeded(3), exceeded(7)], [Some(found.into()), None]);
    }

    #[test]
    fn too_few_processes_for_the_compiler_are_reported() {
        let is_exceeded = |processes| {
            let machine = Machine { processes: Some(processes), ..UNLIMITED };
            automatic(machine).constraints().iter().any(|constraint| constraint.is_exceeded)
        };

        assert_eq!([20, 40].map(is_exceeded), [true, false]);
    }

    #[test]
    fn a_setting_wins_and_is_reported_if_it_does_not_fit() {
        let machine = Machine { memory: Some(256 * MIB), open_files: Some(1024), ..UNLIMITED };

        let fitting = Budget::of(machine, Requested { threads: Some(3), calls: Some(64) });
        let excessive = Budget::of(machine, Requested { threads: Some(32), calls: Some(900) });

        assert_eq!((fitting.threads.value, fitting.calls.value), (3, 64));
        assert_eq!(fitting.constraints(), []);
        assert_eq!((excessive.threads.value, excessive.calls.value), (32, 900));
        let constraints = excessive.constraints();
        assert_eq!(
            Vec::from_iter(constraints.iter().map(|it| it.is_exceeded)),
            [true, true, false]
        );
        assert_eq!(
            Vec::from_iter(constraints.iter().map(|constraint| &constraint.found)),
            [
                "relay.threads is 32, but the limit of memory leaves room for 4 threads",
                "relay.concurrency is 900, but the limit of open files leaves room for 768 concurrent calls",
                "the limit of memory leaves 128 MiB for calls, beyond which they wait"
            ]
        );
    }

    #[test]
    fn the_summary_leaves_out_absent_limits() {
        let machine = Machine { memory: Some(GIB), address_space: Some(128 << 40), ..UNLIMITED };

        assert_eq!(
            automatic(machine).to_string(),
            "2 cores, 1024 MiB of memory; threads: 2, compiler threads: 2, concurrent calls: 1000, memory for calls: 512 MiB"
        );
    }

    /// A number of any magnitude.
    fn limit() -> impl Strategy<Value = Option<u64>> {
        option::of((any::<u64>(), 0..64u32).prop_map(|(number, shift)| number >> shift))
    }

    proptest! {
        #[test]
        fn every_machine_can_make_a_call_and_no_limit_raises_anything(
            cores in 1..1000usize,
            memory in limit(),
            processes in limit(),
            open_files in limit(),
            address_space in limit(),
        ) {
            let numbers = |budget: Budget| {
                let Budget { threads, compiler_threads, calls, instances, connections, .. } = budget;
                [threads.value, compiler_threads, calls.value, instances, connections]
            };
            let budget = automatic(Machine { cores, memory, processes, open_files, address_space });
            let unlimited = automatic(Machine { cores, ..UNLIMITED });

            for (number, most) in numbers(budget).into_iter().zip(numbers(unlimited)) {
                prop_assert!((1..=most).contains(&number));
            }
            prop_assert!(budget.memory.calls + budget.memory.reserve <= budget.memory.limit);
            prop_assert!(budget.memory.margin <= budget.memory.reserve / 2);
        }
    }
}
