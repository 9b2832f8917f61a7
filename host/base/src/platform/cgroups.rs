//! Reads the limits of a process's control groups, of version 1 or 2, and how much memory they have
//! left. The limits of a group's ancestors apply too.

use std::fs;
use std::path::{Path, PathBuf};

/// Version 1 shows a number near 2^63 if there is no limit.
const UNLIMITED_MIN: u64 = 1 << 62;

/// The limits of one process.
pub(super) struct Limits {
    meminfo: PathBuf,
    status: PathBuf,
    /// The folders of the groups that it is in, of either version.
    memory_groups: Vec<PathBuf>,
    pids_groups: Vec<PathBuf>,
}

impl Limits {
    /// Finds this process's groups. `root` is `/`, except in tests.
    pub(super) fn find(root: &Path) -> Limits {
        let memberships = read(&root.join("proc/self/cgroup"));
        let folders = |controller: &str| {
            let mut folders = vec![];
            // A line is `ID:CONTROLLERS:PATH`, and has no controllers with version 2.
            for line in memberships.lines() {
                let [_, controllers, path] = line.splitn(3, ':').collect::<Vec<_>>()[..] else {
                    continue;
                };
                if controllers.is_empty() || controllers.split(',').any(|name| name == controller) {
                    let mount = root.join("sys/fs/cgroup").join(controllers);
                    // A container may see its own group at the top of the mount, under no name.
                    let ancestors = Path::new(path.trim_start_matches('/')).ancestors();
                    folders.extend(ancestors.map(|group| mount.join(group)));
                }
            }
            if folders.is_empty() {
                let mount = root.join("sys/fs/cgroup");
                folders = vec![mount.join(controller), mount];
            }
            folders.retain(|folder| folder.is_dir());
            folders
        };
        Limits {
            meminfo: root.join("proc/meminfo"),
            status: root.join("proc/self/status"),
            memory_groups: folders("memory"),
            pids_groups: folders("pids"),
        }
    }

    pub(super) fn processes(&self) -> Option<u64> {
        self.pids_groups.iter().filter_map(|group| number(group, "pids.max")).min()
    }

    /// Returns the machine's memory, or the lowest limit of a group if that is less. Bytes.
    pub(super) fn memory(&self) -> Option<u64> {
        let machine = kibibytes(&read(&self.meminfo), "MemTotal:");
        self.memory_groups.iter().filter_map(|group| memory_limit(group)).chain(machine).min()
    }

    /// Returns how many more bytes can be used before the kernel kills a process. Cached files
    /// count as free, and so does swap space that the groups may use.
    pub(super) fn memory_left(&self) -> Option<u64> {
        let meminfo = read(&self.meminfo);
        let mut left = kibibytes(&meminfo, "MemAvailable:");
        for group in &self.memory_groups {
            let Some(limit) = memory_limit(group) else { continue };
            // The machine's figure alone would be far too high.
            let in_group = limit.saturating_sub(memory_used(group, limit, &self.status)?);
            left = Some(left.map_or(in_group, |left| left.min(in_group)));
        }
        let mut swap = kibibytes(&meminfo, "SwapFree:").unwrap_or(0);
        if swap > 0 {
            swap =
                self.memory_groups.iter().filter_map(|group| swap_left(group)).fold(swap, u64::min);
        }
        Some(left? + swap)
    }
}

/// Beyond `memory.high`, the kernel kills nothing, but slows the group until it hardly runs.
fn memory_limit(group: &Path) -> Option<u64> {
    let version_2 =
        ["memory.max", "memory.high"].into_iter().filter_map(|file| number(group, file));
    version_2
        .min()
        .or_else(|| inherited_limit(group, "memory.limit_in_bytes", "hierarchical_memory_limit"))
}

/// Reads a limit of version 1. Only `memory.stat` shows the limit of an ancestor that a container
/// can't see, such as its task on Amazon ECS.
fn inherited_limit(group: &Path, own_file: &str, stat_field: &str) -> Option<u64> {
    let inherited = field(&read(&group.join("memory.stat")), stat_field);
    inherited
        .map_or_else(|| number(group, own_file), |limit| (limit < UNLIMITED_MIN).then_some(limit))
}

