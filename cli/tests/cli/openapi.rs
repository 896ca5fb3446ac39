//! `bellwether openapi`: the names and forms on which generated clients depend. The check `sidecar` compiles and runs such clients.

use std::collections::BTreeSet;
use std::fs;

use serde_json::{Value, json};

use crate::support::{Ended, run};

fn describe(wit: &str) -> Ended {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("shop.wit");
    fs::write(&file, format!("package my:shop; {wit}")).unwrap();
    run(&["openapi", "--world", file.to_str().unwrap()])
}

fn document(wit: &str) -> Value {
    let ended = describe(wit);
    assert_eq!(ended.status, 0, "{}", ended.stderr);
    serde_json::from_str(&ended.stdout).unwrap()
}

fn schemas(wit: &str) -> Value {
    document(wit)["components"]["schemas"].take()
}

/// The names of the schemas, without `Problem`.
fn names(wit: &str) -> String {
    let schemas = schemas(wit);
    schemas.as_object().unwrap().keys().filter(|name| *name != "Problem").cloned().collect::<Vec<_>>().join(" ")
}

#[test]
fn openapi_keeps_the_order_of_parameters_and_fields() {
    let text =
        describe("world w { record span { start: u8, end: u8 } export move: func(source: u8, destination: u8) -> span; }").ok();
    for (first, second) in [(r#""source":"#, r#""destination":"#), (r#""start":"#, r#""end":"#)] {
        assert!(text.find(first).unwrap() < text.find(second).unwrap(), "{text}");
    }
}

#[test]
fn openapi_names_every_class_after_its_place() {
    let world = "world w {
        flags rights { read }
        variant shape { point, circle(f64) }
        record order { status: list<result<rights>>, note: option<option<string>> }
        export sell: func(order: order, pair: tuple<u8, result>) -> result<shape, string>;
    }";
    let expected = "F64 NotFinite Order OrderNoteSome OrderStatus OrderStatusErr OrderStatusOk Rights RightsItem SellBody \
        SellBodyPairItem1 SellBodyPairItem1Err SellBodyPairItem1Ok SellErr SellOk SellResult Shape ShapeCircle ShapePoint";
    assert_eq!(names(world), expected);
}

#[test]
fn openapi_renames_a_type_whose_name_a_client_needs_and_says_so() {
    for (name, renamed) in [
        ("parse-err", "ParseErrModel"),
        ("parse-body", "ParseBodyModel"),
        ("api-parse-request", "ApiParseRequestModel"),
        ("discount-gift", "DiscountGiftModel"),
        ("new-discount", "NewDiscountModel"),
        ("problem", "ProblemModel"),
        ("problem-type", "ProblemTypeModel"),
        ("not-finite", "NotFiniteModel"),
        ("response", "ResponseModel"),
        ("time", "TimeModel"),
        ("uuid", "UuidModel"),
    ] {
        let parse = "variant discount { gift(u8), free } export parse: func(it: discount) -> result<u8, string>;";
        let grown = format!("world w {{ record {name} {{ mark: u8 }} export add: func() -> {name}; {parse} }}");
        let (before, after) = (schemas(&format!("world w {{ {parse} }}")), schemas(&grown));
        assert_eq!(after[renamed]["required"], json!(["mark"]), "{name}");
        assert!(before.as_object().unwrap().iter().all(|(name, schema)| after[name] == *schema), "{name}");
        assert!(describe(&grown).stderr.contains(&format!("the type `{name}` is called {renamed}")));
    }
    let both = "world w { enum time { a } enum time-model { b } export f: func(a: time, b: time-model); }";
    assert_eq!((&schemas(both)["TimeModel"]["enum"], &schemas(both)["TimeModel2"]["enum"]), (&json!(["b"]), &json!(["a"])));
}

#[test]
fn openapi_tells_types_of_one_name_apart_in_any_order() {
    let interface = |name: &str| format!("interface {name} {{ record item {{ {name}: u8 }} get: func() -> item; }}");
    let world = |exports: &str| {
        let other = format!("package other:shop {{ {} }}", interface("orders"));
        format!("{} {} world w {{ {exports} }} {other}", interface("orders"), interface("invoices"))
    };
    let first = schemas(&world("export orders; export invoices;"));
    assert_eq!(
        (&first["OrdersItem"]["required"], &first["InvoicesItem"]["required"]),
        (&json!(["orders"]), &json!(["invoices"]))
    );
    assert_eq!(first, schemas(&world("export invoices; export orders;")));
    let all = names(&world("export invoices; export orders; export other:shop/orders;"));
    let items: Vec<_> = all.split(' ').filter(|name| name.ends_with("Item")).collect();
    assert_eq!(items, ["InvoicesItem", "MyShopOrdersItem", "OtherShopOrdersItem"]);
}

