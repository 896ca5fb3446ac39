//! Runs many calls at the same time.

use std::future::Future;

use futures_util::stream::{self, StreamExt};

mod gets;
mod scope;

use scope::Scope;

/// How many futures of a join make their gets alone. Joining saves little for so few, and a get that is deferred takes longer.
const UNJOINED: usize = 8;

/// Runs futures at the same time, and returns their outputs in the order of the futures.
///
/// Many [gets](crate::Cache::get) cost less here than with other joins, because those of one cache and content share calls of the
/// host. Each keeps its own result and error.
///
/// ```
/// # async fn example(cache: bellwether_guest::Cache) -> bellwether_guest::Result<()> {
/// let cities = ["Athens", "Oslo", "Quito"];
/// let forecasts = bellwether_guest::join_all(cities.iter().map(|city| cache.get::<String>(city))).await;
/// # Ok(()) }
/// ```
pub async fn join_all<F: Future>(futures: impl IntoIterator<Item = F>) -> Vec<F::Output> {
    let scope = Scope::new();
    let members =
        futures_util::future::join_all(futures.into_iter().enumerate().map(|(at, future)| scope.member(future, at >= UNJOINED)));
    scope.run(members).await
}

/// The same, with at most `limit` futures running at any time. A limit of 0 counts as 1.
///
/// Each future is taken from the iterator only when it can start, so a lazy iterator has at most `limit` futures in memory.
pub async fn join_at_most<F: Future>(limit: usize, futures: impl IntoIterator<Item = F>) -> Vec<F::Output> {
    let scope = Scope::new();
    let numbered = futures.into_iter().enumerate().map(|(at, future)| {
        let member = scope.member(future, at.min(limit) >= UNJOINED);
        async move { (at, member.await) }
    });
    let mut outputs: Vec<_> = scope.run(stream::iter(numbered).buffer_unordered(limit.max(1)).collect()).await;
    outputs.sort_unstable_by_key(|(at, _)| *at);
    outputs.into_iter().map(|(_, output)| output).collect()
}

pub(crate) mod asynchronous {
    pub(crate) use super::gets::joined_get;

    /// Few enough for any usual quota of calls.
    const AT_ONCE: usize = 128;

    /// Makes a call for each item, several at a time, and returns the results in the order of the items.
    pub(crate) async fn map_all<I, O>(items: Vec<I>, call: impl AsyncFn(I) -> O) -> Vec<O> {
        super::join_at_most(AT_ONCE, items.into_iter().map(|item| call(item))).await
    }
}

pub(crate) mod blocking {
    /// A get that is not awaited has no others beside it.
    pub(crate) fn joined_get<C, T>(_cache: &C, _key: &str, _content: Option<&T>) -> Option<super::gets::Value> {
        None
    }

    /// Makes a call for each item, and returns the results in the order of the items.
    pub(crate) fn map_all<I, O>(items: Vec<I>, call: impl Fn(I) -> O) -> Vec<O> {
        items.into_iter().map(call).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::cell::Cell;
    use std::pin::pin;
    use std::task::{Context, Poll, Waker};

    fn run<T>(future: impl Future<Output = T>) -> T {
        let mut future = pin!(future);
        loop {
            if let Poll::Ready(output) = future.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
                return output;
            }
        }
    }

    /// Pending `turns` times.
    async fn turns(mut turns: usize) {
        std::future::poll_fn(|cx| {
            if turns == 0 {
                return Poll::Ready(());
            }
            turns -= 1;
            cx.waker().wake_by_ref();
            Poll::Pending
        })
        .await;
    }

    #[test]
    fn join_returns_outputs_in_the_order_of_the_futures() {
        let later_first = |n: usize| async move {
            turns(10 - n).await;
            n
        };
        assert_eq!(run(join_all((0..10).map(later_first))), (0..10).collect::<Vec<_>>());
        assert_eq!(run(join_at_most(3, (0..10).map(later_first))), (0..10).collect::<Vec<_>>());
    }

    #[test]
    fn join_at_most_keeps_to_its_limit() {
        let (now, most) = (Cell::new(0), Cell::new(0));
        let count = |n: usize| {
            let (now, most) = (&now, &most);
            async move {
                now.set(now.get() + 1);
                most.set(most.get().max(now.get()));
                turns(n % 4 + 1).await;
                now.set(now.get() - 1);
            }
        };
        assert_eq!(run(join_at_most(3, (0..20).map(count))).len(), 20);
        assert_eq!(most.replace(0), 3);
        assert_eq!(run(join_at_most(0, (0..5).map(count))).len(), 5);
        assert_eq!(most.get(), 1);
    }
}
