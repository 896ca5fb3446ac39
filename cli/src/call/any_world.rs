//! A plugin whose world is known only when the program runs.

use bellwether::runtime::{ComponentInfo, ComponentSource, FetchedComponent, Host, Plugin, PluginWorld};
use bellwether::{GuestError, Runtime, Tenant};
use futures_util::future::BoxFuture;
use wasmtime::Store;
use wasmtime::component::{Func, Instance, InstancePre, Type, Val};

use super::platform::{self, Answer};
use crate::failure::Failure;
use crate::world::{Function, World};

/// An instance with any exports.
pub(crate) struct AnyWorld(Instance);

impl PluginWorld for AnyWorld {
    type Pre = InstancePre<Host>;

    fn check(component: InstancePre<Host>) -> wasmtime::Result<Self::Pre> {
        Ok(component)
    }

    fn start<'a>(component: &'a Self::Pre, store: &'a mut Store<Host>) -> BoxFuture<'a, wasmtime::Result<Self>> {
        Box::pin(async move { component.instantiate_async(store).await.map(Self) })
    }
}

/// Compiles a plugin whose own world is `world`, and links it to a platform that gives these answers. Nothing is started.
///
/// # Errors
/// If the runtime refuses the component, and for an answer that fits several functions.
pub(crate) async fn load(
    runtime: &Runtime,
    tenant: &Tenant,
    component: FetchedComponent,
    world: &World,
    answers: &[Answer],
) -> Result<Plugin<AnyWorld>, Failure> {
    let imports = platform::imports(runtime, &ComponentInfo::read(component.clone())?, world, answers)?;
    Ok(tenant.load_plugin_with(&imports, ComponentSource::from(component).without_trial_start()).await?)
}

/// The types of a function's parameters. Only an instance can tell them.
pub(super) async fn parameter_types(plugin: &Plugin<AnyWorld>, function: Function<'_>) -> Result<Vec<Type>, GuestError> {
    let call = Call::new(function, Vec::new());
    plugin
        .call(move |instance, store| {
            Box::pin(async move { Ok(call.find(instance, store)?.ty(&*store).params().map(|(_, ty)| ty).collect()) })
        })
        .await
}

/// A call that is ready to be made.
#[derive(Clone)]
pub(super) struct Call {
    interface: Option<String>,
    function: String,
    arguments: Vec<Val>,
}

impl Call {
    pub(super) fn new(function: Function<'_>, arguments: Vec<Val>) -> Self {
        Self { interface: function.interface_name(), function: function.wit.name.clone(), arguments }
    }

    /// Returns the result, if the function has one.
    pub(super) async fn make(self, plugin: &Plugin<AnyWorld>) -> Result<Option<Val>, GuestError> {
        plugin
            .call(move |instance, store| {
                Box::pin(async move {
                    let function = self.find(instance, store)?;
                    let mut results = vec![Val::Bool(false); function.ty(&*store).results().len()];
                    function.call_async(store, &self.arguments, &mut results).await?;
                    Ok(results.pop())
                })
            })
            .await
    }

    fn find(&self, AnyWorld(instance): &AnyWorld, store: &mut Store<Host>) -> wasmtime::Result<Func> {
        let interface = self.interface.as_ref().and_then(|name| instance.get_export_index(&mut *store, None, name));
        let export = instance.get_export_index(&mut *store, interface.as_ref(), &self.function);
        let function = export.and_then(|export| instance.get_func(store, export));
        function.ok_or_else(|| wasmtime::Error::msg(format!("it does not export `{}`", self.function)))
    }
}
