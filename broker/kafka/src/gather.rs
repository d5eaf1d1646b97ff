//! Works on the elements of one request concurrently, within its task.

use futures_util::future::{join_all, select_all};

/// Runs `work` for each item, but not for more than `at_once` items at the same time. The results have the order of the
/// items.
pub async fn each<'a, I, F: Future>(
    items: &'a [I],
    at_once: usize,
    work: impl Fn(&'a I) -> F,
) -> Vec<F::Output> {
    let mut results = Vec::with_capacity(items.len());
    for batch in items.chunks(at_once) {
        results.extend(join_all(batch.iter().map(&work)).await);
    }
    results
}

/// Runs all futures until one has ended. Without futures it never ends.
pub async fn any(futures: impl IntoIterator<Item = impl Future<Output = ()>>) {
    let running: Vec<_> = futures.into_iter().map(Box::pin).collect();
    if running.is_empty() {
        return std::future::pending().await;
    }
    select_all(running).await;
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use tokio::sync::Notify;

    use super::*;

    #[tokio::test]
    async fn results_have_the_order_of_the_futures_whichever_ends_first() {
        let second_has_ended = &Notify::new();
        let results = each(&[1, 2, 3], 2, |&item| async move {
            if item == 1 {
                second_has_ended.notified().await
            } else {
                second_has_ended.notify_one()
            }
            item
        });
        assert_eq!(results.await, [1, 2, 3]);
    }

    #[test]
    fn any_ends_with_the_first_future() {
        assert!(any([std::future::pending().boxed(), async {}.boxed()]).now_or_never().is_some());
        assert!(any(None::<std::future::Ready<()>>).now_or_never().is_none());
    }
}
