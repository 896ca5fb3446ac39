//! Plugins whose world is known only when the program runs. Their arguments and results are JSON.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use thiserror::Error as ThisError;
use wasmtime::component::{Instance, InstancePre, Type, Val};
use wasmtime::{Store, WasmBacktrace};

pub(super) use self::allowance::CountedJson;
use self::allowance::Form;
pub use self::allowance::ValueLimit;
pub use self::exports::PluginFunction;
use self::exports::{Exports, Signature};
#[cfg(feature = "http")]
pub(super) use self::imports::AskedPlatform;
#[cfg(feature = "http")]
pub use self::imports::{JsonPlatform, PlatformFailure};
use self::lowering::Arguments;
use self::reader::Misfit;
pub use self::types::{Labels, ValueType};
use super::call::Call;
use super::call::ranking::Origin;
use super::cpu::route::Route;
use super::loaded::Loaded;
use super::{GuestError, Host, Plugin, PluginWorld};
use crate::engine::out_of_hostcall_fuel;
use crate::json_forms;

mod allowance;
mod exports;
mod growth;
#[cfg(feature = "http")]
mod imports;
mod invocation;
mod layout;
mod lifting;
mod lowering;
mod reader;
#[cfg(test)]
mod tests;
mod types;
mod writer;

/// The world of a plugin with any exports. Its functions are called by name, with JSON, so it needs no `bindgen!`.
///
/// ```no_run
/// # async fn example(tenant: bellwether::Tenant) -> Result<(), Box<dyn std::error::Error>> {
/// use bellwether::runtime::AnyWorld;
///
/// let plugin = tenant.load_plugin::<AnyWorld>("tickets.wasm").await?;
/// assert_eq!(plugin.functions()[0].name(), "sell");
/// assert_eq!(plugin.call_json("sell", r#"{"show": "Hamlet"}"#).await?, r#"{"ok":40}"#);
/// # Ok(()) }
/// ```
#[doc(alias = "dynamic call")]
pub struct AnyWorld {
    instance: Instance,
    exports: Arc<Exports>,
}

/// A component with the types of its functions.
pub struct AnyWorldPre {
    component: InstancePre<Host>,
    exports: Arc<Exports>,
}

impl PluginWorld for AnyWorld {
    type Pre = AnyWorldPre;

    fn check(component: InstancePre<Host>) -> wasmtime::Result<AnyWorldPre> {
        Ok(AnyWorldPre { exports: Arc::new(Exports::of(component.component())?), component })
    }

    fn start<'a>(pre: &'a AnyWorldPre, store: &'a mut Store<Host>) -> BoxFuture<'a, wasmtime::Result<Self>> {
        Box::pin(async move {
            Ok(Self { instance: pre.component.instantiate_async(store).await?, exports: Arc::clone(&pre.exports) })
        })
    }
}

/// Why a call by name has no result. The plugin's own `err` is a result.
#[derive(Debug, Clone, PartialEq, Eq, ThisError)]
#[non_exhaustive]
pub enum DynamicCallError {
    /// The plugin has no function of this name that JSON can call.
    #[error("the plugin has no function {0:?}")]
    UnknownFunction(String),
    /// The platform's world has the function, and this build lacks it.
    #[error("this build of the plugin lacks the function {0:?}")]
    MissingFunction(String),
    /// An argument is wrong, missing or unknown, or the JSON is malformed. The plugin has not run.
    #[error("{}: {why}", if path.is_empty() { "the arguments are wrong".to_owned() } else { format!("the argument {path:?} is wrong") })]
    #[non_exhaustive]
    Argument {
        /// Such as `order.items[2].count`. Empty for the arguments as a whole.
        path: String,
        /// The problem.
        why: String,
    },
    /// The arguments exceed a limit. The plugin has not run.
    #[error("the arguments need {0}: send less, or raise the limit")]
    ArgumentsTooLarge(ValueLimit),
    /// The plugin has run, and its result exceeds a limit.
    #[error("the result can need {0}: return less, or raise the limit")]
    ResultTooLarge(ValueLimit),
    /// The call was refused or ended, as a call with types can be.
    #[error(transparent)]
    Guest(#[from] GuestError),
}

/// A function with the types that the present build gives it.
pub(super) struct Target {
    function: Arc<PluginFunction>,
    signature: Arc<Signature>,
}

impl Target {
    pub(super) fn route(&self) -> Route {
        Route::of_name(self.function.name())
    }

