//! What a lock class learns about the guests that use it.

use std::sync::{Arc, Mutex};

use bellwether::guest::{Grant, Names};
use bellwether::lock::{BoxFuture, Caller, Guard, Hold, LockClass, Request};
use bellwether::{Error, Runtime};

use super::harness::{KINDS, Script, build, call_instance, wasm};
use crate::fixtures::granted;

/// Keeps the caller of each hold.
#[derive(Debug, Default)]
struct Callers {
    of_requests: Mutex<Vec<Option<Caller>>>,
    of_holds: Mutex<Vec<Option<Caller>>>,
}

impl Callers {
    fn take(&self) -> Option<Caller> {
        let [mut of_requests, of_holds] =
            [&self.of_requests, &self.of_holds].map(|all| std::mem::take(&mut *all.lock().unwrap()));
        assert!(of_requests.len() == 1 && of_requests == of_holds, "{of_requests:?}, {of_holds:?}");
        of_requests.remove(0)
    }
}

impl LockClass for Callers {
    fn acquire<'a>(&'a self, request: Request<'a>) -> BoxFuture<'a, Result<Option<Guard>, Error>> {
        self.of_requests.lock().unwrap().push(request.caller.cloned());
        Box::pin(request.lock.acquire(request.wait))
    }

    fn acquired<'a>(&'a self, hold: &'a Hold) -> BoxFuture<'a, Result<(), Error>> {
        self.of_holds.lock().unwrap().push(hold.caller.clone());
        Box::pin(async { Ok(()) })
    }
}

#[tokio::test]
async fn lock_class_knows_the_tenant_the_guest_and_the_call() {
    let callers = Arc::new(Callers::default());
    let runtime = build(Runtime::builder().lock_class("noted", callers.clone())).await;
    for kind in KINDS {
        let (tenant, guest) = kind.add(&runtime, "shop", granted()).await;
        guest.answers("hold-as noted job", "ok").await;
        assert_eq!(callers.take().unwrap().tenant(), tenant.id());
    }

    let tenant = runtime.tenant("shop", granted()).unwrap();
    let plugin = tenant.load_plugin::<Script>(wasm()).await.unwrap();
    let mut instance = plugin.start().await.unwrap();
    call_instance(&mut instance, "hold-as noted first").await.unwrap();
    let first = callers.take().unwrap();
    call_instance(&mut instance, "hold-as noted second").await.unwrap();
    assert_eq!(first.guest(), plugin.name());
    assert_ne!(first.call(), callers.take().unwrap().call());

    let _guard = tenant.locks().lock("native").class("noted", None).acquire().await.unwrap();
    assert_eq!(callers.take(), None);
}

#[tokio::test]
async fn withdrawn_lock_class_ends_for_its_locks_and_guards() {
    let runtime = build(Runtime::builder().lock_class("noted", Arc::new(Callers::default()))).await;
    let tenant = runtime.tenant("shop", granted()).unwrap();
    let mut instance = tenant.load_plugin::<Script>(wasm()).await.unwrap().start().await.unwrap();
    assert_eq!(call_instance(&mut instance, "keep-as noted job; kept acquire").await.unwrap(), "ok");
    tenant.set_policy(granted().grant(Grant { lock_classes: Names::None, ..Grant::all() })).unwrap();
    for (command, answer) in [("kept renew", "the lock class"), ("kept release", "ok"), ("kept acquire", "the lock class")] {
        let end = call_instance(&mut instance, command).await.unwrap();
        assert!(end.contains(answer), "{command}: {end}");
    }
}
