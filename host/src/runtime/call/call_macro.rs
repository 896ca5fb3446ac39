//! [`call!`](crate::call), and how it keeps the arguments of a call.
//!
//! A call can move to another thread, and its deadline can end it there. So it cannot borrow from its caller. Each argument is split
//! into a copy, which the call owns, and a value that lends this copy to the generated function.

use std::borrow::Borrow as _;
use std::marker::PhantomData;

/// Calls a function of a [`Plugin`](crate::runtime::Plugin) or a [`PluginInstance`](crate::runtime::PluginInstance).
///
/// Write the function as `bindgen!` has named it, without its argument `store`. References are copied, also in an `Option`. Other
/// arguments are moved. The future is `Send`, and gives the function's result or a [`GuestError`](crate::GuestError).
///
/// ```
/// use bellwether::runtime::Plugin;
/// use bellwether::{GuestError, call};
///
/// bellwether::wasmtime::component::bindgen!({
///     inline: "package my:shop; world shop {
///         export sell: func(show: string, seats: list<u32>, coupon: option<string>) -> u32;
///         export reports: interface { sold: func(day: option<u32>, hall: u8) -> u32; }
///         export refund: async func(show: string);
///     }",
///     exports: { default: async },
/// });
/// bellwether::plugin_world!(Shop, ShopPre);
///
/// async fn use_all(plugin: &Plugin<Shop>, show: &str, coupon: Option<&str>) -> Result<u32, GuestError> {
///     call!(plugin, call_sell(show, &[4, 5], coupon)).await?;
///     call!(plugin, async call_refund(show.to_owned())).await?; // an `async func`
///     call!(plugin, reports().call_sold(None, 2)).await // a function of an interface
/// }
/// # fn main() {}
/// ```
///
/// [`Plugin::call`](crate::runtime::Plugin::call) takes a closure instead. It is for a call that needs the store, or that has references
/// within a tuple or a `Result`.
#[macro_export]
macro_rules! call {
    // Each step has names of its own, by the hygiene of macros. `None` is passed as it is, because only the function tells its type.
    (@keep $function:tt [$($lent:tt)*] None $(, $($rest:tt)*)?) => {
        $crate::call!(@keep $function [$($lent)* (::core::option::Option::None)] $($($rest)*)?)
    };
    (@keep $function:tt [$($lent:tt)*] $argument:expr $(, $($rest:tt)*)?) => {{
        #[allow(unused_imports, reason = "references have a method of their own")]
        use $crate::runtime::call_macro::KeepValue as _;
        let (copy, lender) = $crate::runtime::call_macro::Argument($argument).keep();
        $crate::call!(@keep $function [$($lent)* (lender.lend(&copy))] $($($rest)*)?)
    }};
    (@keep ($($function:tt)+) [$(($lent:expr))*]) => {
        move |world, store| ::std::boxed::Box::pin(async move { world $($function)+ (store, $($lent),*).await })
    };
    (@path ($($path:tt)*) $interface:ident() . $($rest:tt)+) => {
        $crate::call!(@path ($($path)* .$interface()) $($rest)+)
    };
    (@path ($($path:tt)*) $field:ident . $($rest:tt)+) => {
        $crate::call!(@path ($($path)* .$field) $($rest)+)
    };
    (@path ($($path:tt)*) $function:ident($($arguments:tt)*) $(,)?) => {
        $crate::call!(@keep ($($path)* .$function) [] $($arguments)*)
    };
    ($plugin:expr, async $($function:tt)+) => {
        $plugin.call_concurrent($crate::call!(@path () $($function)+))
    };
    ($plugin:expr, $($function:tt)+) => {
        $plugin.call($crate::call!(@path () $($function)+))
    };
}

/// One argument. Rust prefers the methods of a type to those of a trait, so only other arguments than references get [`KeepValue`].
pub struct Argument<T>(pub T);

/// Lends a `&T`.
pub struct Reference<T: ?Sized>(PhantomData<fn(&T)>);

/// Lends an `Option<&T>`.
pub struct OptionalReference<T: ?Sized>(PhantomData<fn(&T)>);

/// Keeps an argument that borrows nothing.
pub trait KeepValue: Sized {
    /// It needs no copy.
    fn keep(self) -> ((), Self) {
        ((), self)
    }
}

impl<T> KeepValue for Argument<T> {}

impl<T> Argument<T> {
    /// The value itself.
    pub fn lend(self, (): &()) -> T {
        self.0
    }
}

impl<T: ToOwned + ?Sized> Argument<&T> {
    /// Copies what it refers to.
    #[must_use]
    pub fn keep(self) -> (T::Owned, Reference<T>) {
        (self.0.to_owned(), Reference(PhantomData))
    }
}

impl<T: ToOwned + ?Sized> Reference<T> {
    /// A reference to the copy.
    pub fn lend(self, copy: &T::Owned) -> &T {
        copy.borrow()
    }
}

impl<T: ToOwned + ?Sized> Argument<Option<&T>> {
    /// Copies what it refers to.
    #[must_use]
    pub fn keep(self) -> (Option<T::Owned>, OptionalReference<T>) {
        (self.0.map(T::to_owned), OptionalReference(PhantomData))
    }
}

impl<T: ToOwned + ?Sized> OptionalReference<T> {
    /// A reference to the copy.
    pub fn lend(self, copy: &Option<T::Owned>) -> Option<&T> {
        copy.as_ref().map(T::Owned::borrow)
    }
}
