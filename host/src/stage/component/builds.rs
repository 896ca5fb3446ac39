//! The builds of a component that can be replaced while calls are in flight.
//!
//! An operation of a cache calls several stages, and must not mix two builds of one component: bytes that one serialized would get the label of the
//! other. So the first call of an operation decides which build all its calls use. The old build is dropped after the last operation that uses it.

use std::cell::RefCell;
use std::sync::Arc;

use futures_util::future::Either;

use super::instance::Blueprint;
use crate::engine::Replaceable;
use crate::envelope::Digest;

/// A loaded component, with the name of its format.
#[derive(Debug)]
pub(super) struct Build {
    pub(super) stage: Arc<Blueprint>,
    pub(super) format: Digest,
    /// `None` if nobody has named the format.
    pub(super) format_name: Option<String>,
}

/// The present build of a component, until it is removed. All stages that were taken from one [`super::StageComponent`] share it.
pub(super) type Builds = Replaceable<Build>;

/// The builds that an operation uses.
type Used = RefCell<Vec<(Arc<Builds>, Arc<Build>)>>;

tokio::task_local! {
    static USED: Used;
}

impl Builds {
    /// The build for a call: the one that the operation uses already, or else the present one.
    pub(super) fn of_operation(self: &Arc<Self>) -> Option<Arc<Build>> {
        let of_operation = USED.try_with(|used| {
            let mut used = used.borrow_mut();
            if let Some((_, build)) = used.iter().find(|(builds, _)| Arc::ptr_eq(builds, self)) {
                return Some(Arc::clone(build));
            }
            let build = self.present()?;
            used.push((Arc::clone(self), Arc::clone(&build)));
            Some(build)
        });
        of_operation.unwrap_or_else(|_| self.present())
    }
}

/// Makes an operation of a cache use one build of each component. Within another operation, it uses the builds of that one.
pub(crate) fn one_build<F: Future>(operation: F) -> impl Future<Output = F::Output> {
    if in_operation() { Either::Right(operation) } else { Either::Left(USED.scope(RefCell::default(), operation)) }
}

/// Whether this is called within [`one_build`].
pub(crate) fn in_operation() -> bool {
    USED.try_with(|_| ()).is_ok()
}

/// Lets the operation go on with the present builds, if one that it used was replaced meanwhile. That is for an entry which only the new build can
/// read, because it wrote the entry after this operation began.
pub(crate) fn use_present_builds() -> bool {
    let forget = |used: &Used| {
        let mut used = used.borrow_mut();
        let before = used.len();
        used.retain(|(builds, build)| builds.present().is_some_and(|present| Arc::ptr_eq(&present, build)));
        used.len() < before
    };
    USED.try_with(forget).unwrap_or(false)
}
