//! Calls a function of an instance with dynamic values.

use std::future::poll_fn;
use std::pin::Pin;
use std::task::Poll;

use bytes::Bytes;
use serde::{Serialize, Serializer};
use wasmtime::component::{Func, Lift, Val};
use wasmtime::{Store, WasmBacktrace};

use super::exports::Signature;
use super::reader::Arguments;
use super::types::ValueType;
use super::writer::{Base64, Json};
use crate::engine::out_of_hostcall_fuel;
use crate::runtime::Host;
use crate::runtime::cpu::time_slice;

/// What a function has returned.
pub(super) enum Returned {
    Value(Option<Val>),
    Bytes(Bytes),
    /// The `ok` of a `result`.
    OkBytes(Bytes),
    /// Its `err`.
    ErrBytes(Bytes),
}

impl Signature {
    /// Whether its bytes can pass without a dynamic value for each of them. That needs a type that is known when this crate is compiled.
    pub(super) fn passes_bytes(&self) -> bool {
        use ValueType::{Bytes, Result, String};
        let is_known = |result: &ValueType| match result {
            Result(payloads) => matches!(**payloads, [Some(Bytes), None | Some(String | Bytes)]),
            other => *other == Bytes,
        };
        self.parameters == [Bytes] && self.result.as_ref().is_some_and(is_known)
    }

    pub(super) async fn call(&self, function: Func, store: &mut Store<Host>, arguments: Arguments) -> wasmtime::Result<Returned> {
        let bytes = match arguments {
            Arguments::Values(values) => return call(function, store, &values, self.result.is_some()).await.map(Returned::Value),
            Arguments::Bytes(bytes) => bytes,
        };
        let Some(ValueType::Result(payloads)) = &self.result else {
            return typed(function, store, bytes).await.map(Returned::Bytes);
        };
        let err = |payload: Option<Val>| Returned::Value(Some(Val::Result(Err(payload.map(Box::new)))));
        Ok(match payloads[1] {
            None => typed::<Result<_, ()>>(function, store, bytes).await?.map_or_else(|()| err(None), Returned::OkBytes),
            Some(ValueType::String) => {
                let result = typed::<Result<_, String>>(function, store, bytes).await?;
                result.map_or_else(|text| err(Some(Val::String(text))), Returned::OkBytes)
            }
            Some(_) => typed::<Result<_, _>>(function, store, bytes).await?.map_or_else(Returned::ErrBytes, Returned::OkBytes),
        })
    }
}

pub(super) async fn call(
    function: Func,
    store: &mut Store<Host>,
    arguments: &[Val],
    has_result: bool,
) -> wasmtime::Result<Option<Val>> {
    let mut results = vec![Val::Bool(false); usize::from(has_result)];
    function.call_async(store, arguments, &mut results).await?;
    Ok(results.pop())
}

async fn typed<R: Lift + 'static>(function: Func, store: &mut Store<Host>, bytes: Vec<u8>) -> wasmtime::Result<R> {
    let function = function.typed::<(Bytes,), (R,)>(&*store)?;
    Box::pin(function.call_async(store, (bytes.into(),))).await.map(|(result,)| result)
}

/// Awaits a call, and ignores every other yield.
///
/// Wasmtime copies a long list for a whole epoch, so the guest yields in the cleanup that follows. The copy counts for no quota, and
/// the tenant's other calls would each make one meanwhile.
pub(super) async fn without_pause_in_cleanup<F: Future>(mut call: Pin<&mut F>) -> F::Output {
    poll_fn(|cx| match call.as_mut().poll(cx) {
        Poll::Pending if time_slice::has_yielded() => call.as_mut().poll(cx),
        polled => polled,
    })
    .await
}

/// Whether wasmtime has refused to copy a result. The arguments of an import have the same limit, but the guest is on the stack then.
/// An `async func` hands over its result like such arguments.
pub(super) fn is_too_large(error: &wasmtime::Error, is_async: bool) -> bool {
    out_of_hostcall_fuel(error) && (is_async || !error.is::<WasmBacktrace>())
}

impl Returned {
    /// About how long its JSON is, if it is large. A buffer that grows would need twice the memory.
    pub(super) fn json_length(&self) -> usize {
        match self {
            Self::Value(_) => 0,
            Self::Bytes(bytes) | Self::OkBytes(bytes) | Self::ErrBytes(bytes) => bytes.len() / 3 * 4 + 16,
        }
    }

    pub(super) fn write<S: Serializer>(&self, ty: Option<&ValueType>, json: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::Value(value) => Json(value.as_ref(), ty).serialize(json),
            Self::Bytes(bytes) => Base64(bytes).serialize(json),
            Self::OkBytes(bytes) => json.collect_map([("ok", Base64(bytes))]),
            Self::ErrBytes(bytes) => json.collect_map([("err", Base64(bytes))]),
        }
    }
}
