//! Compares our lowering and lifting with those of wasmtime, through a guest that passes values on.

use std::fmt::Write as _;
use std::sync::LazyLock;

use futures_util::FutureExt as _;
use wasmtime::component::{Component, Func, Linker};
use wasmtime::{Config, Engine, OptLevel};

use super::super::allowance::Allowance;
use super::super::layout::SLOTS;
use super::*;
use crate::account::Account;
use crate::runtime::TenantQuotas;

const ENCODINGS: [&str; 3] = ["utf8", "utf16", "latin1+utf16"];

/// A result in memory is at 0, and its lists begin here.
const HEAP: u32 = 4096;

/// An address that no value uses.
const UNUSED: u32 = 65_535;

static ENGINE: LazyLock<Engine> =
    LazyLock::new(|| Engine::new(Config::new().wasm_component_model_async(true).cranelift_opt_level(OptLevel::None)).unwrap());

/// The core types of a value.
fn flat(ty: &T) -> Vec<&'static str> {
    let cases = |payloads: Vec<&T>| {
        let mut slots = vec!["i32"];
        for (at, slot) in payloads.into_iter().flat_map(|ty| (1..).zip(flat(ty))) {
            match slots.get_mut(at) {
                None => slots.push(slot),
                Some(other) if *other == slot => {}
                Some(other) => *other = if other.ends_with("32") && slot.ends_with("32") { "i32" } else { "i64" },
            }
        }
        slots
    };
    match ty {
        T::S64 | T::U64 => vec!["i64"],
        T::F32 => vec!["f32"],
        T::F64 => vec!["f64"],
        T::String | T::Bytes | T::List(_) => vec!["i32"; 2],
        T::Tuple(types) | T::Record(_, types) => types.iter().flat_map(flat).collect(),
        T::Variant(_, payloads) => cases(payloads.iter().flatten().collect()),
        T::Result(payloads) => cases(payloads.iter().flatten().collect()),
        T::Option(ty) => cases(vec![ty]),
        _ => vec!["i32"],
    }
}

/// Adds the type to `text`, and returns its name.
fn declare(ty: &T, text: &mut String) -> String {
    let mut part = |ty: &T| declare(ty, text);
    let all = |parts: Vec<String>| parts.join(" ");
    let definition = match ty {
        T::Bytes => "list u8".to_owned(),
        T::List(ty) => format!("list {}", part(ty)),
        T::Option(ty) => format!("option {}", part(ty)),
        T::Tuple(types) => format!("tuple {}", all(types.iter().map(part).collect())),
        T::Record(names, types) => {
            format!(
                "record {}",
                all(names.iter().zip(types).map(|(name, ty)| format!("(field {name:?} {})", part(ty))).collect())
            )
        }
        T::Variant(names, types) => {
            let case = |(name, ty): (&String, &Option<T>)| format!("(case {name:?} {})", ty.as_ref().map_or_default(&mut part));
            format!("variant {}", all(names.iter().zip(types).map(case).collect()))
        }
        T::Enum(names) => format!("enum {}", all(names.iter().map(|name| format!("{name:?}")).collect())),
        T::Flags(names) => format!("flags {}", all(names.iter().map(|name| format!("{name:?}")).collect())),
        T::Result(types) => {
            let [ok, err] = types.each_ref().map(|ty| ty.as_ref().map(&mut part));
            format!("result {} {}", ok.unwrap_or_default(), err.map_or_default(|ty| format!("(error {ty})")))
        }
        _ => return format!("{ty:?}").to_lowercase(),
    };
    let at = text.len();
    writeln!(text, r#"(type $d{at} ({definition})) (import "t{at}" (type $t{at} (eq $d{at})))"#).unwrap();
    format!("$t{at}")
}

/// A guest with three functions:
///
/// - `put` passes its arguments to the import `see`.
/// - `get` returns the result of the import `make`, after it has overwritten one byte of its memory.
/// - `echo` is an `async func`, which returns its argument in slots where it can.
struct Relay<'a> {
    ty: &'a T,
    component: Component,
}

