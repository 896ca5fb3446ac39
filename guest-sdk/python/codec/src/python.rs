//! A safe view of the few functions of Python's stable ABI that the codec needs, and the module's entry.
//!
//! Each proof here rests on two invariants:
//!
//! - A [`Python`] exists only during a call from the interpreter, and cannot leave its thread. So its owner has the GIL.
//! - An [`Object`] owns one reference, and lives no longer than its [`Python`]. So its pointer is valid, whatever Python code runs
//!   meanwhile. Dropping it returns the reference, so no path leaks one.

use core::ffi::{c_char, c_int};
use core::marker::PhantomData;
use core::ptr::{NonNull, null, null_mut};

use crate::{Result, Stop};

/// The header of every object.
#[repr(C)]
pub(crate) struct Header {
    references: isize,
    class: *mut Header,
}

type Pointer = *mut Header;

#[repr(C)]
struct Method {
    name: *const c_char,
    function: Option<unsafe extern "C" fn(Pointer, Pointer) -> Pointer>,
    flags: c_int,
    doc: *const c_char,
}

#[repr(C)]
struct ModuleDefinition {
    header: Header,
    /// `m_init`, `m_index` and `m_copy`, which the interpreter sets.
    base: [usize; 3],
    name: *const c_char,
    doc: *const c_char,
    size: isize,
    methods: *mut Method,
    /// `m_slots`, `m_traverse`, `m_clear` and `m_free`.
    hooks: [usize; 4],
}

unsafe extern "C" {
    static mut PyBytes_Type: Header;
    static mut PyDict_Type: Header;
    static mut PyFloat_Type: Header;
    static mut PyList_Type: Header;
    static mut PyLong_Type: Header;
    static mut PyUnicode_Type: Header;
    static mut _Py_FalseStruct: Header;
    static mut _Py_NoneStruct: Header;
    static mut _Py_NotImplementedStruct: Header;
    static mut _Py_TrueStruct: Header;

    fn Py_DecRef(object: Pointer);
    fn Py_IncRef(object: Pointer);
    fn PyBytes_AsStringAndSize(bytes: Pointer, start: *mut *const u8, size: *mut isize) -> c_int;
    fn PyBytes_FromStringAndSize(start: *const u8, size: isize) -> Pointer;
    fn PyDict_New() -> Pointer;
    fn PyDict_Next(dict: Pointer, position: *mut isize, key: *mut Pointer, value: *mut Pointer) -> c_int;
    fn PyDict_SetItem(dict: Pointer, key: Pointer, value: Pointer) -> c_int;
    fn PyDict_Size(dict: Pointer) -> isize;
    fn PyErr_NoMemory() -> Pointer;
    fn PyFloat_AsDouble(float: Pointer) -> f64;
    fn PyFloat_FromDouble(value: f64) -> Pointer;
    fn PyList_Append(list: Pointer, item: Pointer) -> c_int;
    fn PyList_GetItem(list: Pointer, index: isize) -> Pointer;
    fn PyList_New(size: isize) -> Pointer;
    fn PyList_Size(list: Pointer) -> isize;
    fn PyLong_AsLongLongAndOverflow(integer: Pointer, overflow: *mut c_int) -> i64;
    fn PyLong_FromLongLong(value: i64) -> Pointer;
    fn PyLong_FromUnsignedLongLong(value: u64) -> Pointer;
    fn PyModule_Create2(definition: *mut ModuleDefinition, version: c_int) -> Pointer;
    fn PyObject_CallFunctionObjArgs(function: Pointer, ...) -> Pointer;
    fn PyTuple_GetItem(tuple: Pointer, index: isize) -> Pointer;
    fn PyUnicode_AsUTF8AndSize(text: Pointer, size: *mut isize) -> *const u8;
    fn PyUnicode_FromStringAndSize(start: *const u8, size: isize) -> Pointer;
}

/// The proof that this thread has the GIL.
#[derive(Clone, Copy)]
pub(crate) struct Python<'py>(PhantomData<*mut &'py ()>);

/// A strong reference.
pub(crate) struct Object<'py>(NonNull<Header>, Python<'py>);

