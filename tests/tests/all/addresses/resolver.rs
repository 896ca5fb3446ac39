//! Gives names below `.test` any addresses, by taking the place of the system's resolver in this program.

use std::collections::BTreeMap;
use std::ffi::{CStr, CString, c_char, c_int};
use std::net::Ipv4Addr;
use std::sync::Mutex;

use libc::addrinfo;

static NAMES: Mutex<BTreeMap<CString, Vec<Ipv4Addr>>> = Mutex::new(BTreeMap::new());

type Resolver = unsafe extern "C" fn(*const c_char, *const c_char, *const addrinfo, *mut *mut addrinfo) -> c_int;

/// From now on, the name has these addresses.
pub(super) fn point(name: &str, addresses: impl IntoIterator<Item = Ipv4Addr>) {
    NAMES.lock().unwrap().insert(CString::new(name).unwrap(), addresses.into_iter().collect());
}

/// # Safety
/// As for the function of the C library.
#[unsafe(no_mangle)]
unsafe extern "C" fn getaddrinfo(
    name: *const c_char,
    service: *const c_char,
    hints: *const addrinfo,
    mut found: *mut *mut addrinfo,
) -> c_int {
    // SAFETY: the next symbol of this name is the function of the C library, which has this type.
    let system: Resolver = unsafe { std::mem::transmute(libc::dlsym(libc::RTLD_NEXT, c"getaddrinfo".as_ptr())) };
    // SAFETY: a name that is not null is a C string.
    let addresses = (!name.is_null()).then(|| NAMES.lock().unwrap().get(unsafe { CStr::from_ptr(name) }).cloned()).flatten();
    // SAFETY: these are the caller's arguments.
    let Some(addresses) = addresses else { return unsafe { system(name, service, hints, found) } };
    for address in addresses {
        let address = CString::new(address.to_string()).unwrap();
        // SAFETY: `found` is the caller's pointer, or the end of a list that the C library has just made. glibc frees the elements
        // of a list one by one, so lists can be joined.
        unsafe {
            assert_eq!(system(address.as_ptr(), service, hints, found), 0);
            while !(*found).is_null() {
                found = &raw mut (**found).ai_next;
            }
        }
    }
    0
}
