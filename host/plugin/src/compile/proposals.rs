//! Names the WebAssembly proposals that a component needs and the sandbox has turned off.

use wasmparser::{Validator, WasmFeatures as Features};

/// Each proposal, with its usual name and what to do instead.
const UNSUPPORTED: [(Features, &str, &str); 8] = [
    (
        Features::GC.union(Features::FUNCTION_REFERENCES),
        "Wasm GC",
        "use a compiler that targets linear memory",
    ),
    (
        Features::EXCEPTIONS.union(Features::LEGACY_EXCEPTIONS),
        "Wasm exceptions",
        "build it without them, for example with -fno-exceptions or panic=abort",
    ),
    (
        Features::CM_ASYNC,
        "async functions, futures or streams (WASI 0.3)",
        "generate synchronous bindings for WASI 0.2",
    ),
    (Features::CM_MAP, "WIT's map type", "use a list of tuples"),
    (Features::THREADS, "Wasm threads", "build it without atomics and shared memory"),
    (Features::MEMORY64, "64-bit memory", "build it for wasm32"),
    (Features::GC_TYPES, "externref", "build it for WASI, and not for a browser"),
    (Features::RELAXED_SIMD, "relaxed SIMD", "build it with plain SIMD"),
];

/// Returns `None` if the component needs none of them, or would be invalid with them too.
pub(super) fn unsupported(component: &[u8]) -> Option<String> {
    let validate = |features| Validator::new_with_features(features).validate_all(component);
    validate(Features::all()).ok()?;
    let (_, name, advice) =
        UNSUPPORTED.iter().find(|(proposal, ..)| validate(Features::all() - *proposal).is_err())?;
    Some(format!("it uses {name}, which outboxd does not support; {advice}"))
}

#[cfg(test)]
mod tests {
    use wasmtime::Engine;

    use crate::compile::{Compiler, strict_config};

    #[test]
    fn the_error_names_the_proposal() {
        let engine = Engine::new(&strict_config()).unwrap();
        for (fields, expected) in [
            ("(core module (type (struct (field i32))))", "it uses Wasm GC"),
            ("(core module (tag $t) (func (throw $t)))", "it uses Wasm exceptions"),
            ("(core module (func try catch_all end))", "it uses Wasm exceptions"),
            ("(import \"f\" (func async))", "WASI 0.3"),
            ("(type (stream u8))", "WASI 0.3"),
            ("(type (map string u8))", "it uses WIT's map type"),
            ("(core module (memory 1 1 shared))", "it uses Wasm threads"),
            ("(core module (func (param externref)))", "it uses externref"),
            ("(core module (memory i64 1))", "wasm32"),
            ("(core module (func (result i32)))", "type mismatch"),
        ] {
            let component = wat::parse_str(format!("(component {fields})")).unwrap();

            let error = String::from(
                Compiler::InProcess
                    .compile(&engine, &component, &crate::SandboxOptions::default().budget())
                    .unwrap_err(),
            );

            assert!(error.contains(expected), "{error}");
        }
    }
}