/// Returns the part of a group's memory that the kernel can't reclaim. Bytes.
fn memory_used(group: &Path, limit: u64, status: &Path) -> Option<u64> {
    let stat = read(&group.join("memory.stat"));
    if let Some(current) = number(group, "memory.current") {
        let files = field(&stat, "active_file")? + field(&stat, "inactive_file")?;
        return Some(current.saturating_sub(files + field(&stat, "slab_reclaimable").unwrap_or(0)));
    }
    // Version 1 doesn't say how much of the kernel's memory is a cache, which can fill the group.
    // The page tables aren't, and hundreds of instances need megabytes of them.
    let kernel_max = kibibytes(&read(status), "VmPTE:").unwrap_or(0) + limit / 16;
    let kernel = number(group, "memory.kmem.usage_in_bytes").unwrap_or(0).min(kernel_max);
    Some(field(&stat, "total_rss")? + field(&stat, "total_shmem").unwrap_or(0) + kernel)
}

/// Returns how much more a group may swap out, if it limits that. Bytes.
fn swap_left(group: &Path) -> Option<u64> {
    if let Some(limit) = number(group, "memory.swap.max") {
        return Some(limit.saturating_sub(number(group, "memory.swap.current")?));
    }
    // Version 1 limits the sum of memory and swap.
    let limit = inherited_limit(group, "memory.memsw.limit_in_bytes", "hierarchical_memsw_limit")?
        .saturating_sub(memory_limit(group)?);
    Some(limit.saturating_sub(field(&read(&group.join("memory.stat")), "total_swap")?))
}

pub(super) fn read(file: &Path) -> String {
    fs::read_to_string(file).unwrap_or_default()
}

/// Reads a file that has one number. Returns `None` if it is missing, or stands for no limit.
fn number(group: &Path, file: &str) -> Option<u64> {
    read(&group.join(file)).trim().parse().ok().filter(|number| *number < UNLIMITED_MIN)
}

/// Returns the number in the line that starts with the word `name`.
fn field(text: &str, name: &str) -> Option<u64> {
    text.lines().find_map(|line| {
        let mut words = line.split_whitespace();
        if words.next()? == name { words.next()?.parse().ok() } else { None }
    })
}

/// Returns a field of `/proc/meminfo` or of a process's `status`, in bytes.
pub(super) fn kibibytes(meminfo: &str, name: &str) -> Option<u64> {
    field(meminfo, name).map(|kibibytes| kibibytes << 10)
}

#[cfg(test)]
mod tests {
    use super::*;

    const MEMINFO: (&str, &str) =
        ("proc/meminfo", "MemTotal: 1000 kB\nMemAvailable: 800 kB\nSwapFree: 0 kB\n");
    const WITH_SWAP: (&str, &str) =
        ("proc/meminfo", "MemTotal: 1000 kB\nMemAvailable: 800 kB\nSwapFree: 100 kB\n");

    /// Returns the memory, the memory that is left, and the processes. Paths that don't start with
    /// `proc` are below `sys/fs/cgroup`.
    fn limits(files: &[&[(&str, &str)]]) -> [Option<u64>; 3] {
        let root = tempfile::tempdir().unwrap();
        for (path, text) in files.concat() {
            let folder = if path.starts_with("proc") { "" } else { "sys/fs/cgroup" };
            let path = root.path().join(folder).join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }
        let limits = Limits::find(root.path());
        [limits.memory(), limits.memory_left(), limits.processes()]
    }

    const CONTAINER_2: &[(&str, &str)] = &[
        ("proc/self/cgroup", "0::/\n"),
        ("memory.max", "5000\n"),
        ("memory.current", "4900\n"),
        (
            "memory.stat",
            "anon 900\nfile 3800\ninactive_file 3000\nactive_file 700\nslab_reclaimable 200\n",
        ),
        ("pids.max", "100\n"),
    ];

