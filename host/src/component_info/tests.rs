#![allow(clippy::unwrap_used, clippy::panic, reason = "a test fails by panicking")]

use super::*;

/// Lengths and counts of these tests fit into one byte (LEB128).
fn section(id: u8, content: &[u8]) -> Vec<u8> {
    assert!(content.len() < 128, "the length needs two bytes");
    [&[id, u8::try_from(content.len()).unwrap()], content].concat()
}

fn named(name: &str) -> Vec<u8> {
    [&[0, u8::try_from(name.len()).unwrap()], name.as_bytes()].concat()
}

/// A component that imports an interface with a function, and exports an instance without anything (component model, binary format).
fn component(import: &str, asynchronous: bool, export: &str) -> Vec<u8> {
    let function = if asynchronous { 0x43 } else { 0x40 };
    let interface = [0x01, 0x42, 0x02, 0x01, function, 0x00, 0x01, 0x00, 0x04, 0x00, 0x01, b'f', 0x01, 0x00];
    let parts = [
        b"\0asm\x0d\0\x01\0".to_vec(),
        section(7, &interface),
        section(10, &[&[1], &*named(import), &[0x05, 0x00]].concat()),
        section(5, &[0x01, 0x01, 0x00]),
        section(11, &[&[1], &*named(export), &[0x05, 0x00, 0x00]].concat()),
    ];
    parts.concat()
}

fn info(import: &str, export: &str) -> ComponentInfo {
    ComponentInfo::parse(&component(import, false, export)).unwrap()
}

#[test]
fn component_kind_follows_from_its_exports() {
    let kind = |export| info("wasi:io/poll@0.2.0", export).kind();
    assert_eq!(kind("wasi:cli/run@0.3.0"), ComponentKind::Guest { asynchronous: true });
    assert_eq!(kind("wasi:cli/run@0.2.6"), ComponentKind::Guest { asynchronous: false });
    assert_eq!(kind("wasi:http/handler@0.3.0"), ComponentKind::HttpHandler { asynchronous: true });
    assert_eq!(kind("wasi:http/incoming-handler@0.2.3"), ComponentKind::HttpHandler { asynchronous: false });
    assert_eq!(kind("bellwether:core/identity@0.2.0"), ComponentKind::Stage);
    assert_eq!(kind("acme:shop/prices@1.0.0"), ComponentKind::Plugin);
    assert_eq!(ComponentInfo::parse(b"\0asm\x0d\0\x01\0").unwrap().kind(), ComponentKind::Empty);
    assert_eq!(ComponentInfo::parse(b"\0asm\x01\0\0\0").unwrap().kind(), ComponentKind::CoreModule);
}

#[test]
fn component_needs_and_contract_follow_from_its_imports() {
    let of = |import| {
        let info = info(import, "wasi:cli/run@0.3.0");
        (info.needs(), info.contracts())
    };
    assert_eq!(of("bellwether:core/lock@1.4.0"), (vec![Need::Locks], vec!["bellwether:core@1.4.0".to_owned()]));
    assert_eq!(of("bellwether:sync/cache@1.0.0"), (vec![Need::Caches], vec!["bellwether:sync@1.0.0".to_owned()]));
    assert_eq!(of("wasi:filesystem/types@0.2.6"), (vec![Need::Files], vec![]));
    assert_eq!(of("wasi:sockets/tcp@0.2.6"), (vec![Need::Network], vec![]));
    assert_eq!(of("wasi:http/outgoing-handler@0.2.6"), (vec![Need::Http], vec![]));
    assert_eq!(of("wasi:clocks/wall-clock@0.2.6"), (vec![], vec![]));
}

#[test]
fn asynchronous_import_is_found() {
    let of = |asynchronous| {
        let info = ComponentInfo::parse(&component("a:b/c@1.0.0", asynchronous, "d:e/f")).unwrap();
        info.imports[0].content.clone().unwrap()
    };
    assert_eq!(of(true), ImportContent { needs_host: true, asynchronous: Some("f".to_owned()) });
    assert_eq!(of(false), ImportContent { needs_host: true, asynchronous: None });
}

