//! Measures the host memory that a guest holds through `wasi:http` resources.

use std::any::Any;

use wasmtime::component::ResourceTable;
use wasmtime_wasi_http::FieldMap;
use wasmtime_wasi_http::p2::bindings::http::types::{Method, Scheme};
use wasmtime_wasi_http::p2::types::{HostOutgoingRequest, HostOutgoingResponse};

use crate::imports::wasi_http::BODY_CHUNK_BYTES;

/// The limit on a guest's headers and unsent requests. They are in host memory, so the guest's
/// memory limit does not cover them. Bytes.
pub(crate) const BUFFERED_BYTES_MAX: usize = 4 << 20;

/// Estimates the buffered bytes. This runs at each epoch tick, so a guest can briefly exceed the
/// limit.
pub(crate) fn buffered_bytes(table: &ResourceTable) -> usize {
    table.iter().map(|(_, resource)| bytes_of(resource.entry())).sum()
}

fn bytes_of(resource: &(dyn Any + Send)) -> usize {
    if let Some(headers) = resource.downcast_ref::<FieldMap>() {
        header_bytes(headers)
    } else if let Some(request) = resource.downcast_ref::<HostOutgoingRequest>() {
        let HostOutgoingRequest { method, scheme, authority, path_with_query, headers, body } =
            request;
        let method = if let Method::Other(method) = method { method.len() } else { 0 };
        let scheme = if let Some(Scheme::Other(scheme)) = scheme { scheme.len() } else { 0 };
        let texts =
            [authority, path_with_query].into_iter().flatten().map(String::len).sum::<usize>();
        method + scheme + texts + header_bytes(headers) + body_bytes(body.is_some())
    } else if let Some(response) = resource.downcast_ref::<HostOutgoingResponse>() {
        header_bytes(&response.headers) + body_bytes(response.body.is_some())
    } else {
        0
    }
}

/// The overhead of a header, without its name and value. Bytes.
const HEADER_BYTES: usize = 100;

fn header_bytes(headers: &FieldMap) -> usize {
    headers.iter().map(|(name, value)| HEADER_BYTES + name.as_str().len() + value.len()).sum()
}

/// The host buffers two chunks of a body before the guest blocks.
fn body_bytes(has_body: bool) -> usize {
    if has_body { 2 * BODY_CHUNK_BYTES } else { 0 }
}
