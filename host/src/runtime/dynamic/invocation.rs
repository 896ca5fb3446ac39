//! Calls a function of an instance whose types are known only when the program runs.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use wasmtime::Store;
use wasmtime::component::{Func, Val};

use super::allowance::CountedJson;
use super::exports::Signature;
use super::layout::SLOTS;
use super::lifting::{Written, writing_into};
use super::lowering::Arguments;

/// Writes the result, which has this many core values, into `json`, as the `world` has it. Check its allowance afterwards.
pub(super) async fn call_for_json<T: Send>(
    function: Func,
    store: &mut Store<T>,
    arguments: Arguments,
    result_slots: usize,
    world: Option<Arc<Signature>>,
    json: CountedJson,
) -> wasmtime::Result<CountedJson> {
    // An `async func` returns up to `SLOTS` core values, and wasmtime wants their number in a type.
    macro_rules! for_slots {
        ($($count:literal)*) => {
            match result_slots {
                $($count => typed::<T, $count>,)*
                _ => typed::<T, { SLOTS + 1 }>,
            }
        };
    }
    let call = for_slots!(0 1 2 3 4 5 6 7 8 9 10 11 12 13 14 15 16);
    writing_into(json, world, call(function, store, arguments)).await
}

fn typed<T: Send, const N: usize>(
    function: Func,
    store: &mut Store<T>,
    arguments: Arguments,
) -> BoxFuture<'_, wasmtime::Result<CountedJson>> {
    Box::pin(async move {
        let function = function.typed::<Arguments, Written<N>>(&*store)?;
        function.call_async(store, arguments).await.map(|Written(json)| json)
    })
}

/// Calls with the dynamic values of wasmtime, which can also be resources.
pub(super) async fn call<T: Send>(
    function: Func,
    store: &mut Store<T>,
    arguments: &[Val],
    has_result: bool,
) -> wasmtime::Result<Option<Val>> {
    let mut results = vec![Val::Bool(false); usize::from(has_result)];
    function.call_async(store, arguments, &mut results).await?;
    Ok(results.pop())
}