/// An object of exactly one of the plain classes. A subclass can have other rules.
pub(crate) enum View<'a> {
    None,
    Bool(bool),
    Integer(i64),
    Float(f64),
    /// In UTF-8.
    Text(&'a [u8]),
    Bytes(&'a [u8]),
    /// With its size.
    List(usize),
    Dict(usize),
    Other,
}

impl<'py> Python<'py> {
    pub(crate) fn none(self) -> Object<'py> {
        // SAFETY: it is a static object.
        unsafe { self.share(NonNull::new_unchecked(&raw mut _Py_NoneStruct)) }
    }

    pub(crate) fn bool(self, value: bool) -> Object<'py> {
        // SAFETY: both are static objects.
        unsafe { self.share(NonNull::new_unchecked(if value { &raw mut _Py_TrueStruct } else { &raw mut _Py_FalseStruct })) }
    }

    pub(crate) fn unsigned(self, value: u64) -> Result<Object<'py>> {
        // SAFETY: it takes any number, and returns a new reference.
        unsafe { self.own(PyLong_FromUnsignedLongLong(value)) }
    }

    pub(crate) fn integer(self, value: i64) -> Result<Object<'py>> {
        // SAFETY: it takes any number, and returns a new reference.
        unsafe { self.own(PyLong_FromLongLong(value)) }
    }

    pub(crate) fn float(self, value: f64) -> Result<Object<'py>> {
        // SAFETY: it takes any number, and returns a new reference.
        unsafe { self.own(PyFloat_FromDouble(value)) }
    }

    pub(crate) fn text(self, utf8: &[u8]) -> Result<Object<'py>> {
        // SAFETY: it checks and copies the slice, whose length fits an `isize`, and returns a new reference.
        unsafe { self.own(PyUnicode_FromStringAndSize(utf8.as_ptr(), utf8.len().cast_signed())) }
    }

    pub(crate) fn bytes(self, bytes: &[u8]) -> Result<Object<'py>> {
        // SAFETY: it copies the slice, whose length fits an `isize`, and returns a new reference.
        unsafe { self.own(PyBytes_FromStringAndSize(bytes.as_ptr(), bytes.len().cast_signed())) }
    }

    pub(crate) fn list(self) -> Result<Object<'py>> {
        // SAFETY: it returns a new reference. An empty list has no unset items.
        unsafe { self.own(PyList_New(0)) }
    }

    pub(crate) fn dict(self) -> Result<Object<'py>> {
        // SAFETY: it returns a new reference.
        unsafe { self.own(PyDict_New()) }
    }

    /// Raises `MemoryError`.
    #[allow(clippy::unused_self, reason = "it proves the GIL")]
    pub(crate) fn no_memory(self) -> Stop {
        // SAFETY: it needs only the GIL.
        unsafe { PyErr_NoMemory() };
        Stop::Raised
    }

    /// # Safety
    /// The pointer is a reference that nobody else returns, or null after an exception.
    unsafe fn own(self, object: Pointer) -> Result<Object<'py>> {
        NonNull::new(object).map(|object| Object(object, self)).ok_or(Stop::Raised)
    }

    /// # Safety
    /// The object is alive.
    unsafe fn share(self, object: NonNull<Header>) -> Object<'py> {
        // SAFETY: as the caller promises.
        unsafe { Py_IncRef(object.as_ptr()) };
        Object(object, self)
    }

    /// # Safety
    /// The object is alive, or the pointer is null after an exception.
    unsafe fn share_result(self, object: Pointer) -> Result<Object<'py>> {
        // SAFETY: as the caller promises.
        NonNull::new(object).map(|object| unsafe { self.share(object) }).ok_or(Stop::Raised)
    }
}

