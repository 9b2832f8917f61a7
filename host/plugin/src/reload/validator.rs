//! Validates a plugin version before it is activated: manifest, privileges, trust, compilation and test cases.

use std::path::Path;
use std::sync::Arc;

use futures::future::BoxFuture;
use outboxd_files::{Trust, builtin};
use tracing::warn;

use super::manifests::ManifestRules;
use super::pending::Validated;
use super::{built_in, overrides};
use crate::cache::Cache;
use crate::compile::{Content, check_kind};
use crate::manifest::{Manifest, Profile, dead_letter_topic, endpoint_options, inserting_key, read_secrets};
use crate::runtime::{GuestCode, Reuse, Sandbox, script};
use crate::serving::Version;
use crate::test_cases::read_goldens;

/// Returns the `grant` statement that the relay's role needs to insert messages, or `None` if it has the privilege.
pub type MissingInsert = Arc<dyn Fn() -> BoxFuture<'static, Option<String>> + Send + Sync>;

/// Every plugin passes through this before it gets any message.
pub(crate) struct Validator {
    pub(crate) sandbox: Arc<Sandbox>,
    pub(crate) cache: Arc<Cache>,
    pub(crate) trust: Arc<Trust>,
    pub(crate) rules: ManifestRules,
    pub(crate) missing_insert: Option<MissingInsert>,
}

impl Validator {
    /// Checks and compiles the content. The returned future runs its top level and the test cases next to `file`, and
    /// returns a version that is ready to be called. They run at every start, since the cache stores no test results.
    pub(super) async fn validate(
        &self,
        name: &str,
        file: &Path,
        content: &Content,
    ) -> Result<BoxFuture<'static, Validated>, String> {
        let beside = file.to_path_buf();
        let test_cases =
            tokio::task::spawn_blocking(move || read_goldens(&beside)).await.map_err(|error| error.to_string())??;
        let version = self.prepare(name, content).await?;
        let (sandbox, content) = (self.sandbox.clone(), content.clone());
        Ok(Box::pin(async move {
            try_out(&sandbox, &version, &content).await?;
            for (file, test_case) in test_cases {
                let verified = test_case.verify(&sandbox, &version).await;
                verified.map_err(|why| format!("test case {file}: {why}"))?;
            }
            Ok(version)
        }))
    }

    /// Returns warnings about the manifest, and about grants that name a secret or a credential that the plugin cannot use.
    pub(super) fn warnings(&self, Version { name, manifest, .. }: &Version) -> Vec<String> {
        let missing = manifest.grants.secrets.keys().filter(|secret| self.sandbox.secrets.get(secret).is_none());
        let missing = missing.map(|secret| {
            format!("is granted the secret {secret:?}, but it is not in [secrets] of outboxd.toml; add it, and send the relay SIGHUP")
        });
        let unusable =
            manifest.grants.credentials.iter().filter_map(|grant| self.sandbox.credentials.check_grant(grant).err());
        let unusable = unusable.map(|why| format!("has a grant that it cannot use: {why}"));
        let skipped = "is checked without its overrides, because a variable or file that they name is missing";
        let skipped = self.sandbox.secrets.skips_overrides(name).then(|| skipped.to_owned());
        missing
            .chain(unusable)
            .chain(skipped)
            .chain(manifest.warnings())
            .map(|warning| format!("plugin {name} {warning}"))
            .collect()
    }

    /// Loads the version that ran before the restart. It skips the top level and the test cases, because it has passed
    /// them, and those in the folder may belong to the broken file.
    pub(crate) async fn last_good(&self, folder: &Path, name: &str) -> Option<Arc<Version>> {
        let (cache, folder, owned) = (self.cache.clone(), folder.to_path_buf(), name.to_string());
        let content = tokio::task::spawn_blocking(move || cache.last_good(&folder, &owned)).await.ok()??;
        match self.prepare(name, &content).await {
            Ok(version) => Some(version),
            Err(error) => {
                warn!(plugin = %name, "the last good version of plugin {name} does not load either: {error}");
                None
            }
        }
    }

    async fn prepare(&self, name: &str, content: &Content) -> Result<Arc<Version>, String> {
        let text = content.manifest.as_deref().unwrap_or_default();
        let manifest = self.rules.parse_for(name, text, &self.sandbox.secrets)?;
        if let (Some(key), Some(ask)) = (inserting_key(&manifest, text), &self.missing_insert)
            && let Some(grant) = ask().await
        {
            return Err(format!(
                "{name}.toml: {key} needs a privilege that the relay's role lacks; run \"{grant}\", and send the relay SIGHUP"
            ));
        }
        let (trust, owned, unchecked) = (self.trust.clone(), name.to_string(), content.clone());
        let admitted = tokio::task::spawn_blocking(move || trust.admit(&owned, &unchecked));
        admitted.await.map_err(|error| error.to_string())??;
        instantiate(&self.sandbox, self.cache.clone(), name, content, manifest).await
    }
}

