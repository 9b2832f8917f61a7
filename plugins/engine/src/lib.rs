//! The JavaScript engine of outboxd: QuickJS, the SDK and the web globals in one component.
//!
//! This crate connects QuickJS to the host. The SDK, the event loop and the globals are in
//! `runtime/`, which `initialize` evaluates once, before the build takes a snapshot of the memory.

mod code;
mod contract;
mod heap;
mod json;
mod natives;
mod requests;
mod secrets;
mod source_map;
mod system;
mod time_zones;
mod values;

use std::cell::{Cell, OnceCell};

use rquickjs::function::IntoArgs;
use rquickjs::{Context, Ctx, FromJs, Function, Object, Persistent, Runtime};

use crate::bindings::exports::outboxd::plugin::batch_handler;
use crate::bindings::exports::outboxd::plugin::handler::{self, Failure, Message};
use crate::bindings::exports::outboxd::script::engine::{self, Problem, Rejection};
use crate::bindings::outboxd::plugin::messages::Retry;
use crate::values::{Bytes, Text};

mod bindings {
    wit_bindgen::generate!({
        path: ["../../wit/v1", "../../wit/script", "world.wit"],
        world: "outboxd:engine/javascript",
        generate_all,
    });
}

/// `runtime/main.ts`, bundled by `build`.
const RUNTIME: &str = include_str!(env!("OUTBOXD_RUNTIME_JS"));
/// QuickJS throws a `RangeError` when it has used this much of the stack in linear memory, whose
/// size `build` sets.
const STACK_BYTES_MAX: usize = 320 << 10;
/// A call can allocate this much before the first garbage collection, which would touch every page
/// of the snapshot.
const UNCOLLECTED_BYTES_MAX: usize = 2 << 20;
/// How much free memory a snapshot includes, because growing the memory during a call costs two
/// system calls.
const SPARE_BYTES: usize = 256 << 10;

thread_local! {
    static CONTEXT: OnceCell<Context> = const { OnceCell::new() };
    /// The exports of `runtime/main.ts`.
    static EXPORTS: OnceCell<Persistent<Object<'static>>> = const { OnceCell::new() };
    static IS_LOADED: Cell<bool> = const { Cell::new(false) };
}

/// Starts QuickJS and the runtime. The build calls this once, and then takes the snapshot.
#[unsafe(export_name = "wizer-initialize")]
extern "C" fn initialize() {
    let bytecode = runtime_bytecode().expect("the runtime compiles");
    let runtime = Runtime::new().expect("memory for QuickJS");
    runtime.set_max_stack_size(STACK_BYTES_MAX);
    let context = Context::full(&runtime).expect("memory for QuickJS");
    context.with(|ctx| {
        let exports = start_runtime(&ctx, &bytecode).expect("the runtime starts");
        EXPORTS.with(|cell| cell.set(Persistent::save(&ctx, exports)).ok());
    });
    runtime.set_host_promise_rejection_tracker(Some(Box::new(
        |ctx, promise, reason, is_handled| {
            call::<_, ()>(&ctx, "trackRejection", (promise, reason, is_handled));
        },
    )));
    runtime.set_interrupt_handler(Some(Box::new(must_interrupt)));
    CONTEXT.with(|cell| cell.set(context).ok());
    prepare_snapshot();
    system::connect();
}

/// Returns whether to interrupt the plugin, because its CPU budget is spent. QuickJS calls this
/// after every 10,000 jumps and calls.
fn must_interrupt() -> bool {
    let is_spent = system::has_just_run_out_of_cpu();
    if is_spent {
        // SAFETY: QuickJS is running code of this context, so the runtime is locked.
        let ctx = unsafe { Ctx::from_raw(context().as_raw()) };
        call::<_, ()>(&ctx, "reportNextPlace", ());
    }
    is_spent
}

