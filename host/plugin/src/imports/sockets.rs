//! `wasi:sockets` for manifests that grant TCP.
//!
//! `wasmtime_wasi` implements most of the interface. This file replaces the functions that have to
//! check the grants or count toward the call's limits: creating a socket, resolving a name, and
//! finishing a connection attempt. Before it connects to an address, `wasmtime_wasi` asks
//! [`CurrentCall::admits`].

use std::future::Future;
use std::net::IpAddr;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll, Waker};
use std::vec;

use async_trait::async_trait;
use bytes::Bytes;
use outboxd_core::machine::Shortage;
use outboxd_egress::{EgressError, Lookup, take as take_from_budget};
use wasmtime::StoreContextMut;
use wasmtime::component::{Linker, Resource, ResourceType};
use wasmtime_wasi::p2::bindings::sockets::network::{ErrorCode, IpAddress, IpAddressFamily};
use wasmtime_wasi::p2::bindings::sockets::tcp::HostTcpSocket;
use wasmtime_wasi::p2::bindings::sockets::tcp_create_socket::Host as _;
use wasmtime_wasi::p2::pipe::{ClosedInputStream, ClosedOutputStream};
use wasmtime_wasi::p2::{
    DynInputStream, DynOutputStream, DynPollable, InputStream, Network, OutputStream, Pollable,
    SocketResult, StreamError, StreamResult, TcpSocket, subscribe,
};
use wasmtime_wasi::sockets::WasiSocketsView as _;

use super::current_call::CurrentCall;
use crate::runtime::call_state::CallState;

/// An instance holds at most this many sockets at once. Each takes a file descriptor of the relay.
const SOCKETS_MAX: u32 = 16;

/// Replaces the functions in a linker that has all of WASI.
pub(crate) fn add_to_linker(linker: &mut Linker<CallState>) -> wasmtime::Result<()> {
    linker.allow_shadowing(true);
    let mut sockets = linker.instance("wasi:sockets/tcp-create-socket@0.2.12")?;
    sockets.func_wrap(
        "create-tcp-socket",
        |mut store: Store<'_>, (family,): (IpAddressFamily,)| {
            Ok((store.data_mut().create_socket(family)?,))
        },
    )?;

    let mut tcp = linker.instance("wasi:sockets/tcp@0.2.12")?;
    // The closure of a resource is its destructor, and `rep` is its handle.
    tcp.resource("tcp-socket", ResourceType::host::<TcpSocket>(), |mut store, rep| {
        let state: &mut CallState = store.data_mut();
        state.open_sockets = state.open_sockets.saturating_sub(1);
        HostTcpSocket::drop(&mut state.sockets(), Resource::new_own(rep))
    })?;
    tcp.func_wrap(
        "[method]tcp-socket.finish-connect",
        |mut store: Store<'_>, (socket,): (Resource<TcpSocket>,)| {
            Ok((store.data_mut().finish_connect(socket)?,))
        },
    )?;

    let mut names = linker.instance("wasi:sockets/ip-name-lookup@0.2.12")?;
    names.resource(
        "resolve-address-stream",
        ResourceType::host::<Addresses>(),
        |mut store, rep| {
            let state: &mut CallState = store.data_mut();
            state.sockets().table.delete(Resource::<Addresses>::new_own(rep))?;
            Ok(())
        },
    )?;
    names.func_wrap(
        "resolve-addresses",
        |mut store: Store<'_>, (_network, name): (Resource<Network>, String)| {
            let state = store.data_mut();
            let addresses = match state.call.egress.look_up(&name) {
                Ok(look_up) => Ok(state.sockets().table.push(Addresses::Resolving(look_up))?),
                Err(error) => Err(to_error_code(&error)),
            };
            Ok((addresses,))
        },
    )?;
    names.func_wrap(
        "[method]resolve-address-stream.resolve-next-address",
        |mut store: Store<'_>, (addresses,): (Resource<Addresses>,)| {
            Ok((store.data_mut().sockets().table.get_mut(&addresses)?.next(),))
        },
    )?;
    names.func_wrap(
        "[method]resolve-address-stream.subscribe",
        |mut store: Store<'_>,
         (addresses,): (Resource<Addresses>,)|
         -> wasmtime::Result<(Resource<DynPollable>,)> {
            Ok((subscribe(store.data_mut().sockets().table, addresses)?,))
        },
    )?;
    linker.allow_shadowing(false);
    Ok(())
}

type Store<'a> = StoreContextMut<'a, CallState>;

type Streams = (Resource<DynInputStream>, Resource<DynOutputStream>);

impl CallState {
    fn create_socket(
        &mut self,
        family: IpAddressFamily,
    ) -> wasmtime::Result<Result<Resource<TcpSocket>, ErrorCode>> {
        if let Err(error) = self.call.egress.admit_socket() {
            return Ok(Err(to_error_code(&error)));
        }
        if self.open_sockets >= SOCKETS_MAX {
            self.call.egress.note(&EgressError::Denied(format!(
                "an instance holds at most {SOCKETS_MAX} sockets at once"
            )));
            return Ok(Err(ErrorCode::NewSocketLimit));
        }
        let socket = split_error_code(self.sockets().create_tcp_socket(family))?;
        match socket {
            Ok(_) => self.open_sockets += 1,
            Err(ErrorCode::NewSocketLimit) => self.call.egress.note(&Shortage::OpenFiles.into()),
            Err(_) => {}
        }
        Ok(socket)
    }

