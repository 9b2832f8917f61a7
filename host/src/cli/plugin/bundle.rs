//! Turns a JavaScript bundle into a component, for `outboxd plugin build`.
//!
//! By default, the component is a snapshot of the JavaScript engine's memory after the bundle's
//! top-level code has run, so an instance starts immediately however large the bundle is. But each
//! snapshot is a new component, which takes seconds to compile. So during development, the bundle's
//! bytecode is appended to the unchanged engine instead.

use std::future::ready;
use std::io::ErrorKind;
use std::path::Path;

use outboxd_base::input;
use outboxd_files::{COMPONENT_BYTES_MAX, ENGINE, Executable, with_code};
use outboxd_plugin::{Bundle, EngineState, PluginOptions, Pooling, SandboxOptions, error_chain};
use wasmtime_wizer::{ComponentInstanceState, Wizer};

use outboxd_config::Config;

/// How the bundle gets into the component.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Form {
    Snapshot,
    Bytecode,
}

/// Builds the component for `source`, the content of `file`. A source map is read from `FILE.map`.
pub async fn component_of(
    config: &Config,
    file: &Path,
    source: Vec<u8>,
    form: Form,
) -> Result<Vec<u8>, String> {
    let map = file.with_added_extension("map");
    let source_map = match input::text_file(&map, COMPONENT_BYTES_MAX) {
        Err(error) if error.kind() == ErrorKind::NotFound => None,
        read => Some(read.map_err(|error| format!("cannot read its source map {map:?}: {error}"))?),
    };
    let file = file.file_name().unwrap_or_default().to_string_lossy().into_owned();
    let bundle = Bundle { file, source: source.into(), source_map };
    let PluginOptions { cache_dir, sandbox, .. } = outboxd_daemon::plugin_options(config, vec![]);
    let options = SandboxOptions { slots: 1, pooling: Pooling::Off, ..sandbox };
    let component = match form {
        Form::Bytecode => {
            let (bytecode, _) = bundle.load(ENGINE.clone(), options, cache_dir.as_deref()).await?;
            with_code(&ENGINE.bytes, &bytecode)
        }
        Form::Snapshot => snapshot(bundle, options, cache_dir.as_deref()).await?,
    };
    if component.len() as u64 > COMPONENT_BYTES_MAX {
        return Err(format!(
            "the component would have {} MiB, and a relay loads at most {} MiB; minify the bundle, or import less",
            component.len().div_ceil(1 << 20),
            COMPONENT_BYTES_MAX >> 20
        ));
    }
    Ok(component)
}

/// Takes the snapshot with Wizer. Wizer adds *accessor* functions to the engine, which return its
/// memories and globals. The bundle is loaded into that engine, and Wizer builds the new component
/// from the accessors' results.
async fn snapshot(
    bundle: Bundle,
    options: SandboxOptions,
    cache_dir: Option<&Path>,
) -> Result<Vec<u8>, String> {
    let failed = |error| format!("the snapshot failed, please report it: {}", error_chain(&error));
    let wizer = Wizer::new();
    let (context, instrumented) = wizer.instrument_component(&ENGINE.bytes).map_err(failed)?;
    let (_, state) = bundle.load(Executable::new(instrumented.into()), options, cache_dir).await?;
    wizer.snapshot_component(&context, &mut AccessorResults(state)).await.map_err(failed)
}

/// The accessors' results, which were recorded when the bundle was loaded. Wizer can't call the
/// accessors itself, because its trait has no way to report a trap.
struct AccessorResults(EngineState);

impl AccessorResults {
    /// The little-endian bytes of the number that `accessor` returned.
    fn number<const BYTES: usize>(&self, accessor: &str) -> [u8; BYTES] {
        self.0[accessor][..].try_into().expect("Wizer asks for the type that it gave the accessor")
    }
}

impl ComponentInstanceState for AccessorResults {
    fn call_func_ret_list_u8(
        &mut self,
        _: &str,
        accessor: &str,
        contents: impl FnOnce(&[u8]) + Send,
    ) -> impl Future<Output = ()> + Send {
        contents(&self.0[accessor]);
        ready(())
    }

    fn call_func_ret_s32(&mut self, _: &str, accessor: &str) -> impl Future<Output = i32> + Send {
        ready(i32::from_le_bytes(self.number(accessor)))
    }

    fn call_func_ret_s64(&mut self, _: &str, accessor: &str) -> impl Future<Output = i64> + Send {
        ready(i64::from_le_bytes(self.number(accessor)))
    }

    fn call_func_ret_f32(&mut self, _: &str, accessor: &str) -> impl Future<Output = u32> + Send {
        ready(u32::from_le_bytes(self.number(accessor)))
    }

    fn call_func_ret_f64(&mut self, _: &str, accessor: &str) -> impl Future<Output = u64> + Send {
        ready(u64::from_le_bytes(self.number(accessor)))
    }
}
