//! Validates a plugin version before it is activated: manifest, privileges, trust, compilation and test cases.

use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::future::BoxFuture;
use outboxd_brokers::Protocol;
use outboxd_files::{Trust, builtin};
use tokio::sync::Semaphore;
use tokio::time::timeout;
use wasmtime::component::Component;

use super::manifests::ManifestRules;
use super::state::VersionFiles;
use super::{built_in, overrides};
use crate::cache::Cache;
use crate::compile::{Content, check_kind};
use crate::imports::settings::setting_types;
use crate::manifest::{Manifest, ManifestExtras, Profile, inserting_key};
use crate::order_check::OrderCheck;
use crate::rejection::Rejection;
use crate::runtime::engine::is_nearly_full;
use crate::runtime::threads::while_loading;
use crate::runtime::{GuestCode, Reuse, Sandbox, script};
use crate::serving::{Proof, Version};
use crate::test_cases::read_test_cases;

/// Returns the `grant` statement that the relay's role needs to insert messages, or `None` if it has the privilege.
pub type MissingInsert = Arc<dyn Fn() -> BoxFuture<'static, Option<String>> + Send + Sync>;

/// The most checks that run at once, counted separately for source files and components. Each check
/// needs an instance from the sandbox's pool.
const CHECKS_MAX: usize = 4;
/// A check that takes longer no longer counts toward [`CHECKS_MAX`], since it may hang.
const SLOW_CHECK: Duration = Duration::from_secs(1);

/// Every plugin passes through this before it gets any message.
pub(crate) struct Validator {
    pub(super) sandbox: Arc<Sandbox>,
    pub(super) cache: Arc<Cache>,
    trust: Arc<Trust>,
    pub(super) rules: ManifestRules,
    missing_insert: Option<MissingInsert>,
    source_checks: Semaphore,
    component_checks: Semaphore,
}

/// Where a version's content comes from.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum VersionSource {
    /// The plugin folder. The version's top-level code and test cases run at every start, since the
    /// cache stores no test results.
    Folder,
    /// The cache. The version has passed those checks before, and the test cases in the folder may
    /// belong to the rejected file that replaced it.
    LastGood,
}

impl Validator {
    pub(crate) fn new(
        sandbox: Arc<Sandbox>,
        cache: Arc<Cache>,
        trust: Trust,
        rules: ManifestRules,
        missing_insert: Option<MissingInsert>,
    ) -> Validator {
        Validator {
            sandbox,
            cache,
            trust: Arc::new(trust),
            rules,
            missing_insert,
            source_checks: Semaphore::new(CHECKS_MAX),
            component_checks: Semaphore::new(CHECKS_MAX),
        }
    }

    pub(super) fn manifest(&self, name: &str, content: &Content) -> Result<Manifest, String> {
        self.rules.parse_for(name, content.manifest.as_deref().unwrap_or_default(), &self.sandbox.secrets)
    }

