//! Caches compiled components on disk, and authenticates each one before it is loaded.

use std::fs;
use std::hash::{Hash, Hasher};
use std::io::{self, Read, Write};
use std::path::Path;
use std::sync::Arc;
use std::time::{Instant, SystemTime};

use hmac::{Hmac, Mac};
use outboxd_files::{ENGINE, Executable};
use sha2::{Digest, Sha256};
use tokio::task::{JoinError, spawn_blocking};
use tracing::{debug, info, warn};
use wasmtime::Engine;
use wasmtime::component::Component;

use super::{Cache, create_private, temporary_path, write_atomically};
use crate::compile::error_chain;
use crate::rejection::Rejection;

impl Cache {
    /// Returns the compiled component. It is taken from a version that already uses it, or else
    /// loaded from disk, and compiled only if both fail. If the future is dropped, a compilation
    /// that has started still fills the cache.
    pub(crate) async fn component(
        self: &Arc<Self>,
        engine: &Engine,
        executable: &Executable,
    ) -> Result<Arc<Component>, Rejection> {
        let file = file_name(engine, executable);
        let path = self.dir.as_ref().map(|dir| dir.join(&file));
        let entry = self.in_use.lock().entry(file).or_default().clone();
        let mut locked_entry = entry.lock_owned().await;
        if let Some(component) =
            locked_entry.upgrade().filter(|component| Engine::same(component.engine(), engine))
        {
            return Ok(component);
        }
        // Makes a component available to other versions. This closure owns the lock, so they wait
        // until it has been dropped.
        let mut share = move |component| {
            let component = Arc::new(component);
            *locked_entry = Arc::downgrade(&component);
            component
        };
        let describe_panic =
            |error: JoinError| format!("the compiler failed, please report it: {error}");
        if let Some(path) = path.clone() {
            let cache = self.clone();
            let engine = engine.clone();
            if let Some(component) = spawn_blocking(move || cache.load_if_usable(&engine, &path))
                .await
                .map_err(describe_panic)?
            {
                return Ok(share(component));
            }
        }
        // The queue limits how much is compiled at once.
        let permit = self.queue.acquire(executable.bytes.len()).await;
        let cache = self.clone();
        let engine = engine.clone();
        let executable = executable.clone();
        let compiled = spawn_blocking(move || {
            let _permit = permit;
            cache.compile(&engine, &executable, path.as_deref()).map(share)
        });
        compiled.await.map_err(describe_panic)?
    }

    /// Compiles a component, and stores its machine code, the *artefact*, at `path` if that is
    /// given.
    fn compile(
        &self,
        engine: &Engine,
        executable: &Executable,
        path: Option<&Path>,
    ) -> Result<Component, Rejection> {
        if executable.sha256 == ENGINE.sha256 {
            info!("compiling the JavaScript engine, which is cached for later starts");
        }
        if path.is_some_and(has_other_artefact) {
            info!(
                "the cache has this plugin only for another kind of CPU or another version of outboxd, so it is compiled again"
            );
        }
        let started = Instant::now();
        let artefact = self.compiler.compile(engine, &executable.bytes, &self.budget)?;
        metrics::histogram!("outboxd_plugin_compile_seconds")
            .record(started.elapsed().as_secs_f64());
        // Loading the stored file takes less memory than loading the bytes, so try that first.
        let mut from_file = None;
        if let Some(path) = path {
            match self.store(path, &artefact) {
                Ok(()) => from_file = self.load(engine, path).ok(),
                Err(error) => warn!(
                    "cannot write the compiled plugin {path:?}: {error}; the next start compiles it again"
                ),
            }
        }
        self.evict();
        let loaded = match from_file {
            Some(component) => Ok(component),
            None => load_authentic(engine, Authentic::Bytes(&artefact)),
        };
        loaded.map_err(|error| format!("it needs more than this host provides: {error}").into())
    }

    /// Returns `None` on a cache miss, or if the cached file can't be used.
    fn load_if_usable(&self, engine: &Engine, path: &Path) -> Option<Component> {
        let log = |error: &io::Error| {
            if error.kind() != io::ErrorKind::NotFound {
                warn!("compiled plugin {path:?} is unusable, recompiling: {error}");
            }
        };
        self.load(engine, path).inspect_err(log).ok()
    }

    /// Verifies and loads a cached component.
    ///
    /// It maps a private copy of the file into memory. Only the code that runs then takes memory,
    /// and overwriting the cache folder can't change that code. On a full disk or a `noexec` mount,
    /// it reads the file into memory instead.
    fn load(&self, engine: &Engine, path: &Path) -> io::Result<Component> {
        let expected = fs::read(path.with_extension("mac"))?;
        let verify = |mac: Hmac<Sha256>| {
            mac.verify_slice(&expected).map_err(|_| io::Error::other("its HMAC does not match"))
        };
        let copy = temporary_path(path);
        let mapped = self
            .copy_with_mac(path, &copy)
            .and_then(verify)
            .and_then(|()| load_authentic(engine, Authentic::File(&copy)));
        fs::remove_file(&copy).ok();
        let component = mapped.or_else(|_| {
            let bytes = fs::read(path)?;
            verify(self.mac(path).chain_update(&bytes))?;
            load_authentic(engine, Authentic::Bytes(&bytes))
        })?;
        // The modification time records the last use, which eviction goes by.
        fs::File::open(path).and_then(|file| file.set_modified(SystemTime::now())).ok();
        debug!("compiled plugin {path:?} loaded");
        Ok(component)
    }

