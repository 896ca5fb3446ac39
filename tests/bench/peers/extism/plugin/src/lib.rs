//! The README's plugin, written for Extism. It stores MessagePack, as the README's service does.

use extism_pdk::{Error, FnResult, FromBytesOwned as _, Msgpack, host_fn, plugin_fn};

// A missing value has no bytes. `src/bin/tickets/caller.rs` of the host says what each function does.
#[host_fn]
extern "ExtismHost" {
    fn get(key: &str) -> Vec<u8>;
    fn acquire(lock: &str);
    fn swap(key: &str, old: &[u8], new: Msgpack<u32>) -> u32;
    fn release();
}

/// Sells a ticket and returns its price, which rises with each sale.
#[plugin_fn]
pub fn sell(show: String) -> FnResult<u32> {
    let key = format!("prices:{show}");
    let base = match read(&key)? {
        (Some(base), _) => base,
        // One caller on all machines computes a missing value.
        (None, _) => update_under(&key, &key, |base| base.unwrap_or(40))?,
    };
    let sold = update_under(&show, &format!("sales:{show}"), |sold| sold.unwrap_or(0) + 1)?;
    Ok(base + sold - 1)
}

fn read(key: &str) -> Result<(Option<u32>, Vec<u8>), Error> {
    // SAFETY: the host's function has the declared signature.
    let bytes = unsafe { get(key) }?;
    Ok((if bytes.is_empty() { None } else { Some(Msgpack::from_bytes_owned(&bytes)?.0) }, bytes))
}

fn update_under(lock: &str, key: &str, change: impl Fn(Option<u32>) -> u32) -> Result<u32, Error> {
    // SAFETY: the host's functions have the declared signatures.
    unsafe {
        acquire(lock)?;
        loop {
            let (old, bytes) = read(key)?;
            let new = change(old);
            if swap(key, &bytes, Msgpack(new))? == 1 {
                release()?;
                return Ok(new);
            }
        }
    }
}
