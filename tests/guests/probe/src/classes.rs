//! Commands for locks of a class.

use crate::bindings::bellwether::core::lock::{Lock, LockClass, Options, Target, Wait};
use crate::contract::lock_options;

pub(crate) async fn run(args: &[&str]) {
    let [class, name, how, note @ ..] = args else { panic!("usage: class CLASS LOCK ACTION [NOTE]") };
    let lock_class = Some(LockClass { name: (*class).to_owned(), note: note.first().map(|&note| note.to_owned()) });
    let lock = match Lock::open(&Target::One((*name).to_owned()), &Options { lock_class, ..lock_options() }) {
        Ok(lock) => lock,
        Err(why) => return println!("{why:?}"),
    };
    let guard = match lock.acquire(Wait::Forever).await {
        Ok(guard) => guard.unwrap(),
        Err(why) => return println!("{why:?}"),
    };
    println!("held");
    match *how {
        "release" => println!("release {:?}", guard.release().await),
        "adopt" => {
            let adopted = lock.adopt(guard.hand_over().await.unwrap()).await.unwrap();
            println!("release {:?}", adopted.release().await);
        }
        "drop" => drop(guard),
        "leave" => std::mem::forget(guard),
        "trap" => panic!("trapped while holding a lock of a class"),
        other => panic!("unknown action {other} for a held lock"),
    }
}