    /// Records the result of a connection attempt, and makes the connection's bytes count toward
    /// the call's budgets.
    fn finish_connect(
        &mut self,
        socket: Resource<TcpSocket>,
    ) -> wasmtime::Result<Result<Streams, ErrorCode>> {
        let (input_handle, output_handle) =
            match split_error_code(self.sockets().finish_connect(socket))? {
                Ok(streams) => streams,
                Err(code) => {
                    // Record only network errors. The guest's own mistakes say nothing about the
                    // target.
                    if matches!(
                        code,
                        ErrorCode::ConnectionRefused
                            | ErrorCode::ConnectionReset
                            | ErrorCode::ConnectionAborted
                            | ErrorCode::RemoteUnreachable
                            | ErrorCode::Timeout
                    ) {
                        let why = format!("TCP: {}", code.name().replace('-', " "));
                        self.call.egress.note_connection(Err(&EgressError::Connect(why)));
                    }
                    return Ok(Err(code));
                }
            };
        self.call.egress.note_connection(Ok(()));
        let call = self
            .current_call
            .get_or_insert_with(|| CurrentCall::new(self.call.egress.clone()))
            .clone();
        // Wrap both streams in place. A closed stream fills in while the real one is moved.
        let table = self.sockets().table;
        let input = table.get_mut(&input_handle)?;
        let inner = std::mem::replace(input, Box::new(ClosedInputStream));
        *input = Box::new(BudgetedStream { inner, call: call.clone() });
        let output = table.get_mut(&output_handle)?;
        let inner = std::mem::replace(output, Box::new(ClosedOutputStream));
        *output = Box::new(BudgetedStream { inner, call });
        Ok(Ok((input_handle, output_handle)))
    }
}

/// Separates the error codes of `wasmtime_wasi`, which the guest gets, from its traps.
fn split_error_code<T>(result: SocketResult<T>) -> wasmtime::Result<Result<T, ErrorCode>> {
    match result {
        Ok(value) => Ok(Ok(value)),
        Err(error) => Ok(Err(error.downcast()?)),
    }
}

fn to_error_code(error: &EgressError) -> ErrorCode {
    match error {
        EgressError::Dns(_) => ErrorCode::NameUnresolvable,
        _ => ErrorCode::AccessDenied,
    }
}

/// A name lookup, whose addresses the guest reads one at a time.
enum Addresses {
    Resolving(Lookup),
    Resolved(vec::IntoIter<IpAddr>),
    Failed(ErrorCode),
}

impl Addresses {
    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        let Addresses::Resolving(look_up) = self else { return Poll::Ready(()) };
        let Poll::Ready(ended) = std::pin::pin!(look_up).poll(cx) else { return Poll::Pending };
        *self = match ended {
            Ok(Ok(ips)) => Addresses::Resolved(ips.into_iter()),
            Ok(Err(error)) => Addresses::Failed(to_error_code(&error)),
            // The lookup's task has panicked or was cancelled.
            Err(_) => Addresses::Failed(ErrorCode::Unknown),
        };
        Poll::Ready(())
    }

    fn next(&mut self) -> Result<Option<IpAddress>, ErrorCode> {
        // Pick up the result if the lookup has finished, without waiting for it.
        let _ = self.poll(&mut Context::from_waker(Waker::noop()));
        match self {
            Addresses::Resolving(_) => Err(ErrorCode::WouldBlock),
            Addresses::Resolved(ips) => Ok(ips.next().map(IpAddress::from)),
            Addresses::Failed(code) => Err(*code),
        }
    }
}

#[async_trait]
impl Pollable for Addresses {
    async fn ready(&mut self) {
        std::future::poll_fn(|cx| self.poll(cx)).await;
    }
}

/// A stream whose bytes count against the call's budget.
struct BudgetedStream<S> {
    inner: S,
    call: CurrentCall,
}

impl<S> BudgetedStream<S> {
    fn over_budget(&self, error: EgressError) -> StreamError {
        let call = self.call.get();
        call.note(&error);
        StreamError::LastOperationFailed(wasmtime::Error::msg(error.to_string()))
    }
}

#[async_trait]
impl Pollable for BudgetedStream<DynInputStream> {
    async fn ready(&mut self) {
        self.inner.ready().await;
    }
}

#[async_trait]
impl InputStream for BudgetedStream<DynInputStream> {
    fn read(&mut self, size: usize) -> StreamResult<Bytes> {
        let budget = self.call.get().download_left.clone();
        let left = usize::try_from(budget.load(Ordering::Acquire)).unwrap_or(usize::MAX);
        if left == 0 && size > 0 {
            return Err(self.over_budget(EgressError::DownloadSpent));
        }
        let bytes = self.inner.read(size.min(left))?;
        if !take_from_budget(&budget, bytes.len()) {
            return Err(self.over_budget(EgressError::DownloadSpent));
        }
        Ok(bytes)
    }

    async fn cancel(&mut self) {
        self.inner.cancel().await;
    }
}

#[async_trait]
impl Pollable for BudgetedStream<DynOutputStream> {
    async fn ready(&mut self) {
        self.inner.ready().await;
    }
}

#[async_trait]
impl OutputStream for BudgetedStream<DynOutputStream> {
    fn write(&mut self, bytes: Bytes) -> StreamResult<()> {
        let budget = self.call.get().upload_left.clone();
        if !take_from_budget(&budget, bytes.len()) {
            return Err(self.over_budget(EgressError::UploadSpent));
        }
        let has_data = !bytes.is_empty();
        self.inner.write(bytes)?;
        if has_data {
            self.call.get().note_sent_over_tcp();
        }
        Ok(())
    }

    fn flush(&mut self) -> StreamResult<()> {
        self.inner.flush()
    }

    fn check_write(&mut self) -> StreamResult<usize> {
        self.inner.check_write()
    }

    async fn cancel(&mut self) {
        self.inner.cancel().await;
    }
}