/// Compiles the runtime to bytecode in a separate QuickJS instance. If it were evaluated from
/// source, each function would keep a copy of its source text.
fn runtime_bytecode() -> rquickjs::Result<Vec<u8>> {
    Context::full(&Runtime::new()?)?.with(|ctx| code::bytecode(&ctx, "outboxd:runtime", RUNTIME))
}

fn start_runtime<'js>(ctx: &Ctx<'js>, bytecode: &[u8]) -> rquickjs::Result<Object<'js>> {
    let host = Object::new(ctx.clone())?;
    contract::define(&host)?;
    json::define(&host)?;
    natives::define(&host)?;
    requests::define(&host)?;
    secrets::define(&host)?;
    system::define(&host)?;
    time_zones::define(&host)?;
    let module = code::module(ctx, bytecode)?;
    module.meta()?.set("host", host)?;
    let (module, evaluated) = module.eval()?;
    evaluated.finish::<()>()?;
    module.namespace()
}

/// Tidies the heap, so that calls that start from the snapshot touch few pages.
fn prepare_snapshot() {
    let runtime = context().runtime().clone();
    runtime.run_gc();
    context().with(|ctx| heap::close_gaps(&ctx));
    let used = usize::try_from(runtime.memory_usage().malloc_size).unwrap_or_default();
    runtime.set_gc_threshold(used + UNCOLLECTED_BYTES_MAX.max(used / 4));
    drop(std::hint::black_box(Vec::<u8>::with_capacity(SPARE_BYTES)));
}

fn context() -> Context {
    CONTEXT.with(|cell| cell.get().expect("the build has run `initialize`").clone())
}

/// Calls an export of `runtime/main.ts`. Those functions catch what a plugin throws, so an
/// exception that reaches this point ends the call.
fn call<'js, A: IntoArgs<'js>, R: FromJs<'js>>(ctx: &Ctx<'js>, name: &str, arguments: A) -> R {
    let exports = EXPORTS.with(|cell| cell.get().expect("the runtime has started").clone());
    let function = exports.restore(ctx).and_then(|exports| exports.get::<_, Function>(name));
    or_exit(ctx, function.and_then(|function| function.call(arguments)))
}

fn or_exit<T>(ctx: &Ctx<'_>, result: rquickjs::Result<T>) -> T {
    result.unwrap_or_else(|error| system::exit(&values::describe(ctx, &error)))
}

/// Loads the plugin's compiled code (see `code.rs`), and runs its top level.
fn load(ctx: &Ctx<'_>, is_for_snapshot: bool) -> Result<(), Rejection> {
    let mut bytes = bindings::outboxd::script::code::get();
    let parts = code::split(&bytes);
    let [source_table, findings, imports @ .., main] = &parts[..] else {
        return Err(invalid(
            "the JavaScript engine has no code to run; it is not a plugin by itself".into(),
        ));
    };
    secrets::choose_form(parts[2..].iter().copied());
    imports.iter().for_each(|import| drop(or_exit(ctx, code::module(ctx, import))));
    let module = or_exit(ctx, code::module(ctx, main));
    let non_empty = |part: &[u8]| (!part.is_empty()).then(|| Bytes(part.to_vec()));
    call::<_, ()>(
        ctx,
        "beginLoad",
        (non_empty(source_table), non_empty(findings), is_for_snapshot),
    );
    if is_for_snapshot {
        // Zeroing the buffer keeps it out of the snapshot, which doesn't store zeros.
        bytes.fill(0);
    }
    drop(std::hint::black_box(bytes));

    let (evaluated, exports) = match module.eval() {
        Ok((module, evaluated)) => (evaluated, or_exit(ctx, module.namespace())),
        Err(_) => return Err(rejection(ctx, call(ctx, "linkFailed", (ctx.catch(),)))),
    };
    match call::<_, Option<Object>>(ctx, "finishLoad", (evaluated, exports)) {
        Some(problem) => Err(rejection(ctx, problem)),
        None => {
            IS_LOADED.set(true);
            Ok(())
        }
    }
}

