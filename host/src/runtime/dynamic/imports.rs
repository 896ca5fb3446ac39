//! Answers the imports of a served plugin with JSON, from a platform in another process.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::StreamExt as _;
use futures_util::stream::BoxStream;
use serde::Serializer as _;
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout_at};
use wasmtime::component::types::ComponentFunc;
use wasmtime::component::{Linker, Val};
use wasmtime::{Result, bail, format_err};

use super::allowance::{CountedJson, Form};
use super::exports::{PluginFunction, Signature};
use super::reader::{self, Misfit};
use super::writer::Json;
use super::{DynamicCallError, growth};
use crate::error::Error;
use crate::lock::overload::call::{TimedCall as _, record_effect};
use crate::printable::{MAX_TEXT, short_line};
use crate::runtime::call::context::CallContext;
use crate::runtime::loaded::Loaded;
use crate::runtime::{Host, PlatformError, Plugins, Runtime};

/// How many requests one call has at the platform at once. Each takes a connection.
const AT_ONCE: usize = 8;

/// How long before the call's timeout a wait ends at the earliest, so that the call's outcome can name the platform.
const MARGIN: Duration = Duration::from_millis(250);

/// The platform of one call. A request to a plugin has it as the extension `Arc<dyn JsonPlatform>`.
pub trait JsonPlatform: Send + Sync {
    /// Sends the arguments of an import, and returns the parts of its result. An error says why there is none.
    fn ask(&self, function: &str, arguments: Bytes) -> BoxStream<'static, Result<Bytes, String>>;
}

/// Ends a call whose platform has not answered an import.
#[derive(Debug, thiserror::Error)]
#[error("the platform has not answered `{function}`: {why}")]
pub struct PlatformFailure {
    pub(crate) function: String,
    why: String,
}

/// A platform, and the call that asks it.
pub(crate) struct AskedPlatform {
    platform: Arc<dyn JsonPlatform>,
    loaded: Loaded,
    began: Instant,
    permits: Semaphore,
}

impl Runtime {
    /// Defines these functions of a world, so that each asks the [`JsonPlatform`] of its call. This is public for the command line only.
    ///
    /// # Errors
    /// As [`Runtime::platform_functions`].
    #[doc(hidden)]
    pub fn json_imports<'a>(
        &self,
        functions: impl Iterator<Item = (&'a PluginFunction, bool)> + Clone,
    ) -> Result<Plugins, Error> {
        self.platform_functions(|linker| {
            functions.into_iter().try_for_each(|(function, is_async)| define(linker, function, is_async))
        })
    }
}

fn define(linker: &mut Linker<Host>, function: &PluginFunction, is_async: bool) -> Result<()> {
    let mut instance = match &function.interface {
        Some(name) => linker.instance(name)?,
        None => linker.root(),
    };
    let own = Arc::new(function.clone());
    if is_async {
        instance.func_new_concurrent(&function.function, move |_, ty, arguments, results| {
            Box::pin(answer(Arc::clone(&own), ty, arguments, results))
        })
    } else {
        instance.func_new_async(&function.function, move |_, ty, arguments, results| {
            Box::new(answer(Arc::clone(&own), ty, arguments, results))
        })
    }
}

async fn answer(function: Arc<PluginFunction>, ty: ComponentFunc, arguments: &[Val], results: &mut [Val]) -> Result<()> {
    let (name, call) = (function.name(), CallContext::current().filter(|call| call.response.get().is_some()));
    let (Some(call), Some(world)) = (call, &function.in_world) else {
        bail!("it called `{name}` of its platform before its first call")
    };
    let Some(asked) = call.platform.get().and_then(|platform| platform.downcast_ref::<AskedPlatform>()) else {
        return Err(failure(name, "the guest has no address for its imports"));
    };
    let request = asked.request(world, &ty, arguments).await.map_err(|why| of_guest(name, why))?;
    // The platform may act on it, so an overloaded lock lets the call finish.
    record_effect();
    let reply = asked.reply(name, request);
    let mut reply = match call.deadline().and_then(|deadline| asked.end_of_wait(deadline)) {
        Some(end) => timeout_at(end, reply).await.map_err(|_| failure(name, "it took longer than the call's timeout"))??,
        None => reply.await?,
    };
    let (Some(result), Some(known), Some(own)) = (results.first_mut(), &world.result, ty.results().next()) else { return Ok(()) };
    let value = reader::read_value(&reply.text, known, &mut |bytes| reply.allowance.take(bytes));
    reply.allowance.take(value.as_ref().map_or(0, size_as_values));
    reply.allowance.check().await.map_err(|why| of_reply(name, why))?;
    let value = value.map_err(|Misfit { path, why }| {
        let place = if path.is_empty() { String::new() } else { format!(" at {path:?}") };
        failure(name, &format!("its reply has another type{place}: {why}"))
    })?;
    *result = growth::result(value, known, &own).ok_or_else(|| format_err!("it imports `{name}` with another type"))?;
    Ok(())
}