    const CONTAINER_1: &[(&str, &str)] = &[
        (
            "proc/self/cgroup",
            "8:pids:/docker/1f\n4:memory:/docker/1f\n2:cpu,cpuacct:/docker/1f\n0::/\n",
        ),
        ("memory/memory.limit_in_bytes", "4800\n"),
        ("memory/memory.kmem.usage_in_bytes", "3000\n"),
        (
            "memory/memory.stat",
            "rss 5\ntotal_cache 3000\ntotal_rss 900\ntotal_shmem 100\ntotal_swap 50\n",
        ),
        ("pids/pids.max", "100\n"),
    ];

    #[test]
    fn a_container_has_its_own_limits_and_its_caches_count_as_free() {
        assert_eq!(limits(&[&[MEMINFO], CONTAINER_2]), [Some(5000), Some(4000), Some(100)]);
        assert_eq!(limits(&[&[MEMINFO], CONTAINER_1]), [Some(4800), Some(3500), Some(100)]);
    }

    #[test]
    fn page_tables_do_not_count_as_a_cache() {
        let status = [("proc/self/status", "VmPTE:\t 2 kB\n")];

        assert_eq!(limits(&[&[MEMINFO], CONTAINER_1, &status])[1], Some(3500 - 2048));
    }

    #[test]
    fn a_limit_that_only_slows_the_group_applies_too() {
        let throttled = [("memory.high", "3000\n")];

        assert_eq!(limits(&[&[MEMINFO], CONTAINER_2, &throttled])[..2], [Some(3000), Some(2000)]);
    }

    #[test]
    fn the_limit_of_a_hidden_parent_group_applies() {
        let task = [
            ("proc/self/cgroup", "4:memory:/ecs/task/container\n"),
            ("memory/memory.limit_in_bytes", "9223372036854771712\n"),
            (
                "memory/memory.stat",
                "hierarchical_memory_limit 9000\nhierarchical_memsw_limit 9000\ntotal_rss 8000\ntotal_swap 0\n",
            ),
        ];

        assert_eq!(limits(&[&[WITH_SWAP], &task]), [Some(9000), Some(1000), None]);
    }

    #[test]
    fn the_limits_of_a_parent_group_apply() {
        let version_2 = [
            ("proc/self/cgroup", "0::/system.slice/outboxd.service\n"),
            ("system.slice/outboxd.service/memory.max", "max\n"),
            ("system.slice/outboxd.service/pids.max", "4915\n"),
            ("system.slice/memory.max", "9000\n"),
            ("system.slice/memory.current", "8000\n"),
            ("system.slice/memory.stat", "inactive_file 0\nactive_file 0\n"),
            ("system.slice/pids.max", "max\n"),
        ];
        let version_1 = [
            ("proc/self/cgroup", "4:memory:/a/b\n3:pids:/a/b\n"),
            ("memory/a/b/memory.limit_in_bytes", "9223372036854771712\n"),
            ("memory/a/memory.limit_in_bytes", "9000\n"),
            ("memory/a/memory.stat", "total_rss 8000\n"),
            ("pids/a/b/pids.max", "9000\n"),
            ("pids/a/pids.max", "4915\n"),
        ];

        for files in [&version_2[..], &version_1] {
            assert_eq!(limits(&[&[MEMINFO], files]), [Some(9000), Some(1000), Some(4915)]);
        }
    }

    #[test]
    fn swap_counts_as_far_as_the_group_may_use_it() {
        let left = |container, more| limits(&[&[WITH_SWAP], container, more])[1];
        let no_swap = [("memory.swap.max", "0\n"), ("memory.swap.current", "0\n")];

        assert_eq!(left(CONTAINER_2, &no_swap), Some(4000));
        assert_eq!(left(CONTAINER_2, &[("memory.swap.max", "max\n")]), Some(4000 + 102_400));
        assert_eq!(
            left(CONTAINER_1, &[("memory/memory.memsw.limit_in_bytes", "5000")]),
            Some(3650)
        );
    }

    #[test]
    fn what_cannot_be_read_is_absent() {
        let without_proc = [("memory.max", "5000\n")];

        assert_eq!(limits(&[]), [None; 3]);
        assert_eq!(limits(&[&[MEMINFO]]), [Some(1_024_000), Some(819_200), None]);
        assert_eq!(limits(&[&without_proc]), [Some(5000), None, None]);
    }
}