    /// Whether its result has the type `result`.
    #[cfg(feature = "http")]
    pub(super) fn returns_result(&self) -> bool {
        matches!(self.signature.result, Some(types::ValueType::Result(_)))
    }
}

/// The work of a call. The inner error is no fault of the guest.
type JsonWork = BoxFuture<'static, Result<Result<CountedJson, DynamicCallError>, GuestError>>;

impl Plugin<AnyWorld> {
    /// The functions of the present build, in the order of their names. Those with resources, streams, futures or maps are left out.
    #[must_use]
    pub fn functions(&self) -> Vec<PluginFunction> {
        self.exports().map_or_default(|exports| exports.functions.values().map(|it| PluginFunction::clone(it)).collect())
    }

    /// Calls a function as [`Plugin::call`] does. `arguments` is a JSON object with the arguments by name. The result is JSON too, and
    /// `null` if the function has none. Integers of 64 bits are strings, and `list<u8>` is base64. The manual has the other types.
    ///
    /// The values count for the tenant's memory, and `call_bytes` limits them.
    ///
    /// # Errors
    /// See [`DynamicCallError`].
    pub async fn call_json(&self, function: &str, arguments: impl Into<Vec<u8>>) -> Result<String, DynamicCallError> {
        self.call_json_with(None, function, arguments.into()).await
    }

    /// The same with the functions and parameter names of a platform's world. This is public for the command line only.
    ///
    /// # Errors
    /// See [`DynamicCallError`].
    #[doc(hidden)]
    pub async fn call_json_with(
        &self,
        world: Option<&[Arc<PluginFunction>]>,
        function: &str,
        text: Vec<u8>,
    ) -> Result<String, DynamicCallError> {
        let target = self.target(function, world)?;
        let mut call = self.loaded.admit(Origin::Call, target.route()).await.map_err(GuestError::from)?;
        let mut arguments = CountedJson { text, ..CountedJson::for_arguments(&self.loaded) };
        arguments.allowance.take(arguments.text.len());
        let work = self.json_work(&mut call, target, std::future::ready(Ok(arguments))).await?;
        let json = self.loaded.run(call, work).await??.text;
        Ok(String::from_utf8(json).unwrap_or_default())
    }

    /// The types of the parameters of any function. This is public for the command line only.
    #[doc(hidden)]
    #[must_use]
    pub fn parameter_types(&self, interface: Option<&str>, function: &str) -> Option<Vec<Type>> {
        Some(self.exports().ok()?.ty(interface, function)?.params().map(|(_, ty)| ty).collect())
    }

    /// Calls any function with the values of wasmtime. This is public for the command line only.
    ///
    /// # Errors
    /// See [`DynamicCallError`].
    #[doc(hidden)]
    pub async fn call_values(
        &self,
        interface: Option<&str>,
        name: &str,
        arguments: Vec<Val>,
    ) -> Result<Option<Val>, DynamicCallError> {
        let unknown = || DynamicCallError::UnknownFunction(name.to_owned());
        let ty = self.exports()?.ty(interface, name).ok_or_else(unknown)?;
        let (has_result, is_async, limit) =
            (ty.results().len() > 0, ty.async_(), ValueLimit::of_call(&self.loaded, Form::ResultAsValues));
        let mut call = self.loaded.admit(Origin::Call, Route::of_name(name)).await.map_err(GuestError::from)?;
        let (start, ticket) = self.for_one_call(&mut call).await?;
        let (interface, name) = (interface.map(str::to_owned), name.to_owned());
        let work = async move {
            let performing = start.await?.perform(move |world, store| {
                Box::pin(async move {
                    let function =
                        world.exports.index(interface.as_deref(), &name).and_then(|it| world.instance.get_func(&mut *store, it));
                    let Some(function) = function else { return Ok(Err(DynamicCallError::UnknownFunction(name))) };
                    within(limit, is_async, invocation::call(function, store, &arguments, has_result).await)
                })
            });
            performing.await.map(|(live, result)| live.end_call(ticket.filter(|_| result.is_ok()), result))
        };
        self.loaded.run(call, Box::pin(work)).await?
    }

    /// The JSON of `bellwether call`, in which integers of 64 bits and bytes are numbers. This is public for the command line only.
    #[doc(hidden)]
    #[must_use]
    pub fn plain_json(value: Option<&Val>) -> impl serde::Serialize {
        writer::Json(value, None)
    }

    fn exports(&self) -> Result<Arc<Exports>, GuestError> {
        self.with_present(|pre| Arc::clone(&pre.exports))
    }

