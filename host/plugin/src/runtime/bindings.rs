//! Rust bindings that are generated from `wit/v1/plugin.wit`, which documents each item.

wasmtime::component::bindgen!({
    path: "../../wit/v1",
    world: "host-side",
    imports: {
        "outboxd:plugin/brokers.send": async | trappable,
        "outboxd:plugin/brokers.send-all": async | trappable,
        "outboxd:plugin/http.send": async | trappable,
        "outboxd:plugin/http.wait": async | trappable,
        "outboxd:plugin/context.save": async | trappable,
        "outboxd:plugin/context.saved": async | trappable,
        default: trappable,
    },
    exports: { default: async },
    // Pass messages by reference, to avoid copying the payload.
    ownership: Borrowing { duplicate_if_necessary: false },
});