#[test]
fn component_that_is_cut_off_or_changed_causes_no_panic() {
    let whole = component("bellwether:core/lock@0.2.0", true, "wasi:cli/run@0.3.0");
    let complete = ComponentInfo::parse(&whole).unwrap();
    for end in 0..whole.len() {
        // The end of a section is a valid end of a file, which then lacks its exports.
        let found = ComponentInfo::parse(&whole[..end]);
        assert!(found.is_err() || found.as_ref().is_ok_and(|found| found.kind() == ComponentKind::Empty), "{end}: {found:?}");
    }
    let mut differs = 0;
    for at in 0..whole.len() {
        for byte in 0..=u8::MAX {
            let mut changed = whole.clone();
            changed[at] = byte;
            differs += usize::from(ComponentInfo::parse(&changed).ok().is_none_or(|found| found != complete));
        }
    }
    assert!(differs > whole.len() * 200, "{differs}");
}

#[test]
fn component_of_random_bytes_causes_no_panic() {
    let mut state = 1_u64;
    let mut next = || {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        state.to_be_bytes()[0]
    };
    for length in 0..2000 {
        let noise: Vec<u8> = (0..length % 200).map(|_| next()).collect();
        // Sections with a valid id and length reach further into the reader.
        let id = [1, 4, 5, 6, 7, 8, 10, 11][length % 8];
        let sections = noise.chunks(100).flat_map(|chunk| section(id, chunk)).collect();
        for bytes in [noise.clone(), [b"\0asm\x0d\0\x01\0", &*noise].concat(), [b"\0asm\x0d\0\x01\0".to_vec(), sections].concat()]
        {
            let _ = ComponentInfo::parse(&bytes);
        }
    }
}

/// A section whose length needs up to four bytes.
fn large_section(id: u8, content: &[u8]) -> Vec<u8> {
    let length = content.len();
    let byte = |shift: u32, more: u8| u8::try_from((length >> shift) & 0x7f).unwrap() | more;
    [&[id, byte(0, 0x80), byte(7, 0x80), byte(14, 0x80), byte(21, 0)], content].concat()
}

#[test]
fn hostile_component_does_not_exhaust_the_stack_or_the_memory() {
    let with = |content: &[u8]| [b"\0asm\x0d\0\x01\0".to_vec(), large_section(7, content)].concat();
    // Types within types: instance types of one item each, which is the next type.
    let nested = [&[0x01][..], &[0x42, 0x01, 0x01].repeat(1_000_000)].concat();
    assert!(ComponentInfo::parse(&with(&nested)).unwrap_err().contains("more than 100 types of instances"));
    // As many levels as are read, on the small stack of a thread for blocking work.
    let levels = [&[0x01][..], &[0x42, 0x01, 0x01].repeat(99), &[0x42, 0x00]].concat();
    let read = std::thread::Builder::new().stack_size(1 << 20).spawn(move || ComponentInfo::parse(&with(&levels))).unwrap();
    assert_eq!(read.join().unwrap().unwrap().kind(), ComponentKind::Empty);
    // A count far beyond what follows.
    let many = [b"\0asm\x0d\0\x01\0".to_vec(), section(10, b"\xff\xff\xff\xff\x0f")].concat();
    assert!(ComponentInfo::parse(&many).unwrap_err().contains("is damaged or cut off"));
    // More imports than any component has.
    let imports = [&[0xa0, 0x9c, 0x01][..], &[0x00, 0x01, b'a', 0x03, 0x01].repeat(20_000)].concat();
    let imports = [b"\0asm\x0d\0\x01\0".to_vec(), large_section(10, &imports)].concat();
    assert!(ComponentInfo::parse(&imports).unwrap_err().contains("more than 10000 imports"));
}

#[test]
fn core_module_with_a_section_beyond_its_end_is_damaged() {
    let claims_gigabytes = b"\0asm\x01\0\0\0\0\x86\xff\xff\xc9\x0d\x01a";
    assert!(ComponentInfo::parse(claims_gigabytes).unwrap_err().contains("is damaged or cut off"));
}
