//! A program with the type of `get-many` and the version of `wasi:config` that Spin has.

use bindings::wasi::keyvalue::{batch, store};

#[allow(missing_docs, unreachable_pub, clippy::all, clippy::pedantic, reason = "generated code")]
mod bindings {
    wit_bindgen::generate!({
        inline: "package test:spin;
            world imports {
                import wasi:keyvalue/batch@0.2.0-draft2;
                import wasi:config/store@0.2.0-draft-2024-09-27;
            }
            package wasi:keyvalue@0.2.0-draft2 {
                interface store {
                    variant error { no-such-store, access-denied, other(string) }
                    resource bucket;
                    open: func(identifier: string) -> result<bucket, error>;
                }
                interface batch {
                    use store.{bucket, error};
                    get-many: func(bucket: borrow<bucket>, keys: list<string>) -> result<list<tuple<string, option<list<u8>>>>, error>;
                    set-many: func(bucket: borrow<bucket>, key-values: list<tuple<string, list<u8>>>) -> result<_, error>;
                }
            }
            package wasi:config@0.2.0-draft-2024-09-27 {
                interface store {
                    variant error { upstream(string), io(string) }
                    get: func(key: string) -> result<option<string>, error>;
                }
            }",
        generate_all,
    });
}

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let bucket = store::open(&bindings::wasi::config::store::get("bucket")?.unwrap_or_default())?;
    batch::set_many(&bucket, &[("a".to_owned(), vec![1])])?;
    assert!(matches!(batch::get_many(&bucket, &["k".repeat(100_000)]), Err(store::Error::Other(_))));
    println!("{:?}", batch::get_many(&bucket, &["b".to_owned(), "a".to_owned()])?);
    Ok(())
}
