//! Tells the kinds of a guest's calls apart, so that overload by an expensive kind spares a cheap one.

use std::any::TypeId;
use std::hash::BuildHasher as _;

use foldhash::quality::FixedState;

/// Calls with the same route probably need similar CPU times. The default is that of all runs of a program.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Route(pub(super) u64);

impl Route {
    /// The host does not see which export a closure calls, but each `call!` in the platform's code has a type of its own.
    pub(crate) fn of_function<F: 'static>() -> Self {
        Self(FixedState::default().hash_one(TypeId::of::<F>()))
    }

    /// For a function that is called by its name.
    pub(crate) fn of_name(function: &str) -> Self {
        Self(FixedState::default().hash_one(function))
    }

    /// The method and the path, without the query. A segment with a digit is probably an id, so all such segments are alike.
    #[cfg(feature = "http")]
    pub(crate) fn of_request<B>(request: &http::Request<B>) -> Self {
        let segments = request.uri().path().split('/').map(|it| (!it.bytes().any(|byte| byte.is_ascii_digit())).then_some(it));
        let hash = FixedState::default();
        Self(segments.fold(hash.hash_one(request.method()), |route, segment| hash.hash_one((route, segment))))
    }
}

#[cfg(all(test, feature = "http"))]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    #[test]
    fn route_has_the_method_and_the_path_without_ids() {
        let route = |method, uri| Route::of_request(&http::Request::builder().method(method).uri(uri).body(()).unwrap());
        let usual = route("GET", "/orders/17/items");
        assert_eq!(usual, route("GET", "http://shop/orders/a3f9/items?page=2"));
        for (method, uri) in [("POST", "/orders/17/items"), ("GET", "/orders/17"), ("GET", "/orders/new/items"), ("GET", "/")] {
            assert_ne!(usual, route(method, uri), "{method} {uri}");
        }
    }
}
