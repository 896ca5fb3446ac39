//! Why a value or a message does not fit the schema. The rules that hold for reading and for writing are here.

use std::fmt;

/// A part of a value or of a message that does not fit the schema.
pub(crate) struct Misfit(Box<Place>);

struct Place {
    /// The way to it, such as `.items[2].price`.
    path: String,
    why: String,
}

impl Misfit {
    #[cold]
    pub(crate) fn new(why: impl Into<String>) -> Self {
        Self(Box::new(Place { path: String::new(), why: why.into() }))
    }

    pub(crate) fn missing(field: &str) -> Self {
        Self::new("is required, and missing").in_field(field)
    }

    #[cold]
    pub(crate) fn in_field(mut self, name: &str) -> Self {
        self.0.path.insert_str(0, &format!(".{name}"));
        self
    }

    #[cold]
    pub(crate) fn in_item(mut self, place: usize) -> Self {
        self.0.path.insert_str(0, &format!("[{place}]"));
        self
    }
}

impl fmt::Display for Misfit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        /// The most bytes of a path that are shown. The host shortens a long text at its end, where the reason is.
        const SHOWN: usize = 200;
        let Place { path, why } = &*self.0;
        match path.strip_prefix('.') {
            Some(path) if path.len() > SHOWN => write!(f, "the field `{}…` {why}", &path[..path.floor_char_boundary(SHOWN)]),
            Some(path) => write!(f, "the field `{path}` {why}"),
            None => write!(f, "the value {why}"),
        }
    }
}

/// Where a part is in the outermost message.
#[derive(Clone, Copy, Default)]
pub(crate) struct Depth {
    messages: usize,
    /// The maps and lists of the value.
    levels: usize,
}

/// The libraries of Protobuf read no deeper. They count the entry of a map as a message.
const MAX_MESSAGES: usize = 100;

/// A value can have 128 levels, and a message that is read has its empty lists in the last one.
const MAX_LEVELS: usize = 127;

impl Depth {
    /// The depth of the fields of a message that is at this one.
    pub(crate) fn in_message(self) -> Result<Self, Misfit> {
        if self.messages > MAX_MESSAGES {
            return Err(Misfit::new(format!("is nested in more than {MAX_MESSAGES} messages")));
        }
        if self.levels >= MAX_LEVELS {
            return Err(Misfit::new(format!("is nested in {MAX_LEVELS} or more messages, lists and maps")));
        }
        Ok(Self { messages: self.messages + 1, levels: self.levels + 1 })
    }

    /// The depth of the items of a list, or of the member of a `oneof` that is one field.
    pub(crate) fn in_container(self) -> Self {
        Self { levels: self.levels + 1, ..self }
    }
}
