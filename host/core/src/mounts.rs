//! Detects network file systems, on which SQLite and file watching are unreliable.

use std::path::Path;

/// Network file systems. Locks and shared memory don't work on them, and remote changes produce no
/// events.
const NETWORK_FILE_SYSTEMS: [&str; 11] = [
    "nfs",
    "nfs4",
    "cifs",
    "smb3",
    "smbfs",
    "9p",
    "afs",
    "ceph",
    "glusterfs",
    "fuse.sshfs",
    "fuse.glusterfs",
];

/// Returns the type of network file system that `folder` is on, or `None` if it is local. `mounts`
/// is the content of `/proc/self/mountinfo`, and `folder` must be canonical.
pub fn network_share<'a>(mounts: &'a str, folder: &Path) -> Option<&'a str> {
    file_system(mounts, folder).filter(|kind| NETWORK_FILE_SYSTEMS.contains(kind))
}

/// Returns the file system type of the longest mount point above `folder`. Of two mounts on one
/// point, the later wins.
fn file_system<'a>(mounts: &'a str, folder: &Path) -> Option<&'a str> {
    let mut found: Option<(usize, &str)> = None;
    for line in mounts.lines() {
        // A line is `ID PARENT DEVICE ROOT MOUNT_POINT OPTIONS… - TYPE …`. A space in a path is
        // written as `\040`.
        let mut fields = line.split(' ');
        let Some(mount_point) = fields.nth(4) else { continue };
        let mount_point = mount_point.replace("\\040", " ");
        let Some(kind) = fields.skip_while(|field| *field != "-").nth(1) else { continue };
        if folder.starts_with(&mount_point)
            && found.is_none_or(|(length, _)| mount_point.len() >= length)
        {
            found = Some((mount_point.len(), kind));
        }
    }
    found.map(|(_, kind)| kind)
}

#[cfg(test)]
mod tests {
    use super::*;

    const MOUNTS: &str = "\
22 1 254:0 / / rw,relatime - ext4 /dev/vda rw
30 22 0:50 / /srv/share rw,relatime shared:1 - nfs4 host:/export rw
31 22 0:51 / /srv/share/local\\040disk rw,relatime - xfs /dev/vdb rw
32 22 0:52 / /srv/share2 rw - tmpfs tmpfs rw
";

    #[test]
    fn the_longest_matching_mount_point_determines_the_file_system() {
        for (folder, kind) in [
            ("/", "ext4"),
            ("/srv", "ext4"),
            ("/srv/share", "nfs4"),
            ("/srv/share/shop", "nfs4"),
            ("/srv/share/local disk/shop", "xfs"),
            ("/srv/share2", "tmpfs"),
            ("/srv/shared", "ext4"),
        ] {
            assert_eq!(file_system(MOUNTS, Path::new(folder)), Some(kind), "{folder}");
        }
        assert_eq!(file_system("", Path::new("/")), None);
    }

    #[test]
    fn only_network_file_systems_are_reported() {
        assert_eq!(network_share(MOUNTS, Path::new("/srv/share/shop")), Some("nfs4"));
        assert_eq!(network_share(MOUNTS, Path::new("/srv")), None);
    }
}
