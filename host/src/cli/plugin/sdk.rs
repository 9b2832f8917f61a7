//! `outboxd plugin sdk`: writes the SDK, the runtime and the build tools into a project.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use anyhow::Context as _;

use super::args::Lang;
use super::{new, templates};

pub(super) const FOLDER: &str = ".outboxd";

pub fn sdk(lang: Lang) -> anyhow::Result<()> {
    let folder = Path::new(FOLDER);
    let files: Vec<_> =
        templates::sdk(lang).into_iter().map(|(path, text)| (folder.join(path), text)).collect();
    update(folder, &files).with_context(|| {
        format!("cannot write {:?}", std::path::absolute(folder).unwrap_or_default())
    })
}

/// Makes `files` the folder's only content. An unchanged file is not rewritten, so its modification
/// time stays and compilers can reuse their work.
fn update(folder: &Path, files: &[(PathBuf, &str)]) -> io::Result<()> {
    if folder.is_symlink() {
        return Err(io::Error::other("it is a symbolic link; remove it"));
    }
    fs::create_dir_all(folder)?;
    remove_others(folder, files)?;
    let mut changed = files
        .iter()
        .filter(|(path, text)| !fs::read(path).is_ok_and(|bytes| bytes == text.as_bytes()));
    changed.try_for_each(|(path, text)| new::write(path, text))
}

/// Removes the files that are not in `files`, which another version of outboxd may have written.
fn remove_others(folder: &Path, files: &[(PathBuf, &str)]) -> io::Result<()> {
    for entry in fs::read_dir(folder)? {
        let (path, kind) = entry.and_then(|entry| Ok((entry.path(), entry.file_type()?)))?;
        if kind.is_dir() {
            remove_others(&path, files)?;
        } else if kind.is_symlink() || files.iter().all(|(file, _)| *file != path) {
            fs::remove_file(path)?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_upgrade_replaces_and_removes_files_and_leaves_the_others_untouched() {
        let folder = tempfile::tempdir().unwrap();
        let [same, changed, removed] =
            ["same", "sdk/changed", "sdk/removed"].map(|name| folder.path().join(name));
        update(
            folder.path(),
            &[(same.clone(), "1"), (changed.clone(), "1"), (removed.clone(), "1")],
        )
        .unwrap();
        fs::File::open(&same).unwrap().set_modified(std::time::UNIX_EPOCH).unwrap();

        update(folder.path(), &[(same.clone(), "1"), (changed.clone(), "2")]).unwrap();

        assert_eq!(fs::metadata(same).unwrap().modified().unwrap(), std::time::UNIX_EPOCH);
        assert_eq!((fs::read_to_string(changed).unwrap().as_str(), removed.exists()), ("2", false));
    }
}