    /// Finds a function among those of a platform's world, or else among the plugin's own.
    pub(super) fn target(&self, name: &str, world: Option<&[Arc<PluginFunction>]>) -> Result<Target, DynamicCallError> {
        let exports = self.exports()?;
        let function = world.map_or_else(|| exports.functions.get(name), |world| world.iter().find(|it| it.name() == name));
        let function = function.ok_or_else(|| DynamicCallError::UnknownFunction(name.chars().take(200).collect()))?;
        let (_, signature) = exports.signature(function).ok_or_else(|| DynamicCallError::MissingFunction(name.to_owned()))?;
        Ok(Target { signature: Arc::clone(signature), function: Arc::clone(function) })
    }

    /// Gets an admitted call its instance. The work also reads and writes the JSON, so that the tenant pays for that time.
    pub(super) async fn json_work(
        &self,
        call: &mut Call,
        target: Target,
        json: impl Future<Output = Result<CountedJson, DynamicCallError>> + Send + 'static,
    ) -> Result<JsonWork, GuestError> {
        let ((start, ticket), loaded) = (self.for_one_call(call).await?, self.loaded.clone());
        Ok(Box::pin(async move {
            let arguments = match async { target.read(json.await?).await }.await {
                Ok(arguments) => arguments,
                Err(why) => return unless_of_guest(Err(why)),
            };
            let performing = start.await?.perform(move |world, store| Box::pin(target.call(world, store, arguments, loaded)));
            let (live, json) = performing.await?;
            let mut json = match live.end_call(ticket.filter(|_| json.is_ok()), json) {
                Ok(json) => json,
                failed => return unless_of_guest(failed),
            };
            json.allowance.pause_if_large().await;
            unless_of_guest(json.allowance.check().await.map(|()| json))
        }))
    }
}

impl Target {
    /// The text and its values exist at the same time, so they share one limit.
    async fn read(&self, CountedJson { text, mut allowance }: CountedJson) -> Result<Arguments, DynamicCallError> {
        let Self { function, signature } = self;
        let Signature { names, parameters: types, .. } = &**function.in_world.as_ref().unwrap_or(signature);
        let arguments = reader::read(&text, names, types, &mut |bytes| allowance.take(bytes));
        allowance.pause_if_large().await;
        allowance.check().await?;
        allowance.give_back(text.len());
        let mut arguments = arguments.map_err(|Misfit { path, why }| DynamicCallError::Argument { path, why })?;
        if let Some(world) = function.in_world.as_ref().filter(|world| world.parameters != signature.parameters) {
            let fitted = growth::arguments(arguments, world, signature);
            arguments = fitted.ok_or_else(|| DynamicCallError::MissingFunction(function.name().to_owned()))?;
        }
        Ok(Arguments::new(arguments, allowance))
    }

    async fn call(
        self,
        world: &AnyWorld,
        store: &mut Store<Host>,
        arguments: Arguments,
        loaded: Loaded,
    ) -> wasmtime::Result<Result<CountedJson, DynamicCallError>> {
        let own = world.exports.signature(&self.function);
        let own = own.filter(|(_, own)| **own == self.signature);
        let Some((function, own)) = own.and_then(|(index, own)| Some((world.instance.get_func(&mut *store, index)?, own))) else {
            return Ok(Err(GuestError::start(&loaded.name, "a build with other types has just replaced it: try again").into()));
        };
        let json = CountedJson::empty(&loaded, Form::ResultAsJson);
        let grown = self.function.in_world.clone().filter(|world| world.result != own.result);
        invocation::call_for_json(function, store, arguments, own.result_slots, grown, json).await.map(Ok)
    }
}

/// Tells a result that wasmtime has refused to copy from a fault of the guest. The arguments of an import have the same limit, but
/// the guest is on the stack then. An `async func` hands over its result like such arguments.
fn within<R>(limit: ValueLimit, is_async: bool, end: wasmtime::Result<R>) -> wasmtime::Result<Result<R, DynamicCallError>> {
    let is_too_large = |why: &wasmtime::Error| out_of_hostcall_fuel(why) && (is_async || !why.is::<WasmBacktrace>());
    match end {
        Err(why) if is_too_large(&why) => Ok(Err(DynamicCallError::ResultTooLarge(limit))),
        end => end.map(Ok),
    }
}

/// Lets metrics and spans see a refusal, as they do for a call with types.
fn unless_of_guest<R>(end: Result<R, DynamicCallError>) -> Result<Result<R, DynamicCallError>, GuestError> {
    match end {
        Err(DynamicCallError::Guest(why)) => Err(why),
        end => Ok(end),
    }
}