/// Makes one component or source file ready to be called, and runs its top level.
pub(crate) async fn prepare(
    sandbox: &Arc<Sandbox>,
    cache: Arc<Cache>,
    name: &str,
    content: &Content,
    manifest: Manifest,
) -> Result<Arc<Version>, String> {
    let version = instantiate(sandbox, cache, name, content, manifest).await?;
    try_out(sandbox, &version, content).await?;
    Ok(version)
}

/// Runs what can show a mistake without a real message.
async fn try_out(sandbox: &Arc<Sandbox>, version: &Version, content: &Content) -> Result<(), String> {
    script::check(sandbox, &version.code, content.source_file.as_deref().unwrap_or(&version.name)).await?;
    version.code.check_batch_handler(sandbox).await?;
    // `builtin:print` has no settings, and would log the message.
    let prints = || Some(&content.component) == builtin::component_of("component = 'builtin:print'").as_ref();
    if content.is_built_in && !prints() { built_in::check(sandbox, version).await } else { Ok(()) }
}

/// Checks, compiles, links and instantiates one component or source file.
async fn instantiate(
    sandbox: &Arc<Sandbox>,
    cache: Arc<Cache>,
    name: &str,
    content: &Content,
    mut manifest: Manifest,
) -> Result<Arc<Version>, String> {
    let (engine, uncompiled) = (sandbox.engine.clone(), content.clone());
    let compiled = tokio::task::spawn_blocking(move || {
        check_kind(&uncompiled.executable.bytes)?;
        cache.component(&engine, &uncompiled.executable)
    });
    let component = compiled.await.map_err(|error| format!("the compiler failed, please report it: {error}"))??;
    let mut script = content.code.clone();
    if let Some(file) = &content.source_file {
        script = script::compile(sandbox, component.clone(), file, content.component.clone(), None, &content.code)
            .await?
            .into();
        // The profile restricts a component's imports, and those of the engine are not the plugin's choice.
        manifest.profile = Profile::Std;
    }
    let text = content.manifest.as_deref().unwrap_or_default();
    let mut code = GuestCode::link(sandbox, component, &script, name, &content.digest, &manifest)?;
    code.setup.gateway = code.setup.gateway.with_endpoints(endpoint_options(text));
    if builtin::reuses_instances_by_default(text) {
        code.setup.reuse = Reuse::Stateless;
    }
    code.setup.secrets.readable = read_secrets(text).into();
    if let Some(secret) = code.setup.secrets.readable.iter().find(|secret| !sandbox.secrets.readable().contains(secret))
    {
        return Err(format!(
            "{name}.toml: reading the secret {secret:?} is not allowed; to allow it, add it to [sandbox] read_secrets of outboxd.toml and restart the relay"
        ));
    }
    let code = Arc::new(code);
    code.test_start(sandbox).await?;
    let mut version = Version::new(name, manifest, dead_letter_topic(text), code);
    let is_overridden = sandbox.secrets.overrides().contains_key(name);
    version.as_written =
        is_overridden.then(|| overrides::as_written(&format!("{name}.toml"), name, text).ok()).flatten();
    Ok(Arc::new(version))
}
