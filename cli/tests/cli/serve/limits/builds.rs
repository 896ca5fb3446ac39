//! Components and worlds of any size. Each component exports `answer`.

use std::fmt::Write as _;

const HEADER: &[u8] = b"\0asm\x0d\0\x01\0";

/// The ids of sections (component model, binary format).
const CUSTOM: u8 = 0;
const COMPONENT: u8 = 4;
const TYPES: u8 = 7;

/// Its results are lists of small values, in which all bits are set.
pub(super) const LISTS: &str = r#"(component
    (core module $m
        (memory (export "memory") 100)
        (func (export "realloc") (param i32 i32 i32 i32) (result i32) i32.const 16)
        (func (export "length") (param i32 i32) (result i32) local.get 1)
        (func (export "list") (param $count i32) (result i32)
            (memory.fill (i32.const 16) (i32.const 255) (i32.shl (local.get $count) (i32.const 2)))
            (i64.store (i32.const 0) (i64.or (i64.const 16) (i64.shl (i64.extend_i32_u (local.get $count)) (i64.const 32))))
            i32.const 0))
    (core instance $i (instantiate $m))
    (alias core export $i "memory" (core memory $memory))
    (type $r (record (field "id" u32)))
    (import "row" (type $row (eq $r)))
    (type $f (flags "a" "b" "c" "d" "e" "f" "g" "h" "i" "j" "k" "l" "m" "n" "o" "p" "q"))
    (import "rights" (type $rights (eq $f)))
    (func (export "length") (param "items" (list u32)) (result u32)
        (canon lift (core func $i "length") (memory $memory) (realloc (core func $i "realloc"))))
    (func (export "rows") (param "count" u32) (result (list $row)) (canon lift (core func $i "list") (memory $memory)))
    (func (export "grants") (param "count" u32) (result (list $rights)) (canon lift (core func $i "list") (memory $memory))))"#;

fn component(more: &str) -> Vec<u8> {
    let text = format!(
        r#"(component
            (core module $m (memory (export "memory") 1) (func (export "zero") (result i32) i32.const 0))
            (core instance $i (instantiate $m))
            (alias core export $i "memory" (core memory $memory))
            (func $answer (export "answer") (result u32) (canon lift (core func $i "zero")))
            {more})"#
    );
    wat::parse_str(text).unwrap()
}

fn repeated(count: usize, item: impl Fn(usize) -> String) -> String {
    (0..count).map(item).collect()
}

/// A number in five bytes (LEB128).
fn number(value: usize) -> [u8; 5] {
    std::array::from_fn(|at| u8::try_from(value >> (7 * at) & 0x7f).unwrap() | if at < 4 { 0x80 } else { 0 })
}

fn section(id: u8, content: &[u8]) -> Vec<u8> {
    [&[id][..], &number(content.len()), content].concat()
}

/// Zeros complete it to this size.
pub(super) fn start_of_size(size: usize) -> Vec<u8> {
    let start = component("");
    [&start[..], &[CUSTOM], &number(size - start.len() - 6)].concat()
}

pub(in crate::serve) fn with_sections(count: usize) -> Vec<u8> {
    [component(""), [CUSTOM, 1, 0].repeat(count)].concat()
}

/// Each module has two bytes of data, with 16 MB between them. None is instantiated.
pub(in crate::serve) fn with_sparse_memories(count: usize) -> Vec<u8> {
    component(&r#"(core module (memory 256) (data (i32.const 0) "a") (data (i32.const 16000000) "z"))"#.repeat(count))
}

/// Each level instantiates the next one twice.
pub(super) fn with_doubling_instances(levels: usize) -> Vec<u8> {
    let twice = |inner, _| format!("(component {inner}) (instance (instantiate 0)) (instance (instantiate 0))");
    let all = (0..levels).fold("(core module) (core instance (instantiate 0))".to_owned(), twice);
    component(&format!("(component $all {all}) (instance (instantiate $all))"))
}

pub(super) fn with_exports(count: usize) -> Vec<u8> {
    let export = |at| [b"\0\x07", format!("f{at:06}").as_bytes(), b"\x01\0\0"].concat();
    [component(""), section(11, &[number(count - 1).to_vec(), (1..count).flat_map(export).collect()].concat())].concat()
}

/// Each type is `list<string>`.
pub(super) fn with_type_bytes(bytes: usize) -> Vec<u8> {
    [component(""), section(TYPES, &[&number(500_000)[..], &b"\x70\x73".repeat(500_000)].concat()).repeat(bytes / 1_000_000)]
        .concat()
}

pub(in crate::serve) fn with_nested_components(levels: usize) -> Vec<u8> {
    let start = |level| [&[COMPONENT][..], &number(HEADER.len() + level * (6 + HEADER.len())), HEADER].concat();
    [component(""), (0..levels).rev().flat_map(start).collect()].concat()
}

pub(in crate::serve) fn with_nested_types(levels: usize) -> Vec<u8> {
    [component(""), section(TYPES, &[&[1][..], &b"\x42\x01\x01".repeat(levels), b"\x42\0"].concat())].concat()
}

/// A validator copies the types of an instance with a resource for each import of it.
pub(in crate::serve) fn with_copied_types(components: usize) -> Vec<u8> {
    let functions = repeated(100, |at| format!(r#"(export "f{at}" (func (param "it" (own 0))))"#));
    let imports = repeated(30, |at| format!(r#"(import "i{at}" (instance (type 0)))"#));
    let types = repeated(components, |_| format!("(type (component (alias outer 1 $t (type)) {imports}))"));
    component(&format!(r#"(type $t (instance (export "r" (type (sub resource))) {functions})) {types}"#))
}

/// It exports one interface of 100 functions under several names, and `answer` is the last of the count.
pub(in crate::serve) fn with_functions(count: usize) -> Vec<u8> {
    let functions = |count| repeated(count, |at| format!(r#"(export "f{at}" (func $answer))"#));
    let interfaces = repeated(count / 100 - 1, |at| format!(r#"(export "i{at}" (instance $all))"#));
    component(&format!("(instance $all {}) {interfaces} {}", functions(100), functions(99)))
}

/// A further function returns a tuple of tuples, with 2^levels numbers.
pub(in crate::serve) fn with_doubling_type(levels: usize) -> Vec<u8> {
    let types = repeated(levels, |at| format!("(type $t{} (tuple $t{at} $t{at}))", at + 1));
    let function = format!(r#"(func (export "f") (result $t{levels}) (canon lift (core func $i "zero") (memory $memory)))"#);
    component(&format!("(type $t0 u8) {types} {function}"))
}

/// Types in WIT, of which `r` is the last.
pub(super) fn chained_aliases(levels: usize) -> String {
    doubling("type r# = @;", levels - 2)
}

/// In the pattern, `#` is the number of a type, and `@` the type before it.
pub(super) fn doubling(pattern: &str, count: usize) -> String {
    let mut text = format!("type r0 = u8; type r = r{count};");
    for at in 1..=count {
        write!(text, "{}", pattern.replace('#', &at.to_string()).replace('@', &format!("r{}", at - 1))).unwrap();
    }
    text
}
