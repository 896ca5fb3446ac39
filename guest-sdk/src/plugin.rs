//! What a plugin puts around the bindings of its world.

/// Wraps functions that a plugin imports from its platform, so that a test can answer them. `bellwether new plugin --world` writes this list
/// into `src/platform.rs`.
///
/// Each line has the signature and the path of a function of the bindings. In a component, the wrapper calls that function. On other
/// targets, it calls what the test has given to `answer`, and panics without that. An answer belongs to the host of the test's thread.
///
/// ```
/// # mod bindings { pub fn stock(_: &str) -> u32 { unreachable!() } }
/// bellwether_guest::platform_functions! {
///     fn stock(article: &str) -> u32 = bindings::stock;
/// }
///
/// // In a test:
/// stock::answer(|article| if article == "tea" { 3 } else { 0 });
/// assert_eq!(stock("tea"), 3);
/// ```
#[macro_export]
macro_rules! platform_functions {
    ($($(#[$attribute:meta])* fn $name:ident($($param:ident: $type:ty),* $(,)?) $(-> $result:ty)? = $binding:path;)*) => {$(
        $(#[$attribute])*
        #[allow(dead_code, clippy::all, reason = "the world of the platform has this function")]
        pub fn $name($($param: $type),*) $(-> $result)? {
            // A test also notices if the world has changed.
            let _: fn($($type),*) $(-> $result)? = $binding;
            #[cfg(target_family = "wasm")]
            return ($binding as fn($($type),*) $(-> $result)?)($($param),*);
            #[cfg(not(target_family = "wasm"))]
            return ($crate::testing::import_answer::<$name>(::core::stringify!($name)).answer)($($param),*);
        }

        /// The answer of a test to the function of this name.
        #[cfg(not(target_family = "wasm"))]
        #[allow(dead_code, non_camel_case_types, clippy::all, reason = "it has the name and the types of the function")]
        pub struct $name {
            answer: ::std::boxed::Box<dyn (Fn($($type),*) $(-> $result)?) + Send + Sync>,
        }

        #[cfg(not(target_family = "wasm"))]
        #[allow(dead_code, clippy::all, reason = "only tests answer")]
        impl $name {
            /// Answers all further calls in this test.
            pub fn answer(answer: impl (Fn($($type),*) $(-> $result)?) + Send + Sync + 'static) {
                $crate::testing::set_answer(Self { answer: ::std::boxed::Box::new(answer) });
            }
        }
    )*};
}

/// Fails the build if the world itself exports a function that has the name of one in the C library, such as `send` or `write`.
///
/// The linker would report a duplicate symbol, or let the export replace that function without a word.
///
/// The arguments are the type that implements the exports, and the module of the bindings.
/// An `async func` has another symbol, but this check cannot tell it apart: leave the check out if the world has one of such a name.
///
/// ```
/// # mod bindings { pub trait Guest { fn deliver(); } }
/// # struct Plugin;
/// # impl bindings::Guest for Plugin { fn deliver() {} }
/// bellwether_guest::check_exports!(Plugin, bindings);
/// # fn main() {}
/// ```
///
/// ```compile_fail,E0080
/// # mod bindings { pub trait Guest { fn send(); } }
/// # struct Plugin;
/// # impl bindings::Guest for Plugin { fn send() {} }
/// // the export `send` collides with a function of the C library: move it into an interface, …
/// bellwether_guest::check_exports!(Plugin, bindings);
/// # fn main() {}
/// ```
#[macro_export]
macro_rules! check_exports {
    ($plugin:ty, $bindings:ident) => {
        // `bellwether new` refuses the same names.
        $crate::check_exports! { $plugin, $bindings;
            abort accept access bind calloc chdir chmod close closedir connect exit free fstat fsync getcwd getenv link
            listen lseek lstat malloc mkdir open opendir poll read readdir readlink realloc realpath recv remove rename rmdir scandir
            send setenv shutdown socket stat strlen symlink unlink write
        }
    };
    ($plugin:ty, $bindings:ident; $($name:ident)*) => {
        #[allow(dead_code, unused_imports, non_upper_case_globals, clippy::all, clippy::pedantic, reason = "only the compiler runs this")]
        const _: () = {
            // The bindings of a world that exports only interfaces have no `Guest` to hide this one.
            trait Guest {}
            impl<T> Guest for T {}

            trait NoExport {
                $(const $name: u8 = 0;)*
            }
            impl<T> NoExport for T {}

            {
                use $bindings::*;

                // A function of the bound comes before the constant of its name, and has no size.
                const fn check<T: Guest>() {
                    $(::core::assert!(
                        ::core::mem::size_of_val(&T::$name) != 0,
                        ::core::concat!(
                            "the export `",
                            ::core::stringify!($name),
                            "` collides with a function of the C library: move it into an interface, give it another name, or choose TypeScript"
                        )
                    );)*
                }
                check::<$plugin>();
            }
        };
    };
}
