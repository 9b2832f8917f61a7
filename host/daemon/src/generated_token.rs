//! The admin token of a relay that has none configured. The relay saves it in a private file, from
//! which the commands of the same account read it.
//!
//! Each start generates a new one. While no relay runs, another account could listen at its address
//! and collect the old token from a browser or a command.

use std::fs::{self, OpenOptions};
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::io::{self, Write as _};
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use secrecy::{ExposeSecret as _, SecretString};
use tracing::warn;
use uuid::Uuid;

use crate::options::{SERVICE_CACHE_ROOT, cache_root};

/// A container with a read-only root can still write here.
const SHARED_MEMORY: &str = "/dev/shm";

/// Generates and saves the token of the relay that listens at `address`. If it can't be saved, the
/// relay still delivers, and only its terminal shows the token.
pub(crate) fn generate(address: SocketAddr) -> SecretString {
    let token = Uuid::new_v4().simple().to_string();
    let save_in = |folder: &Path| -> io::Result<()> {
        fs::create_dir_all(folder)?;
        let path = file(folder, address);
        // Never write to an existing file, which another account may have open.
        fs::remove_file(&path).ok();
        OpenOptions::new()
            .write(true)
            .create_new(true)
            .mode(0o600)
            .open(path)?
            .write_all(token.as_bytes())
    };
    let folder = cache_root();
    if let Err(error) = save_in(&folder)
        && save_in(SHARED_MEMORY.as_ref()).is_err()
    {
        warn!(
            "cannot save the generated admin token in {folder:?}: {error}; set admin_token in outboxd.toml"
        );
    }
    token.into()
}

/// Returns the token that was last generated for `address`, if this account may read it.
pub fn read(address: SocketAddr) -> Option<SecretString> {
    let on_any = [Ipv4Addr::UNSPECIFIED.into(), Ipv6Addr::UNSPECIFIED.into(), address.ip()];
    let folders = [cache_root(), SHARED_MEMORY.into(), SERVICE_CACHE_ROOT.into()];
    let files = folders
        .iter()
        .flat_map(|folder| on_any.map(|ip| file(folder, (ip, address.port()).into())));
    let saved = files.filter_map(|path| {
        let metadata =
            fs::symlink_metadata(&path).ok().filter(|it| it.is_file() && it.len() == 32)?;
        let token: Uuid = fs::read_to_string(path).ok()?.parse().ok()?;
        Some((metadata.modified().ok()?, token))
    });
    saved.max().map(|(_, token)| token.simple().to_string().into())
}

/// Returns the URL of the admin UI. With a generated token, it also logs the browser in.
pub fn link(mut address: SocketAddr, token: Option<&SecretString>) -> String {
    if address.ip().is_unspecified() {
        address.set_ip(if address.is_ipv4() {
            Ipv4Addr::LOCALHOST.into()
        } else {
            Ipv6Addr::LOCALHOST.into()
        });
    }
    match token {
        // Chromium ignores a password without a user, and Firefox a new password of the same user.
        Some(token) => {
            let token = token.expose_secret();
            let number = BuildHasherDefault::<DefaultHasher>::new().hash_one(token) % 10_000;
            format!("http://admin{number}:{token}@{address}/login")
        }
        None => format!("http://{address}/"),
    }
}

fn file(folder: &Path, address: SocketAddr) -> PathBuf {
    folder.join(format!("outboxd-admin-token-{address}"))
}
