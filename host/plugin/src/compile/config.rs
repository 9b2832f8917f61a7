//! The wasmtime settings that the relay and the compiler process share.

use std::num::NonZeroUsize;

use wasmtime::{Config, OptLevel, Strategy, WasmBacktraceDetails, WasmFeatures};

/// Returns the engine settings. Every WebAssembly proposal that plugins don't need is disabled.
pub(crate) fn strict_config() -> Config {
    let mut config = Config::new();
    // Multi-memory stays on: the adapters between the parts of a composed component use two
    // memories. Tail calls stay on: a size-optimised JavaScript engine needs them. Wide arithmetic
    // only adds instructions for integers, which compilers have begun to use.
    config
        .wasm_component_model(true)
        .wasm_features(WasmFeatures::CM_ASYNC | WasmFeatures::CM_MAP, false)
        .concurrency_support(false)
        .wasm_gc(false)
        .wasm_features(WasmFeatures::FUNCTION_REFERENCES | WasmFeatures::EXCEPTIONS, false)
        .gc_support(false)
        .wasm_features(WasmFeatures::THREADS, false)
        .shared_memory(false)
        .wasm_memory64(false)
        .wasm_relaxed_simd(false)
        .wasm_stack_switching(false);
    config
        .strategy(Strategy::Cranelift)
        .cranelift_opt_level(OptLevel::Speed)
        .parallel_compilation(true)
        // Registering unwind tables is slow when modules are loaded and unloaded often.
        .native_unwind_info(false)
        .epoch_interruption(true)
        .consume_fuel(false)
        // The default depends on an environment variable.
        .wasm_backtrace_details(WasmBacktraceDetails::Disable)
        .wasm_backtrace_max_frames(NonZeroUsize::new(20));
    // The guest gets 512 KiB of its fiber's 2 MiB stack. The rest is for host functions.
    config.max_wasm_stack(512 << 10).async_stack_size(2 << 20).memory_init_cow(true);
    config
}

#[cfg(test)]
mod tests {
    use wasmtime::component::Component;
    use wasmtime::{Engine, Instance, Module, Store, Trap};

    use super::*;

    /// This queries the engine at run time, because Cargo unifies features across a build, and
    /// wasmtime's defaults change between versions.
    #[test]
    fn exactly_the_wanted_proposals_are_on() {
        let engine = Engine::new(&strict_config()).unwrap();

        let features = format!("{:?}", engine.get_wasm_features());
        let mut on: Vec<&str> = features
            .trim_start_matches("WasmFeatures(")
            .trim_end_matches(')')
            .split(" | ")
            .collect();
        on.sort_unstable();

        let mut wanted = [
            "MUTABLE_GLOBAL",
            "SATURATING_FLOAT_TO_INT",
            "SIGN_EXTENSION",
            "REFERENCE_TYPES",
            "MULTI_VALUE",
            "BULK_MEMORY",
            "SIMD",
            "TAIL_CALL",
            "FLOATS",
            "MULTI_MEMORY",
            "EXTENDED_CONST",
            "WIDE_ARITHMETIC",
            "COMPONENT_MODEL",
        ];
        wanted.sort_unstable();
        assert_eq!(on, wanted);
    }

    /// This build of wasmtime lacks the `gc` feature. The type check of an indirect call must work
    /// without it.
    #[test]
    fn an_indirect_call_of_the_wrong_type_traps() {
        let engine = Engine::new(&strict_config()).unwrap();
        let text = "(module (table funcref (elem $f)) (func $f (param i32)) (func $main (call_indirect (i32.const 0))) (start $main))";
        let module = Module::from_binary(&engine, &wat::parse_str(text).unwrap()).unwrap();
        let mut store = Store::new(&engine, ());
        store.set_epoch_deadline(1);

        let error = Instance::new(&mut store, &module, &[]).unwrap_err();

        assert_eq!(error.downcast_ref(), Some(&Trap::BadSignature));
    }

    #[test]
    fn one_component_of_each_banned_proposal_is_refused() {
        let engine = Engine::new(&strict_config()).unwrap();
        let core = |fields: &str| format!("(component (core module {fields}))");
        for (proposal, text) in [
            ("gc", core("(type (struct (field i32)))")),
            ("gc arrays", core("(type (array (mut i8)))")),
            ("i31", core("(func (drop (ref.i31 (i32.const 1))))")),
            (
                "function references",
                core("(type $f (func)) (func (param (ref $f)) (call_ref $f (local.get 0)))"),
            ),
            ("exceptions", core("(tag $t) (func (throw $t))")),
            ("try_table", core("(func (try_table))")),
            ("threads", core("(memory 1 1 shared)")),
            ("atomics", core("(memory 1) (func (drop (i32.atomic.load (i32.const 0))))")),
            ("memory64", core("(memory i64 1)")),
            ("table64", core("(table i64 1 funcref)")),
            (
                "relaxed simd",
                core(
                    "(func (param v128) (result v128) (i32x4.relaxed_trunc_f32x4_s (local.get 0)))",
                ),
            ),
            ("stack switching", core("(type $f (func)) (type $c (cont $f))")),
            ("custom page sizes", core("(memory 1 (pagesize 1))")),
            ("shared everything", core("(global (shared i32) (i32.const 0))")),
            ("component async", "(component (import \"f\" (func async)))".into()),
            ("component streams", "(component (type (stream u8)))".into()),
            ("component futures", "(component (type (future u8)))".into()),
            ("component maps", "(component (type (map string u8)))".into()),
            ("error context", "(component (type error-context))".into()),
            ("component values", "(component (import \"v\" (value string)))".into()),
        ] {
            let bytes = wat::parse_str(&text).unwrap_or_else(|error| panic!("{proposal}: {error}"));
            assert!(Component::from_binary(&engine, &bytes).is_err(), "{proposal} was accepted");
        }
    }
}