#[test]
fn openapi_gives_operations_names_that_differ_in_every_language() {
    let document =
        document("world w { export a: interface { b-c: func(); } export a-b: interface { c: func(); } export a-b-c: func(); }");
    let ids = ["/a-b-c", "/a-b.c", "/a.b-c"].map(|path| &document["paths"][path]["post"]["operationId"]);
    assert_eq!(ids, ["a-b-c", "a-b.c-2", "a.b-c-3"]);
}

#[test]
fn openapi_keeps_long_names_short_and_distinct() {
    let long = "a".repeat(300);
    let all = names(&format!("world w {{ variant {long} {{ a, b, c(result) }} export {long}-f: func() -> {long}; }}"));
    assert_eq!(all.split(' ').map(str::to_lowercase).filter(|name| name.len() <= 110).collect::<BTreeSet<_>>().len(), 8, "{all}");
}

#[test]
fn openapi_counts_cases_without_a_value_for_its_limit() {
    let cases: Vec<_> = (0..5_001).map(|at| format!("c{at}")).collect();
    let variants: Vec<_> =
        (0..10).map(|at| format!("variant v{at} {{ {} }} export f{at}: func(it: v{at});", cases.join(", "))).collect();
    let ended = describe(&format!("world w {{ {} }}", variants.concat()));
    assert!(ended.stderr.contains("more than 50000 schemas"), "{}", ended.stderr);
}

#[test]
fn openapi_has_numbers_and_empty_values_that_go_and_java_can_hold() {
    let schemas = schemas("world w { export f: func(a: s32, b: u32, c: u64, d: f64) -> result; }");
    let fields = &schemas["FBody"]["properties"];
    let forms = ["a", "b", "c"].map(|name| json!([fields[name]["type"], fields[name]["format"]]));
    assert_eq!(forms, [json!(["integer", "int32"]), json!(["integer", "int64"]), json!(["string", "uint64"])]);
    assert_eq!(schemas["F64"]["anyOf"][0], json!({ "type": "number", "format": "double" }));
    assert_eq!(schemas["FOk"]["properties"]["ok"], json!({ "type": ["boolean", "null"], "const": null }));
}

#[test]
fn openapi_warns_of_what_no_document_can_prevent() {
    for (items, warning) in [
        (
            "export f: func(source: option<string>, target: string);",
            "in the function f, a client of openapi-python-client takes `target` before",
        ),
        (
            "record m { d: u8, e: u8 } export f: func() -> list<m>;",
            "in the type `m`, a client of openapi-python-client has its own use",
        ),
        ("export f: func(tip: option<u8>, has-tip: bool);", "a client in Go has its own use for the name `has-tip`"),
        ("variant v { cls(u8), d(u8) } export f: func(it: v);", "its own use for the name `cls`"),
        ("enum a { none } variant b { none, some(u8) } export f: func(a: a, b: b);", "enumClassPrefix=true"),
    ] {
        let said = describe(&format!("world w {{ {items} }}")).stderr;
        assert!(said.contains(warning), "{said}");
    }
    assert_eq!(
        describe("world w { export f: func(a: option<u8>, b: string, has-b: bool, c: option<string>) -> result; }").stderr,
        ""
    );
}

#[test]
fn openapi_of_a_guest_names_its_route_as_its_server() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("bellwether.toml");
    let guest = |name: &str| format!("[guests.{name}]\ncomponent = 'shop.wasm'\nworld = 'shop.wit'\nprefix = '{name}:'\n");
    let route = |name: &str| format!("[[http.route]]\npath = '/shops/{name}/'\nguest = '{name}'\nplugin = true\n");
    fs::write(&file, ["version = 1\n".to_owned(), guest("a"), guest("b"), guest("c"), route("a"), route("b")].concat()).unwrap();
    fs::write(folder.path().join("shop.wit"), "package my:shop; world w { export f: func(); }").unwrap();
    for (name, url) in [("b", "/shops/b"), ("c", "/")] {
        let document: Value = serde_json::from_str(&run(&["openapi", name, "--config", file.to_str().unwrap()]).ok()).unwrap();
        assert_eq!(document["servers"], json!([{ "url": url }]));
    }
}