/// Runs the top level, unless a snapshot or an earlier call has.
fn require_loaded(ctx: &Ctx<'_>) {
    if IS_LOADED.get() {
        return;
    }
    match load(ctx, false) {
        Ok(()) => {}
        Err(Rejection::NoHandler) => system::exit("the plugin exports no `handle`"),
        Err(Rejection::Invalid(problem)) => system::exit(&problem.message),
    }
}

fn invalid(message: String) -> Rejection {
    Rejection::Invalid(Problem { line: 0, column: 0, message })
}

/// Converts the runtime's `Rejection`.
fn rejection<'js>(ctx: &Ctx<'js>, object: Object<'js>) -> Rejection {
    let Some(Text(message)) = or_exit(ctx, object.get("message")) else {
        return Rejection::NoHandler;
    };
    let number = |name| or_exit(ctx, object.get::<_, Option<u32>>(name)).unwrap_or(0);
    Rejection::Invalid(Problem { line: number("line"), column: number("column"), message })
}

fn outcome<'js>(ctx: &Ctx<'js>, object: Option<Object<'js>>) -> Result<(), Failure> {
    object.map_or(Ok(()), |object| Err(or_exit(ctx, failure(&object))))
}

/// Converts the runtime's `ContractFailure`.
fn failure(object: &Object<'_>) -> rquickjs::Result<Failure> {
    if object.get::<_, String>("tag")? == "cancel" {
        return Ok(Failure::Cancel(object.get::<_, Text>("val")?.0));
    }
    let retry: Object = object.get("val")?;
    Ok(Failure::Retry(Retry {
        reason: retry.get::<_, Text>("reason")?.0,
        after_ms: retry.get("afterMs")?,
    }))
}

struct Engine;
bindings::export!(Engine with_types_in bindings);

impl handler::Guest for Engine {
    fn handle(message: Message) -> Result<(), Failure> {
        context().with(|ctx| {
            require_loaded(&ctx);
            secrets::begin_call();
            let message = or_exit(&ctx, contract::message(&ctx, message));
            outcome(&ctx, call(&ctx, "handle", (message,)))
        })
    }
}

impl batch_handler::Guest for Engine {
    fn accepts_batches() -> bool {
        context().with(|ctx| {
            require_loaded(&ctx);
            call(&ctx, "acceptsBatches", ())
        })
    }

    fn handle_batch(messages: Vec<Message>) -> Vec<Result<(), Failure>> {
        context().with(|ctx| {
            require_loaded(&ctx);
            secrets::begin_call();
            let messages =
                messages.into_iter().map(|message| or_exit(&ctx, contract::message(&ctx, message)));
            let failures: Vec<Option<Object>> =
                call(&ctx, "handleBatch", (messages.collect::<Vec<_>>(),));
            failures.into_iter().map(|failure| outcome(&ctx, failure)).collect()
        })
    }
}

impl engine::Guest for Engine {
    fn compile(
        name: String,
        source: Vec<u8>,
        source_map: Option<String>,
    ) -> Result<Vec<u8>, Rejection> {
        context().with(|ctx| {
            let imports = Bytes(bindings::outboxd::script::code::get());
            let compiled: Object =
                call(&ctx, "compile", (name, Bytes(source), imports, source_map));
            let Some(parts) = or_exit(&ctx, compiled.get::<_, Option<Vec<Bytes>>>("parts")) else {
                return Err(rejection(&ctx, compiled));
            };
            Ok(code::join(parts.iter().map(|part| &part.0[..])))
        })
    }

    fn check() -> Result<(), Rejection> {
        context().with(|ctx| load(&ctx, false))
    }

    fn preload() -> Result<(), Rejection> {
        context().with(|ctx| load(&ctx, true))?;
        prepare_snapshot();
        Ok(())
    }
}