    /// Writes an artefact, and its HMAC in a file beside it.
    fn store(&self, path: &Path, artefact: &[u8]) -> io::Result<()> {
        // Never write in place: another process may be reading this file.
        write_atomically(path, artefact)?;
        write_atomically(
            &path.with_extension("mac"),
            &self.mac(path).chain_update(artefact).finalize().into_bytes(),
        )
    }

    /// Copies the file in chunks, and returns the HMAC of what it wrote.
    fn copy_with_mac(&self, path: &Path, to: &Path) -> io::Result<Hmac<Sha256>> {
        let mut file = fs::File::open(path)?;
        let mut copy = create_private(to)?;
        let mut mac = self.mac(path);
        let mut chunk = vec![0; 256 << 10];
        loop {
            let read = file.read(&mut chunk)?;
            if read == 0 {
                return Ok(mac);
            }
            mac.update(&chunk[..read]);
            copy.write_all(&chunk[..read])?;
        }
    }
}

/// Returns whether the folder of `path` has the same component under another name. See
/// [`file_name`].
fn has_other_artefact(path: &Path) -> bool {
    let content_of = |path: &Path| Some(path.file_name()?.to_str()?.split_once('-')?.0.to_owned());
    let Some(Ok(entries)) = path.parent().map(fs::read_dir) else { return false };
    let mut others = entries.flatten().map(|entry| entry.path());
    others.any(|other| {
        other.file_stem() != path.file_stem() && content_of(&other) == content_of(path)
    })
}

/// An artefact that the compiler has just returned, or whose HMAC has just been verified.
enum Authentic<'a> {
    File(&'a Path),
    Bytes(&'a [u8]),
}

#[allow(unsafe_code)]
fn load_authentic(engine: &Engine, artefact: Authentic) -> io::Result<Component> {
    // SAFETY: this binary produced the artefact with `precompile_component`. If it was stored, that
    // was in a folder that only this user can access, and its HMAC has been verified over its whole
    // content with a key from that folder. A mapped file is a private copy that is unlinked at
    // once, so it does not change. wasmtime checks that its version and settings match.
    let loaded = unsafe {
        match artefact {
            Authentic::File(path) => Component::deserialize_file(engine, path),
            Authentic::Bytes(bytes) => Component::deserialize(engine, bytes),
        }
    };
    loaded.map_err(|error| io::Error::other(error_chain(&error)))
}

/// Returns the cache key: the content, and the engine's settings and version.
fn file_name(engine: &Engine, executable: &Executable) -> String {
    let mut settings = StableHasher(Sha256::new());
    engine.precompile_compatibility_hash().hash(&mut settings);
    settings.0.update(env!("CARGO_PKG_VERSION"));
    format!(
        "{}-{}.cwasm",
        hex::encode(executable.sha256),
        &hex::encode(settings.0.finalize())[..32]
    )
}

/// A hasher whose result is the same in every process.
struct StableHasher(Sha256);

impl Hasher for StableHasher {
    fn write(&mut self, bytes: &[u8]) {
        self.0.update(bytes);
    }

    fn finish(&self) -> u64 {
        let digest = self.0.clone().finalize();
        u64::from_le_bytes(digest[..8].try_into().expect("a digest has 32 bytes"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::compile::{Content, strict_config};

    fn engine() -> Engine {
        Engine::new(&strict_config()).unwrap()
    }

    fn content() -> Executable {
        Content::new(wat::parse_str("(component (core module (func)))").unwrap().into(), None)
            .executable
    }

    fn open(dir: &Path) -> Arc<Cache> {
        Arc::new(Cache::open(Some(dir), &Default::default()))
    }

    #[tokio::test]
    async fn each_compilation_trims_the_cache_and_keeps_what_is_in_use() {
        let dir = tempfile::tempdir().unwrap();
        let cache = open(dir.path());
        let _running = cache.component(&engine(), &content()).await.unwrap();
        let in_use = dir.path().join(file_name(&engine(), &content()));
        fs::File::open(&in_use).unwrap().set_modified(SystemTime::UNIX_EPOCH).unwrap();
        let replaced = dir.path().join("replaced.cwasm");
        fs::File::create(&replaced).unwrap().set_len(crate::cache::BYTES_MAX + 1).unwrap();

        cache
            .component(&engine(), &Executable::new(wat::parse_str("(component)").unwrap().into()))
            .await
            .unwrap();

        assert!(in_use.exists() && !replaced.exists());
    }

    #[tokio::test]
    async fn a_component_is_compiled_once_and_then_loaded() {
        let dir = tempfile::tempdir().unwrap();
        let cache = open(dir.path());

        cache.component(&engine(), &content()).await.unwrap();

        let path = dir.path().join(file_name(&engine(), &content()));
        assert!(open(dir.path()).load(&engine(), &path).is_ok());
    }

    #[tokio::test]
    async fn a_modified_or_renamed_artefact_is_never_loaded() {
        let dir = tempfile::tempdir().unwrap();
        let cache = open(dir.path());
        cache.component(&engine(), &content()).await.unwrap();
        let path = dir.path().join(file_name(&engine(), &content()));
        let other = dir.path().join("other.cwasm");
        fs::copy(&path, &other).unwrap();
        fs::copy(path.with_extension("mac"), other.with_extension("mac")).unwrap();
        let mut bytes = fs::read(&path).unwrap();
        let middle = bytes.len() / 2;
        bytes[middle] ^= 1;
        fs::remove_file(&path).unwrap();
        fs::write(&path, bytes).unwrap();

        assert!(cache.load(&engine(), &path).is_err());
        assert!(cache.load(&engine(), &other).is_err());
        assert!(cache.component(&engine(), &content()).await.is_ok());
        assert!(cache.load(&engine(), &path).is_ok());
    }
}