impl Object<'_> {
    /// Raises for a text with half of a surrogate pair.
    #[inline]
    pub(crate) fn view(&self) -> Result<View<'_>> {
        let (object, mut start, mut size, mut overflow) = (self.0.as_ptr(), null(), 0, 0);
        // SAFETY: every object begins with a header, and each function gets an object of its own class. The bytes of a text or of a
        // byte string never change or move while it is alive, and the view borrows the reference that keeps it so.
        unsafe {
            let class = (*object).class;
            Ok(if class == &raw mut PyUnicode_Type {
                let start = NonNull::new(PyUnicode_AsUTF8AndSize(object, &raw mut size).cast_mut()).ok_or(Stop::Raised)?;
                View::Text(core::slice::from_raw_parts(start.as_ptr(), size.cast_unsigned()))
            } else if class == &raw mut PyLong_Type {
                let value = PyLong_AsLongLongAndOverflow(object, &raw mut overflow);
                if overflow == 0 { View::Integer(value) } else { View::Other }
            } else if class == &raw mut PyDict_Type {
                View::Dict(PyDict_Size(object).cast_unsigned())
            } else if class == &raw mut PyList_Type {
                View::List(PyList_Size(object).cast_unsigned())
            } else if class == &raw mut PyFloat_Type {
                View::Float(PyFloat_AsDouble(object))
            } else if class == &raw mut PyBytes_Type {
                check(PyBytes_AsStringAndSize(object, &raw mut start, &raw mut size))?;
                View::Bytes(core::slice::from_raw_parts(start, size.cast_unsigned()))
            } else if object == &raw mut _Py_TrueStruct || object == &raw mut _Py_FalseStruct {
                View::Bool(object == &raw mut _Py_TrueStruct)
            } else if object == &raw mut _Py_NoneStruct {
                View::None
            } else {
                View::Other
            })
        }
    }

    pub(crate) fn address(&self) -> usize {
        self.0.addr().get()
    }

    pub(crate) fn call(&self, first: &Self, second: &Self) -> Result<Self> {
        // SAFETY: it borrows the arguments up to the null, raises for an object that is no function, and returns a new reference.
        unsafe {
            self.1.own(PyObject_CallFunctionObjArgs(self.0.as_ptr(), first.0.as_ptr(), second.0.as_ptr(), null_mut::<Header>()))
        }
    }

    pub(crate) fn append(&self, item: &Self) -> Result<()> {
        // SAFETY: it checks the class, and takes a reference of its own.
        check(unsafe { PyList_Append(self.0.as_ptr(), item.0.as_ptr()) })
    }

    pub(crate) fn insert(&self, key: &Self, value: &Self) -> Result<()> {
        // SAFETY: it checks the class, and takes references of its own.
        check(unsafe { PyDict_SetItem(self.0.as_ptr(), key.0.as_ptr(), value.0.as_ptr()) })
    }

    pub(crate) fn list_item(&self, index: usize) -> Result<Self> {
        // SAFETY: it checks the class and the index. The list keeps the item alive, because no Python code runs before it is shared.
        unsafe { self.1.share_result(PyList_GetItem(self.0.as_ptr(), index.cast_signed())) }
    }

    pub(crate) fn tuple_item(&self, index: isize) -> Result<Self> {
        // SAFETY: it checks the class and the index. The tuple keeps the item alive.
        unsafe { self.1.share_result(PyTuple_GetItem(self.0.as_ptr(), index)) }
    }

    /// The next key and value of a dictionary. `position` begins at 0.
    pub(crate) fn next_entry(&self, position: &mut isize) -> Option<(Self, Self)> {
        let (mut key, mut value) = (null_mut(), null_mut());
        // SAFETY: it checks the class, and the position against the dictionary as it is now, and sets both pointers only if there is an
        // entry. The dictionary keeps both alive, because no Python code runs before they are shared.
        unsafe {
            PyDict_Next(self.0.as_ptr(), position, &raw mut key, &raw mut value);
            Some((self.1.share(NonNull::new(key)?), self.1.share(NonNull::new(value)?)))
        }
    }
}

impl Clone for Object<'_> {
    fn clone(&self) -> Self {
        // SAFETY: this reference keeps the object alive.
        unsafe { self.1.share(self.0) }
    }
}

impl Drop for Object<'_> {
    fn drop(&mut self) {
        // SAFETY: it owns this reference, and nothing uses it afterwards.
        unsafe { Py_DecRef(self.0.as_ptr()) }
    }
}

fn check(status: c_int) -> Result<()> {
    if status == 0 { Ok(()) } else { Err(Stop::Raised) }
}

