//! Calls the JavaScript engine's functions that prepare a source for deliveries.
//! `wit/script/script.wit` describes them.
//!
//! The source is untrusted, so it is parsed only inside the sandbox. Each call can fail in two
//! ways, and so has a nested result. The outer error means that the engine crashed or exceeded a
//! limit. The inner one is a [`Rejection`], which is a mistake that it found in the source.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use outboxd_base::redact;
use outboxd_core::{RetryPolicy, safe_text};
use wasmtime::Store;
use wasmtime::component::types::ComponentItem;
use wasmtime::component::{Component, Instance, Val};

use self::bindings::Script;
use self::bindings::exports::outboxd::script::engine::{Problem, Rejection};
use super::call_state::CallState;
use super::guest_code::{ENGINE_EXPORT, GuestCode};
use super::sandbox::Sandbox;
use crate::limits::{Limits, MEMORY_BYTES_MAX};
use crate::manifest::{Ceiling, Manifest};
use crate::rejection::{self, NO_HANDLER};

mod bindings {
    wasmtime::component::bindgen!({ path: "../../wit/script", world: "script", exports: { default: async } });
}

/// The functions that expose a component's memories and globals. Wizer, the tool that takes
/// snapshots of initialized components, adds them.
const ACCESSORS: &str = "wasmtime:wizer/access";
const BATCH_EXPORT: &str = "outboxd:plugin/batch-handler@1.3.0";
/// The limit for compiling a source, and for the top level of a bundle.
const CPU_MAX: Duration = Duration::from_secs(30);

/// The result of each of Wizer's accessors, by its name. Numbers are little-endian.
pub type EngineState = BTreeMap<String, Vec<u8>>;

/// Compiles a module to the engine's bytecode, and runs none of it. `imports` has the files that it
/// may import.
pub(crate) async fn compile(
    sandbox: &Arc<Sandbox>,
    engine: Arc<Component>,
    file: &str,
    source: Bytes,
    source_map: Option<String>,
    imports: &[u8],
) -> Result<Vec<u8>, rejection::Rejection> {
    let code = link_without_grants(sandbox, engine, file, imports)?;
    let name = file.to_owned();
    let compiled = code.with_instance(sandbox, move |store, instance| {
        async move {
            // Raise the limit on bytes copied out of the guest, so that any bytecode fits.
            store.set_hostcall_fuel(MEMORY_BYTES_MAX as usize);
            let exports = Script::new(&mut *store, &instance)?;
            exports
                .outboxd_script_engine()
                .call_compile(store, &name, &source, source_map.as_deref())
                .await
        }
        .boxed()
    });
    let compiled = compiled
        .await
        .map_err(|error| format!("it cannot be compiled: {}", without_limit_hints(&error)))?;
    compiled.map_err(|mistake| reject(file, mistake))
}

/// Runs a script's top-level code as each delivery will, with the plugin's settings and limits. It
/// does nothing for a component that is not the JavaScript engine.
pub(crate) async fn check(
    sandbox: &Arc<Sandbox>,
    code: &Arc<GuestCode>,
    file: &str,
) -> Result<(), rejection::Rejection> {
    let runs_in_engine = !code.setup.script.is_empty()
        && code.component.get_export_index(None, ENGINE_EXPORT).is_some();
    if !runs_in_engine {
        return Ok(());
    }
    let checked = code.with_instance(sandbox, |store, instance| {
        async move {
            let exports = Script::new(&mut *store, &instance)?;
            let checked = exports.outboxd_script_engine().call_check(&mut *store).await?;
            // The exception may quote a setting.
            let redactor = store.data().call.egress.redactor();
            Ok(checked.map_err(|rejection| match rejection {
                Rejection::Invalid(problem) => Rejection::Invalid(Problem {
                    message: redactor.redact(&problem.message),
                    ..problem
                }),
                other => other,
            }))
        }
        .boxed()
    });
    let checked = checked.await.map_err(|error| format!("its top-level code failed: {error}"))?;
    checked.map_err(|mistake| reject(file, mistake))
}

/// Lets an interpreter refuse code that uses a setting as a condition although the manifest has
/// `false`. The SDKs check that in `accepts-batches`, the only export that a snapshot can run
/// without a message.
pub(crate) async fn check_conditions(
    sandbox: &Arc<Sandbox>,
    code: &Arc<GuestCode>,
) -> Result<(), String> {
    let setup = &code.setup;
    let has_false = setup
        .settings
        .iter()
        .any(|(name, value)| value == "false" && setup.setting_types.get(name) == Some(&"boolean"));
    let export = code
        .component
        .get_export_index(None, BATCH_EXPORT)
        .and_then(|interface| code.component.get_export_index(Some(&interface), "accepts-batches"));
    let Some(export) = export.filter(|_| has_false && setup.is_interpreter) else { return Ok(()) };
    code.with_instance(sandbox, move |store, instance| {
        async move {
            let function = instance.get_typed_func::<(), (bool,)>(&mut *store, export)?;
            function.call_async(store, ()).await.map(drop)
        }
        .boxed()
    })
    .await
}

