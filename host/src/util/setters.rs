//! The setters of options and builders.

/// Gives fields a setter with their name. `=> Some` wraps the value. A setter without a doc comment refers to that of its field.
macro_rules! setters {
    ($(#[doc = $doc:expr] $(#[$attribute:meta])* $field:ident: $value:ty $(=> $wrap:path)?,)+) => {$(
        #[doc = $doc]
        $(#[$attribute])*
        #[must_use = "a setter returns the changed value"]
        pub fn $field(self, $field: $value) -> Self {
            Self { $field: $($wrap)?($field.into()), ..self }
        }
    )+};
    ($($(#[$attribute:meta])* $field:ident: $value:ty $(=> $wrap:path)?,)+) => {
        setters! {$(
            #[doc = concat!("Sets [`", stringify!($field), "`](field@Self::", stringify!($field), ").")]
            $(#[$attribute])*
            $field: $value $(=> $wrap)?,
        )+}
    };
}

pub(crate) use setters;