/// A function of the module. It works for any lifetime, so it cannot keep an object beyond its call.
type Function = for<'py> fn(Python<'py>, &Object<'py>, &Object<'py>) -> Result<Object<'py>>;

/// # Safety
/// The interpreter has called with the GIL, and with this tuple.
unsafe fn run(function: Function, arguments: Pointer) -> Pointer {
    let py = Python(PhantomData);
    // SAFETY: the interpreter keeps the arguments alive during the call.
    let arguments = unsafe { py.share_result(arguments) };
    let result = match arguments.and_then(|given| function(py, &given.tuple_item(0)?, &given.tuple_item(1)?)) {
        Ok(result) => result,
        // SAFETY: it is a static object.
        Err(Stop::Declined) => unsafe { py.share(NonNull::new_unchecked(&raw mut _Py_NotImplementedStruct)) },
        Err(Stop::Raised) => return null_mut(),
    };
    // The caller gets the reference.
    core::mem::ManuallyDrop::new(result).0.as_ptr()
}

unsafe extern "C" fn loads(_module: Pointer, arguments: Pointer) -> Pointer {
    // SAFETY: only the interpreter calls this, as `METHODS` says.
    unsafe { run(crate::decode::loads, arguments) }
}

unsafe extern "C" fn dumps(_module: Pointer, arguments: Pointer) -> Pointer {
    // SAFETY: only the interpreter calls this, as `METHODS` says.
    unsafe { run(crate::encode::dumps, arguments) }
}

const METH_VARARGS: c_int = 1;
const STABLE_ABI_VERSION: c_int = 3;

static mut METHODS: [Method; 3] = [
    Method { name: c"loads".as_ptr(), function: Some(loads), flags: METH_VARARGS, doc: null() },
    Method { name: c"dumps".as_ptr(), function: Some(dumps), flags: METH_VARARGS, doc: null() },
    Method { name: null(), function: None, flags: 0, doc: null() },
];

static mut MODULE: ModuleDefinition = ModuleDefinition {
    header: Header { references: 1, class: null_mut() },
    base: [0; 3],
    name: c"_bellwether_codec".as_ptr(),
    doc: null(),
    size: -1,
    methods: (&raw mut METHODS).cast(),
    hooks: [0; 4],
};

#[unsafe(no_mangle)]
unsafe extern "C" fn PyInit__bellwether_codec() -> Pointer {
    // SAFETY: the import has the GIL. The definition has the layout of the stable ABI, and only the interpreter uses it.
    unsafe { PyModule_Create2(&raw mut MODULE, STABLE_ABI_VERSION) }
}

/// What the standard library would provide.
#[cfg(target_family = "wasm")]
mod runtime {
    use core::alloc::{GlobalAlloc, Layout};

    unsafe extern "C" {
        fn PyMem_Realloc(block: *mut u8, size: usize) -> *mut u8;
        fn PyMem_Free(block: *mut u8);
    }

    #[global_allocator]
    static ALLOCATOR: Allocator = Allocator;

    struct Allocator;

    // SAFETY: both functions behave as those of C. They need the GIL, and all code of this crate runs with it. Their blocks are
    // aligned to 8 bytes, and a larger alignment is refused.
    unsafe impl GlobalAlloc for Allocator {
        unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
            // SAFETY: for null, it allocates a new block.
            if layout.align() <= 8 {
                unsafe { PyMem_Realloc(core::ptr::null_mut(), layout.size()) }
            } else {
                core::ptr::null_mut()
            }
        }

        unsafe fn realloc(&self, block: *mut u8, _: Layout, size: usize) -> *mut u8 {
            // SAFETY: the caller has the block from this allocator.
            unsafe { PyMem_Realloc(block, size) }
        }

        unsafe fn dealloc(&self, block: *mut u8, _: Layout) {
            // SAFETY: the caller has the block from this allocator.
            unsafe { PyMem_Free(block) }
        }
    }

    #[panic_handler]
    fn panic(_: &core::panic::PanicInfo<'_>) -> ! {
        core::arch::wasm32::unreachable()
    }
}
