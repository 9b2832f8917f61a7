//! Adds every host interface to a linker.

use wasmtime::component::{HasSelf, Linker};
use wasmtime::{Engine, StoreContextMut};

use super::settings::bindings::wasi::config::store;
use super::{clocks, sockets};
use crate::manifest::Profile;
use crate::runtime::bindings::HostSide;
use crate::runtime::bindings::outboxd::plugin::messages;
use crate::runtime::call_state::CallState;

/// The import that marks an interpreter, even if its snapshot already contains the plugin's code.
pub(crate) const CODE_IMPORT: &str = "outboxd:script/code@1.0.0";

// This interface has only types.
impl messages::Host for CallState {}

/// Creates the linker for a profile. `Std` has all of WASI 0.2, but no files or environment
/// variables. `Minimal` has only the parts that a plugin without a language runtime needs.
pub(crate) fn linker(engine: &Engine, profile: Profile) -> wasmtime::Result<Linker<CallState>> {
    let mut linker = Linker::new(engine);
    match profile {
        Profile::Std => {
            wasmtime_wasi::p2::add_to_linker_async(&mut linker)?;
            sockets::add_to_linker(&mut linker)?;
        }
        Profile::Minimal => wasmtime_wasi::p2::add_to_linker_proxy_interfaces_async(&mut linker)?,
    }
    clocks::add_to_linker(&mut linker, |state: &mut CallState| &mut state.wall_clock)?;
    wasmtime_wasi_http::p2::add_only_http_to_linker_async(&mut linker)?;
    store::add_to_linker::<_, HasSelf<_>>(&mut linker, |state: &mut CallState| state)?;
    HostSide::add_to_linker::<_, HasSelf<_>>(&mut linker, |state: &mut CallState| state)?;
    let mut code = linker.instance(CODE_IMPORT)?;
    code.func_wrap("get", |store: StoreContextMut<'_, CallState>, (): ()| {
        Ok((store.data().script.clone(),))
    })?;
    Ok(linker)
}