impl AskedPlatform {
    pub(crate) fn new(platform: Arc<dyn JsonPlatform>, loaded: Loaded) -> Self {
        Self { platform, loaded, began: Instant::now(), permits: Semaphore::new(AT_ONCE) }
    }

    /// `None` if the plugin has left the platform less than a tenth of the timeout. The timeout is then its own.
    fn end_of_wait(&self, deadline: Instant) -> Option<Instant> {
        let (left, whole) = (deadline.saturating_duration_since(Instant::now()), deadline.saturating_duration_since(self.began));
        (left >= whole / 10).then(|| deadline - MARGIN.min(whole / 20))
    }

    /// The JSON counts for the tenant until it is sent, and so do the dynamic values that wasmtime has made of the arguments.
    async fn request(&self, world: &Signature, ty: &ComponentFunc, arguments: &[Val]) -> Result<CountedJson, DynamicCallError> {
        let (mut json, mut values) = (CountedJson::empty(&self.loaded, Form::Import), vec![None; world.names.len()]);
        for ((at, (name, _)), value) in ty.params().enumerate().zip(arguments) {
            if let Some(place) =
                growth::parameter_place(&world.names, arguments.len(), (at, name)).and_then(|at| values.get_mut(at))
            {
                *place = Some(value);
            }
        }
        let members = world.names.iter().zip(values.into_iter().zip(&world.parameters).map(|(value, ty)| Json(value, Some(ty))));
        // Only the allowance can stop it.
        let _ = serde_json::Serializer::new(&mut json).collect_map(members);
        json.allowance.take(arguments.iter().map(size_of_value).sum());
        json.allowance.check().await.map(|()| json)
    }

    async fn reply(&self, name: &str, request: CountedJson) -> Result<CountedJson> {
        let _permit = self.permits.acquire().await;
        // The dynamic values stay until the import returns.
        let CountedJson { text, allowance: _counted } = request;
        let (mut parts, mut reply) = (self.platform.ask(name, text.into()), CountedJson::empty(&self.loaded, Form::Import));
        while let Some(part) = parts.next().await {
            reply.append(&part.map_err(|why| failure(name, &why))?).await.map_err(|why| of_reply(name, why))?;
        }
        Ok(reply)
    }
}

fn failure(function: &str, why: &str) -> wasmtime::Error {
    PlatformError::new(PlatformFailure { function: function.to_owned(), why: short_line(why, MAX_TEXT) }).into()
}

/// A spent quota is no fault of the platform.
fn of_reply(function: &str, why: DynamicCallError) -> wasmtime::Error {
    match why {
        DynamicCallError::ResultTooLarge(limit) => failure(function, &format!("its reply needs {limit}")),
        why => of_guest(function, why),
    }
}

fn of_guest(function: &str, why: DynamicCallError) -> wasmtime::Error {
    match why {
        DynamicCallError::ResultTooLarge(limit) => format_err!("its arguments for `{function}` need {limit}"),
        why => format_err!("it called `{function}`: {why}"),
    }
}

fn size_of_value(value: &Val) -> usize {
    let inner = match value {
        Val::String(text) | Val::Enum(text) => text.len(),
        Val::Flags(names) => names.iter().map(|name| size_of::<String>() + name.len()).sum(),
        Val::List(items) | Val::Tuple(items) => items.iter().map(size_of_value).sum(),
        Val::Record(fields) => fields.iter().map(|(name, field)| size_of::<String>() + name.len() + size_of_value(field)).sum(),
        Val::Variant(_, payload) | Val::Option(payload) | Val::Result(Ok(payload) | Err(payload)) => {
            payload.as_deref().map_or(0, size_of_value)
        }
        _ => 0,
    };
    size_of::<Val>() + inner
}

/// What the dynamic values of a reply take besides what the reader has counted.
fn size_as_values(value: &reader::Argument) -> usize {
    match value {
        reader::Argument::Bytes(bytes) => bytes.len() * size_of::<Val>(),
        reader::Argument::Items(items) => items.iter().map(|item| size_of::<Val>() + size_as_values(item)).sum(),
        reader::Argument::Case(_, payload) => payload.as_deref().map_or(0, size_as_values),
        _ => 0,
    }
}