impl<'a> Relay<'a> {
    fn new(ty: &'a T, encoding: &str) -> Self {
        let (mut types, slots) = (String::new(), flat(ty));
        let it = declare(ty, &mut types);
        let parameters = |slots: &[&str]| {
            let slots = if slots.len() > SLOTS { &["i32"] } else { slots };
            let gets: Vec<_> = (0..slots.len()).map(|at| format!("local.get {at}")).collect();
            (format!("(param {})", slots.join(" ")), gets.join(" "))
        };
        let ((put, put_gets), (echo, echo_gets)) = (parameters(&[&["i32"], &*slots].concat()), parameters(&slots));
        let (make, result, get) = match *slots {
            [slot] => (format!("(result {slot})"), slot, "call $make"),
            _ => ("(param i32)".to_owned(), "i32", "(call $make (i32.const 0)) i32.const 0"),
        };
        let memory = format!(r#"(memory (core memory $heap "memory")) string-encoding={encoding}"#);
        let options = format!(r#"{memory} (realloc (core func $heap "realloc"))"#);
        let text = format!(
            r#"(component {types}
            (import "see" (func $see (param "first" u8) (param "it" {it})))
            (import "make" (func $make (result {it})))
            (core module $heap
                (memory (export "memory") 1)
                (global $end (mut i32) (i32.const {HEAP}))
                ;; It aligns no more than it is asked to.
                (func (export "realloc") (param $old i32) (param $used i32) (param $align i32) (param $size i32) (result i32)
                    (local $new i32)
                    (local.set $new
                        (i32.and (i32.add (global.get $end) (local.get $align)) (i32.sub (i32.const 0) (local.get $align))))
                    (global.set $end (i32.add (local.get $new) (local.get $size)))
                    (memory.copy (local.get $new) (local.get $old) (local.get $used))
                    local.get $new))
            (core instance $heap (instantiate $heap))
            (core func $see (canon lower (func $see) {options}))
            (core func $make (canon lower (func $make) {options}))
            (core func $return (canon task.return (result {it}) {memory}))
            (core module $relay
                (import "heap" "memory" (memory 1))
                (import "" "see" (func $see {put}))
                (import "" "make" (func $make {make}))
                (import "" "return" (func $return {echo}))
                (func (export "put") {put} {put_gets} call $see)
                (func (export "get") (param i32 i32) (result {result}) {get} (i32.store8 (local.get 0) (local.get 1)))
                (func (export "echo") {echo} (result i32) {echo_gets} call $return i32.const 0)
                (func (export "callback") (param i32 i32 i32) (result i32) unreachable))
            (core instance $relay (instantiate $relay
                (with "heap" (instance $heap))
                (with "" (instance (export "see" (func $see)) (export "make" (func $make)) (export "return" (func $return))))))
            (func (export "put") (param "first" u8) (param "it" {it}) (canon lift (core func $relay "put") {options}))
            (func (export "get") (param "at" u32) (param "byte" u8) (result {it}) (canon lift (core func $relay "get") {options}))
            (func (export "echo") async (param "it" {it}) (result {it})
                (canon lift (core func $relay "echo") async (callback (core func $relay "callback")) {options})))"#
        );
        Self { ty, component: Component::new(&ENGINE, wat::parse_str(text).unwrap()).unwrap() }
    }

    /// A function of a new instance. The store has what `make` returns, and gets what `see` sees.
    fn start(&self, function: &str, made: &Val) -> (Func, Store<Vec<Val>>) {
        let (mut linker, mut store) = (Linker::<Vec<Val>>::new(&ENGINE), Store::new(&ENGINE, vec![made.clone()]));
        let mut imports = linker.root();
        let see = imports.func_new("see", |mut store, _, arguments, _| {
            *store.data_mut() = arguments.to_vec();
            Ok(())
        });
        let defined = imports.func_new("make", |store, _, _, results| {
            results.clone_from_slice(store.data());
            Ok(())
        });
        let instance = see.and(defined).and_then(|()| ready(linker.instantiate_async(&mut store, &self.component))).unwrap();
        (instance.get_func(&mut store, function).unwrap(), store)
    }

    /// The result as JSON, and the data of the store.
    fn call(&self, function: &str, arguments: Vec<Argument>, made: &Val) -> wasmtime::Result<(String, Vec<Val>)> {
        let account = Account::new("a", TenantQuotas::default(), false, None);
        let allowance = |form| Allowance::new(Arc::clone(&account), "a".into(), ValueLimit { max: u64::MAX, setting: "", form });
        let json = CountedJson { text: Vec::new(), allowance: allowance(Form::ResultAsJson) };
        let (slots, (function, mut store)) = (if function == "put" { 0 } else { self.ty.slots() }, self.start(function, made));
        let arguments = Arguments::new(arguments.into(), allowance(Form::Arguments));
        let json = ready(invocation::call_for_json(function, &mut store, arguments, slots, None, json))?;
        Ok((String::from_utf8(json.text).unwrap(), store.into_data()))
    }

    fn get(&self, made: &Val, at: u32, byte: u8) -> wasmtime::Result<String> {
        self.call("get", vec![Argument::Bits(at.into()), Argument::Bits(byte.into())], made).map(|(json, _)| json)
    }

    fn assert_is_json_of(&self, json: &str, value: &Val) {
        assert_eq!(&read(self.ty, json).unwrap(), value, "{json}");
        // Floats are spelled otherwise there.
        let strings = |json: &str| json.split('"').skip(1).step_by(2).map(str::to_owned).collect::<Vec<_>>();
        let (expected, has_floats) = (written_with_strings(value, self.ty), format!("{value:?}").contains("Float"));
        assert!(json == expected || has_floats && strings(json).len() == strings(&expected).len(), "{json} for {expected}");
    }

    fn assert_passes(&self, value: &Val) {
        let (argument, nothing) = (read_within(self.ty, &written(value), usize::MAX).unwrap(), Val::Bool(false));
        let seen = self.call("put", vec![Argument::Bits(7), argument.clone()], &nothing).unwrap();
        assert_eq!(seen, ("null".to_owned(), vec![Val::U8(7), value.clone()]));
        self.assert_is_json_of(&self.get(value, UNUSED, 0).unwrap(), value);
        self.assert_is_json_of(&self.call("echo", vec![argument], &nothing).unwrap().0, value);
    }

    fn assert_same_end_as_wasmtime(&self, value: &Val, at: u32, byte: u8) {
        let (function, mut store) = self.start("get", value);
        match (self.get(value, at, byte), ready(invocation::call(function, &mut store, &[Val::U32(at), Val::U8(byte)], true))) {
            (Ok(json), Ok(Some(value))) => self.assert_is_json_of(&json, &value),
            ends => assert!(matches!(ends, (Err(_), Err(_))), "{byte} at {at}: {ends:?}"),
        }
    }
}

/// The guest never waits, but wasmtime may yield.
fn ready<F: Future>(future: F) -> F::Output {
    let mut future = std::pin::pin!(future);
    std::iter::repeat_with(|| future.as_mut().now_or_never()).take(1000).flatten().next().unwrap()
}

pub(super) fn response(ty: &T, value: &Val) -> String {
    Relay::new(ty, "utf8").get(value, UNUSED, 0).unwrap()
}

proptest! {
    #[test]
    fn values_pass_as_in_wasmtime_also_if_they_are_damaged(
        ty in prop_oneof![value_type(), prop::collection::vec(value_type(), 1..8).prop_map(T::Tuple)],
        encoding in prop::sample::select(&ENCODINGS[..]),
        seeds in prop::collection::vec(any::<u64>(), 50),
        damage in prop::collection::vec((prop_oneof![0..12_u32, 0..64_u32, HEAP..HEAP + 32], prop_oneof![0..4_u8, any::<u8>()]), 6),
    ) {
        let (relay, mut seeds) = (Relay::new(&ty, encoding), seeds.into_iter().cycle());
        for (at, byte) in damage {
            let value = value_of(&ty, &mut || seeds.next().unwrap());
            relay.assert_passes(&value);
            relay.assert_same_end_as_wasmtime(&value, at, byte);
        }
    }
}

#[test]
fn values_pass_at_each_size_that_changes_their_layout() {
    let labels = |count: usize| (0..count).map(|at| format!("n{at}")).collect();
    let tuples = (1..=SLOTS + 2).map(|count| T::Tuple((0..count).map(|at| if at % 3 == 0 { T::S8 } else { T::U64 }).collect()));
    let wide =
        [8, 9, 16, 17, 32].map(|count| T::Flags(labels(count))).into_iter().chain([256, 257].map(|count| T::Enum(labels(count))));
    let cases = T::Variant(labels(257), (0..257).map(|_| Some(T::U8)).collect());
    let mut seed = 1_u64;
    for ty in tuples.chain(wide.chain([cases]).map(|ty| T::List(Box::new(T::Tuple(vec![T::U8, ty]))))) {
        let relay = Relay::new(&ty, "utf8");
        for _ in 0..10 {
            relay.assert_passes(&value_of(&ty, &mut || {
                seed = seed.wrapping_mul(0x9e37_79b9_7f4a_7c15).rotate_left(29);
                seed
            }));
        }
    }
}
