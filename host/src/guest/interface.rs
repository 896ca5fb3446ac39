//! Adds functions to a linker. One implementation serves a guest that waits for many calls at once, and one that waits for each of them.
//!
//! Wasmtime generates much code for each type of closure that it gets. So functions are passed as pointers, and [`Caller`] hides the
//! type of the store: functions with the same signature share that code, and each body is compiled once.

use futures_util::future::BoxFuture;
use wasmtime::StoreContextMut;
use wasmtime::component::{Accessor, ComponentNamedList, Lift, LinkerInstance, Lower, Resource, ResourceType};

use super::bindings::bellwether::core::types;
use super::call::Entry;
use super::convert::Failure;
use super::view::{BellwetherCtxView, BellwetherView};
use crate::error::Error;

/// An interface that guests can import, while it is added to a linker.
pub(super) struct Interface<'l, T: 'static> {
    pub(super) instance: LinkerInstance<'l, T>,
    pub(super) calls: Calls,
}

/// The results of a function that can fail. The outer error is a trap.
type Returned<A> = wasmtime::Result<(Result<A, types::Error>,)>;

/// How a guest calls what takes time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Calls {
    /// By an `async func`, so that it can make others meanwhile.
    Concurrent,
    /// By a plain `func`, which suspends the guest.
    Blocking,
}

impl<T: BellwetherView + 'static> Interface<'_, T> {
    pub(super) fn resource<N: Send + Sync + 'static>(&mut self, name: &str) -> wasmtime::Result<()> {
        self.instance.resource(name, ResourceType::host::<Entry<N>>(), |mut store, rep| {
            store.data_mut().bellwether().remove(Resource::<Entry<N>>::new_own(rep))
        })
    }

    /// Adds a function that returns at once.
    pub(super) fn function<P, A>(
        &mut self,
        name: &str,
        function: fn(&mut BellwetherCtxView<'_>, P) -> Result<A, Failure>,
    ) -> wasmtime::Result<()>
    where
        P: ComponentNamedList + Lift + 'static,
        A: Lower + 'static,
    {
        self.instance.func_wrap(name, move |mut store: StoreContextMut<'_, T>, arguments| {
            let answer = function(&mut store.data_mut().bellwether(), arguments);
            returned(Caller::Suspended(store.data_mut().bellwether()), answer)
        })
    }

    /// The same for a function without an `error`.
    pub(super) fn plain_function<P, R>(
        &mut self,
        name: &str,
        function: fn(&mut BellwetherCtxView<'_>, P) -> wasmtime::Result<R>,
    ) -> wasmtime::Result<()>
    where
        P: ComponentNamedList + Lift + 'static,
        R: ComponentNamedList + Lower + 'static,
    {
        self.instance.func_wrap(name, move |mut store: StoreContextMut<'_, T>, arguments| {
            function(&mut store.data_mut().bellwether(), arguments)
        })
    }

    /// Adds a function that takes time, in the form in which the guest calls it. Use it through the macro [`call!`].
    pub(super) fn call<P, A>(
        &mut self,
        name: &str,
        function: fn(Caller<'_>, P) -> BoxFuture<'_, Returned<A>>,
    ) -> wasmtime::Result<()>
    where
        P: ComponentNamedList + Lift + 'static,
        A: Lower + 'static,
    {
        match self.calls {
            Calls::Concurrent => {
                self.instance.func_wrap_concurrent(name, move |store, arguments| function(Caller::Running(store), arguments))
            }
            Calls::Blocking => self.instance.func_wrap_async(name, move |mut store, arguments| {
                Box::new(async move { function(Caller::Suspended(store.data_mut().bellwether()), arguments).await })
            }),
        }
    }
}

/// Adds an `async fn`, whose first parameter is a [`Caller`], to an [`Interface`].
macro_rules! call {
    ($interface:expr, $name:expr, $function:ident($($argument:ident),*)) => {
        $interface.call($name, |mut guest, ($($argument,)*)| {
            Box::pin(async move {
                let answer = $function(guest.reborrow(), $($argument),*).await;
                $crate::guest::interface::returned(guest, answer)
            })
        })
    };
}
pub(super) use call;

/// Converts the answer of a call.
pub(super) fn returned<A>(mut guest: Caller<'_>, answer: Result<A, Failure>) -> Returned<A> {
    match answer {
        Ok(answer) => Ok((Ok(answer),)),
        Err(Failure::Answer(error)) => Ok((Err(guest.told(error)),)),
        Err(Failure::Trap(trap)) => Err(trap),
    }
}

/// The guest that has made a call.
pub(super) enum Caller<'a> {
    /// It can make other calls meanwhile, so a call can only borrow its context between two waits.
    Running(&'a dyn SharedContext),
    /// It does nothing until the call returns.
    Suspended(BellwetherCtxView<'a>),
}

impl Caller<'_> {
    /// Lends its context for a moment.
    #[allow(clippy::expect_used, reason = "`lend` has one implementation, which calls the borrower")]
    pub(super) fn with<R>(&mut self, with: impl FnOnce(BellwetherCtxView<'_>) -> R) -> R {
        let (mut with, mut result) = (Some(with), None);
        let borrower: &mut dyn FnMut(BellwetherCtxView<'_>) = &mut |view| result = with.take().map(|with| with(view));
        match self.reborrow() {
            Caller::Running(context) => context.lend(borrower),
            Caller::Suspended(view) => borrower(view),
        }
        result.expect("the borrower is called once")
    }

    /// Converts an error that the guest gets, and keeps it for the case that the guest ends without a word about it.
    pub(super) fn told(&mut self, error: Error) -> types::Error {
        self.with(|view| {
            view.ctx.observe_error(&error);
            view.ctx.last_error = Some(error.clone());
        });
        error.into()
    }

    pub(super) fn reborrow(&mut self) -> Caller<'_> {
        match self {
            Self::Running(context) => Caller::Running(*context),
            Self::Suspended(view) => view.caller(),
        }
    }
}

impl BellwetherCtxView<'_> {
    /// The guest, which is suspended while its context is borrowed.
    pub(super) fn caller(&mut self) -> Caller<'_> {
        Caller::Suspended(BellwetherCtxView { ctx: self.ctx, table: self.table })
    }
}

/// An [`Accessor`] without the type of its store.
pub(super) trait SharedContext: Sync {
    fn lend(&self, borrower: &mut dyn FnMut(BellwetherCtxView<'_>));
}

impl<T: BellwetherView + 'static> SharedContext for Accessor<T> {
    fn lend(&self, borrower: &mut dyn FnMut(BellwetherCtxView<'_>)) {
        self.with(|mut access| borrower(access.data_mut().bellwether()));
    }
}