    /// Returns a version that is ready to be called.
    pub(super) async fn validate(&self, files: &VersionFiles, source: VersionSource) -> Result<Arc<Version>, Rejection> {
        let VersionFiles { name, content, manifest, .. } = files;
        let mut test_cases = vec![];
        if source == VersionSource::Folder {
            let plugin_path = files.path.clone();
            test_cases = tokio::task::spawn_blocking(move || read_test_cases(&plugin_path))
                .await
                .map_err(|error| error.to_string())??;
        }
        self.check_privileges_and_trust(files).await?;
        let component = compile(&self.sandbox, &self.cache, content).await?;

        let checks = if content.source_file.is_some() { &self.source_checks } else { &self.component_checks };
        let permit = checks.acquire().await;
        let started = Instant::now();
        let mut check = pin!(while_loading(async {
            let version = instantiate(&self.sandbox, component, name, content, manifest.clone()).await?;
            if source == VersionSource::Folder {
                smoke_test(&self.sandbox, &version, content).await?;
            }
            for (file, test_case) in test_cases {
                let verified = test_case.verify(&self.sandbox, &version).await;
                verified.map_err(|why| format!("test case {file}: {why}"))?;
            }
            Ok(version)
        }));
        // A slow check gives up its permit, but still runs to completion.
        let checked = match timeout(SLOW_CHECK, &mut check).await {
            Ok(checked) => checked,
            Err(_elapsed) => {
                drop(permit);
                check.await
            }
        };
        let may_be_overload =
            started.elapsed() >= manifest.limits.deadline || is_nearly_full(&self.sandbox.engine, self.sandbox.slots);
        checked.map_err(if may_be_overload { Rejection::Transient } else { Rejection::Permanent })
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

    /// Checks the relay's privileges and its trust policy.
    async fn check_privileges_and_trust(&self, VersionFiles { name, content, manifest, .. }: &VersionFiles) -> Result<(), Rejection> {
        let text = content.manifest.as_deref().unwrap_or_default();
        if let (Some(key), Some(missing_insert)) = (inserting_key(manifest, text), &self.missing_insert)
            && let Some(grant) = missing_insert().await
        {
            let error = format!("{name}.toml: {key} needs a privilege that the relay's role lacks; run \"{grant}\"");
            return Err(Rejection::Transient(error));
        }
        let (trust, plugin_name, unchecked) = (self.trust.clone(), name.to_string(), content.clone());
        let admitted = tokio::task::spawn_blocking(move || trust.admit(&plugin_name, &unchecked));
        Ok(admitted.await.map_err(|error| error.to_string())??)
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
    let component = compile(sandbox, &cache, content).await?;
    let version = while_loading(instantiate(sandbox, component, name, content, manifest)).await?;
    while_loading(smoke_test(sandbox, &version, content)).await?;
    Ok(version)
}

async fn compile(sandbox: &Sandbox, cache: &Arc<Cache>, content: &Content) -> Result<Arc<Component>, Rejection> {
    let bytes = content.executable.bytes.clone();
    tokio::task::spawn_blocking(move || check_kind(&bytes)).await.map_err(|error| error.to_string())??;
    cache.component(&sandbox.engine, &content.executable).await
}

/// Runs the checks that need no real message: the top-level code of a script, the type of the batch
/// handler, and the settings of a built-in plugin.
async fn smoke_test(sandbox: &Arc<Sandbox>, version: &Version, content: &Content) -> Result<(), String> {
    script::check(sandbox, &version.code, content.source_file.as_deref().unwrap_or(&version.name)).await?;
    version.code.check_batch_handler(sandbox).await?;
    // `builtin:print` has no settings, and would log the message.
    let is_print_plugin = || Some(&content.component) == builtin::component_of("component = 'builtin:print'").as_ref();
    if content.is_built_in && !is_print_plugin() { built_in::check(sandbox, version).await } else { Ok(()) }
}

/// Links and instantiates one component or source file.
async fn instantiate(
    sandbox: &Arc<Sandbox>,
    component: Arc<Component>,
    name: &str,
    content: &Content,
    mut manifest: Manifest,
) -> Result<Arc<Version>, String> {
    let mut script = content.code.clone();
    if let Some(file) = &content.source_file {
        script = script::compile(sandbox, component.clone(), file, content.component.clone(), None, &content.code)
            .await?
            .into();
        // The profile restricts what a component may import. A source file runs in the JavaScript
        // engine, whose imports the plugin's author can't choose.
        manifest.profile = Profile::Std;
    }
    let text = content.manifest.as_deref().unwrap_or_default();
    let extras = ManifestExtras::of(text);
    let mut code = GuestCode::link(sandbox, component, &script, name, &content.digest, &manifest)?;
    code.setup.gateway = code.setup.gateway.with_endpoints(extras.endpoint_options.clone());
    if extras.records_in_full {
        code.setup.gateway = code.setup.gateway.with_full_records();
    }
    if extras.at_most_once {
        let resends = |broker: &&String| sandbox.protocol_of(broker).is_some_and(|protocol| protocol != Protocol::Smtp);
        if let Some(broker) = manifest.grants.brokers.keys().find(resends) {
            return Err(format!(
                "{name}.toml: retry.at_most_once doesn't work with the broker {broker:?}, because only the email client never resends by itself; remove one of them"
            ));
        }
        code.setup.gateway = code.setup.gateway.at_most_once();
    }
    if builtin::reuses_instances_by_default(text) {
        code.setup.reuse = Reuse::Stateless;
    }
    if !extras.declines_order {
        code.setup.order_check = Some(OrderCheck::new(name, manifest.order, &sandbox.order_warnings));
    }
    code.setup.setting_types = Arc::new(setting_types(text));
    code.setup.secrets.readable = extras.read_secrets.clone().into();
    if let Some(secret) = code.setup.secrets.readable.iter().find(|secret| !sandbox.secrets.readable().contains(secret))
    {
        return Err(format!(
            "{name}.toml: reading the secret {secret:?} is not allowed; to allow it, add it to [sandbox] read_secrets of outboxd.toml and restart the relay"
        ));
    }
    let code = Arc::new(code);
    code.test_start(sandbox).await?;
    let overrides = sandbox.secrets.overrides().get(name);
    let proof = Proof::of(name, &content.digest, overrides.map_or("", String::as_str));
    let mut version = Version::new(name, manifest, extras, code, proof);
    version.manifest_without_overrides = overrides.and_then(|_| overrides::parse_without_overrides(&format!("{name}.toml"), name, text).ok());
    Ok(Arc::new(version))
}
