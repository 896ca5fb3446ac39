//! The arguments of a plugin as a client sends them.

use bellwether::json_forms;

use self::reader::Argument;
use self::types::ValueType as T;
use self::values::{Large, as_value};
use self::writer::Json;

// In the library they need the feature `component`, with which the compiler of wasmtime would be instrumented too.
#[path = "../../../host/src/runtime/dynamic/reader.rs"]
mod reader;
#[path = "../../../host/src/runtime/dynamic/types.rs"]
mod types;
#[path = "../../../host/src/runtime/dynamic/tests/values.rs"]
mod values;
#[path = "../../../host/src/runtime/dynamic/writer.rs"]
mod writer;

/// Reads the optional argument `it`, and asserts that the reader stops when it is refused memory.
fn read(json: &[u8], ty: &T, mut left: usize) -> Option<Argument> {
    let mut is_refused = false;
    let arguments = reader::read(json, &["it"].into_iter().collect(), std::slice::from_ref(ty), &mut |bytes| {
        is_refused |= bytes > left;
        left = left.saturating_sub(bytes);
        !is_refused
    });
    match arguments {
        Ok(values) if !is_refused => values.into_vec().pop(),
        Ok(_) => panic!("it has read beyond its memory"),
        Err(misfit) => {
            assert!(misfit.path.len() + misfit.why.len() < 2000, "an error quotes too much");
            None
        }
    }
}

/// What can be read comes back the same from both forms of JSON.
pub(super) fn round_trip(json: &[u8]) {
    let names = |names: &str| names.split(' ').map(str::to_owned).collect();
    let option = |ty| T::Option(Box::new(ty));
    let numbers = T::Tuple(vec![T::S8, T::U8, T::S16, T::U16, T::S32, T::U32]);
    let result = T::Result(Box::new([Some(T::Bytes), None]));
    let record = T::Record(names("a b"), vec![option(option(T::Char)), T::Flags(names("x y"))]);
    let payloads = [T::Bool, numbers, T::S64, T::U64, T::F32, T::F64, T::String, result, record, T::Enum(names("x y"))];
    let case = T::Variant(names("t n s u f d w r o e z"), payloads.map(Some).into_iter().chain([None]).collect());
    let ty = option(T::List(Box::new(case)));
    read(json, &ty, 500);
    let Some(value) = read(json, &ty, usize::MAX) else { return };
    for form in [Large::AsStrings, Large::AsNumbers] {
        let written = format!(
            r#"{{"it": {}}}"#,
            serde_json::to_string(&Json(Some(&as_value(&ty, &value, form)), None)).expect("it can be written")
        );
        let again = read(written.as_bytes(), &ty, usize::MAX).expect("what is written can be read");
        assert_eq!(again, value, "{written}");
    }
}