/// Runs the top-level code of a compiled bundle, and returns the engine's memories and globals
/// afterwards. A snapshot made from them handles messages without running that code again. The
/// state is empty unless Wizer has added its [`ACCESSORS`] to `engine`.
pub(crate) async fn preload(
    sandbox: &Arc<Sandbox>,
    engine: Arc<Component>,
    file: &str,
    bytecode: &[u8],
) -> Result<EngineState, String> {
    let code = link_without_grants(sandbox, engine.clone(), file, bytecode)?;
    let loaded = code.with_instance(sandbox, move |store, instance| {
        async move {
            let exports = Script::new(&mut *store, &instance)?;
            match exports.outboxd_script_engine().call_preload(&mut *store).await? {
                Ok(()) => Ok(Ok(read_state(store, &engine, instance).await?)),
                Err(rejection) => Ok(Err(rejection)),
            }
        }
        .boxed()
    });
    let loaded = loaded
        .await
        .map_err(|error| format!("its top-level code failed: {}", without_limit_hints(&error)))?;
    loaded.map_err(|rejection| describe(file, rejection))
}

/// Reads the engine's memories and globals through Wizer's accessors.
async fn read_state(
    store: &mut Store<CallState>,
    engine: &Component,
    instance: Instance,
) -> wasmtime::Result<EngineState> {
    let mut state = EngineState::new();
    let Some((ComponentItem::ComponentInstance(accessors), index)) =
        engine.get_export(None, ACCESSORS)
    else {
        return Ok(state);
    };
    // Raise the limit on bytes copied out of the guest, so that a whole memory fits.
    store.set_hostcall_fuel(2 * MEMORY_BYTES_MAX as usize);
    let names: Vec<String> =
        accessors.exports(engine.engine()).map(|(name, _)| name.to_owned()).collect();
    for name in names {
        let accessor = engine.get_export_index(Some(&index), &*name);
        let Some(accessor) = accessor.and_then(|index| instance.get_func(&mut *store, index))
        else {
            continue;
        };
        let bytes = if let Ok(memory) = accessor.typed::<(), (Vec<u8>,)>(&*store) {
            memory.call_async(&mut *store, ()).await?.0
        } else {
            // A placeholder, which the call overwrites.
            let mut global = [Val::Bool(false)];
            accessor.call_async(&mut *store, &[], &mut global).await?;
            match global[0] {
                Val::S32(value) => value.to_le_bytes().into(),
                Val::S64(value) => value.to_le_bytes().into(),
                Val::Float32(value) => value.to_le_bytes().into(),
                Val::Float64(value) => value.to_le_bytes().into(),
                _ => wasmtime::bail!("the engine's global {name} is not a number"),
            }
        };
        state.insert(name, bytes);
    }
    Ok(state)
}

/// Links the engine for `compile` and `preload`, which don't use the plugin's manifest. It gets no
/// grants, no settings, and generous limits.
/// `input` is what the engine reads as its code: bytecode to run, or the files that a source may
/// import.
fn link_without_grants(
    sandbox: &Sandbox,
    engine: Arc<Component>,
    file: &str,
    input: &[u8],
) -> Result<Arc<GuestCode>, String> {
    let manifest_file = "";
    let empty_text = "";
    let plugin_name = "engine";
    let mut manifest = Manifest::parse(
        manifest_file,
        empty_text,
        plugin_name,
        &Ceiling::default(),
        &RetryPolicy::default(),
    )
    .map_err(|_| "the empty manifest is invalid, please report it")?;
    // Long work runs at a low priority, so it may take much longer than its CPU time.
    manifest.limits = Limits {
        memory: MEMORY_BYTES_MAX,
        cpu: CPU_MAX,
        deadline: 10 * CPU_MAX,
        ..Limits::default()
    };
    let no_digest = "";
    GuestCode::link(sandbox, engine, input, file, no_digest, &manifest).map(Arc::new)
}

/// Removes hints such as "(limits.cpu)" from an error about limits that no manifest can change.
fn without_limit_hints(error: &str) -> String {
    ["cpu", "memory", "deadline"]
        .iter()
        .fold(error.into(), |error, key| error.replace(&format!(" (limits.{key})"), ""))
}

fn reject(file: &str, mistake: Rejection) -> rejection::Rejection {
    match mistake {
        Rejection::NoHandler => rejection::Rejection::NoHandler,
        Rejection::Invalid(_) => describe(file, mistake).into(),
    }
}

/// Formats a rejection as `FILE:LINE:COLUMN: message`, on one line.
fn describe(file: &str, rejection: Rejection) -> String {
    let Rejection::Invalid(Problem { line, column, message }) = rejection else {
        return NO_HANDLER.into();
    };
    let message =
        redact::text_with_urls(&message).lines().map(str::trim).collect::<Vec<_>>().join(" ");
    // Zero means unknown.
    let location = match (line, column) {
        (0, _) => String::new(),
        (_, 0) => format!("{file}:{line}: "),
        _ => format!("{file}:{line}:{column}: "),
    };
    safe_text(&format!("{location}{message}"), 2 << 10)
}
