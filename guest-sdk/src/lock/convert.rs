//! Converts the options of locks for the host.

use crate::imports::asynchronous::lock as wit;
use crate::time::millis;
use crate::{Kind, LockOptions};

pub(super) fn options(LockOptions { kind, lease, renew, fair, retry }: LockOptions) -> wit::Options<'static> {
    wit::Options {
        lease: lease.map_or(wit::Expiry::Never, |lease| wit::Expiry::After(millis(lease))),
        // Not in `no_lease`, so that a later `lease` is renewed.
        renew: Some(renew && lease.is_some()),
        fair: Some(fair),
        quorum: Some(kind == Kind::Quorum),
        retry: Some(millis(retry)),
        lock_class: None,
        extension: None,
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn default_options_are_a_renewed_lease_of_30_s() {
        let options = options(LockOptions::default());
        assert_eq!(options.quorum, Some(false));
        assert!(matches!(options.lease, wit::Expiry::After(30_000)));
        assert_eq!((options.renew, options.fair, options.retry), (Some(true), Some(false), Some(200)));
    }

    #[test]
    fn lock_options_are_all_passed_to_the_host() {
        let given = LockOptions::default().kind(Kind::Quorum).lease(Duration::from_millis(9)).renew(false).fair(true);
        let options = options(given.retry(Duration::from_millis(3)));
        assert_eq!(options.quorum, Some(true));
        assert!(matches!(options.lease, wit::Expiry::After(9)));
        assert_eq!((options.renew, options.fair, options.retry), (Some(false), Some(true), Some(3)));
    }

    #[test]
    fn options_without_a_lease_renew_nothing() {
        let without = options(LockOptions::default().no_lease());
        assert!(matches!((without.lease, without.renew), (wit::Expiry::Never, Some(false))));
        let with = options(LockOptions::default().no_lease().lease(Duration::from_millis(9)));
        assert!(
            matches!((with.lease, with.renew), (wit::Expiry::After(9), Some(true))),
            "a later call undoes an earlier one entirely"
        );
    }
}
