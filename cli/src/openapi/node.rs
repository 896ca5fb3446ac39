//! JSON whose objects keep their order, and whose references get their names last.
//!
//! Generators take the order of a constructor's arguments from the document. The feature `preserve_order` of `serde_json` is no way to
//! keep it: that feature would reach the library too, and change the keys that it derives from JSON.

use std::fmt::{self, Display};

use serde_json::Value;

use super::names::{Name, Names};

/// A part of the document.
#[derive(Clone)]
pub(super) enum Node {
    /// A part without references, in which the order means nothing.
    Plain(Value),
    Object(Vec<(String, Self)>),
    List(Vec<Self>),
    /// The address of a named schema.
    Address(Name),
}

impl From<Value> for Node {
    fn from(value: Value) -> Self {
        match value {
            Value::Object(members) => Self::Object(members.into_iter().map(|(key, value)| (key, Self::Plain(value))).collect()),
            value => Self::Plain(value),
        }
    }
}

impl From<Vec<Self>> for Node {
    fn from(items: Vec<Self>) -> Self {
        Self::List(items)
    }
}

impl Node {
    /// An object with one member.
    pub(super) fn of(key: &str, value: impl Into<Self>) -> Self {
        Self::Object(vec![(key.to_owned(), value.into())])
    }

    pub(super) fn reference(name: Name) -> Self {
        Self::of("$ref", Self::Address(name))
    }

    /// Sets a member of an object. A new one comes last.
    pub(super) fn with(mut self, key: &str, value: impl Into<Self>) -> Self {
        if let Self::Object(members) = &mut self {
            members.retain(|(other, _)| other != key);
            members.push((key.to_owned(), value.into()));
        }
        self
    }

    /// Adds the comment of the WIT, if there is one.
    pub(super) fn described(self, comment: Option<&str>) -> Self {
        match comment {
            Some(comment) => self.with("description", Value::from(comment.trim())),
            None => self,
        }
    }

    /// Its JSON.
    pub(super) fn text<'a>(&'a self, names: &'a Names) -> impl Display + 'a {
        fmt::from_fn(move |f| self.write(names, f))
    }

    fn write(&self, names: &Names, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let comma = |at: usize| if at == 0 { "" } else { "," };
        match self {
            Self::Plain(value) => write!(f, "{value}"),
            Self::Address(name) => write!(f, r##""#/components/schemas/{}""##, names[*name]),
            Self::Object(members) => {
                f.write_str("{")?;
                for (at, (key, value)) in members.iter().enumerate() {
                    write!(f, "{}{}:", comma(at), Value::from(key.as_str()))?;
                    value.write(names, f)?;
                }
                f.write_str("}")
            }
            Self::List(items) => {
                f.write_str("[")?;
                for (at, item) in items.iter().enumerate() {
                    f.write_str(comma(at))?;
                    item.write(names, f)?;
                }
                f.write_str("]")
            }
        }
    }
}
