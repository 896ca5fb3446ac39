//! Version 4, and the digests in it.

use super::*;

/// An entry with digests.
type WithDigests = (&'static [u8], Envelope, Digests, Vec<Tag>, &'static [u8]);

/// Entries of version 4: a compressed value with all digests, and a claimed one with tags and that of its key.
fn version_4() -> [WithDigests; 2] {
    let digest = |number: u64| Some(Digest::of_format(&format!("build:{number:016x}")));
    let all = Digests { key: digest(0x1122_3344_5566_7788), serializer: digest(2), compressor: digest(3) };
    [
        (
            b"\x8b\x62\x77\x65\x04\x01\x04\x03\x02\x81\x08\x07\x06\x85\x01\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x09\x00\x00\x00\xa2\x06\xa9\xa6\x00\x00\x88\x77\x66\x55\x44\x33\x22\x11\x02\x00\x00\x00\x00\x00\x00\x00\x03\x00\x00\x00\x00\x00\x00\x00\x31\x32\x33\x34\x35\x36\x37\x38\x39",
            Envelope { compressed: true, serializer: StageId(0x8102_0304), compressor: StageId(0x8506_0708), created: 1, ..PLAIN },
            all,
            Vec::new(),
            b"123456789",
        ),
        (
            b"\x8b\x62\x77\x65\x04\x00\x01\x00\x00\x00\x01\x00\x00\x00\xef\xcd\xab\x89\x67\x45\x23\x01\x02\x01\x00\x00\x00\x00\x00\x00\x11\x22\x33\x44\x55\x66\x77\x88\xc8\x00\x00\x00\x01\x00\x00\x00\xc7\x3a\x7e\x24\x1b\x00\x07\x75\x73\x65\x72\x3a\x34\x32\x01\x00\x00\x00\x00\x00\x00\x00\x02\xc3\xbc\xff\xff\xff\xff\xff\xff\xff\xff\x05\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\xf6",
            Envelope {
                serializer: StageId::CBOR,
                compressor: StageId::ZLIB,
                created: 0x0123_4567_89ab_cdef,
                expires: Some(0x102),
                claim: Claim::of_number(0x8877_6655_4433_2211),
                took: 200,
                ..PLAIN
            },
            Digests { key: digest(5), ..Digests::default() },
            vec![tag("user:42", 1), tag("ü", u64::MAX)],
            b"\xf6",
        ),
    ]
}

#[test]
fn envelopes_with_digests_are_read_and_written_unchanged() {
    for (stored, envelope, recorded, tags, payload) in version_4() {
        assert_eq!(open(stored).unwrap(), (envelope, Bytes::from_static(payload)));
        assert_eq!(digests(stored), recorded);
        assert_eq!((super::super::tags(stored), is_tagged(stored)), (tags.clone(), !tags.is_empty()));
        assert_eq!(envelope.seal_with_digests(recorded, &tags, payload).unwrap(), stored);
        assert_eq!(envelope.seal_with_digests(Digests::default(), &tags, payload), envelope.seal_with(&tags, payload));
        let without = envelope.seal_with(&tags, payload).unwrap();
        assert_eq!(digests(&without), Digests::default());
        assert_eq!(EntryOrigin::at(stored), EntryOrigin::at(&without).map(|origin| EntryOrigin { version: 4, ..origin }));
    }
}

#[test]
fn scripts_find_the_same_fields_with_digests() {
    for (stored, envelope, _, tags, payload) in version_4() {
        let head = EntryHeader::read(stored).unwrap();
        assert_eq!((head.expires, head.claim, head.took), (envelope.expires, envelope.claim, envelope.took));
        let (mut moved, claim) = (stored.to_vec(), Some(Claim::random().unwrap()));
        EntryHeader { expires: Some(77), claim, ..head }.patch(&mut moved);
        assert_eq!(open(&moved).unwrap(), (Envelope { expires: Some(77), claim, ..envelope }, Bytes::from_static(payload)));
        assert_eq!(EntryHeader::identity(&moved), EntryHeader::identity(stored));
        // `entry_ttl.lua` returns the bytes up to the end of the tags.
        let beginning = &stored[..stored.len() - payload.len() - 24];
        assert_eq!((super::super::tags(beginning), is_tagged(beginning)), (tags.clone(), !tags.is_empty()));
    }
}

#[test]
fn damaged_envelope_with_digests_is_refused() {
    for (stored, _, _, _, payload) in version_4() {
        for size in 5..stored.len() {
            let Err(Corrupt::Length { expected, .. }) = open(&stored[..size]) else { panic!("{size} bytes were accepted") };
            assert!(expected > size, "{expected} for {size}");
            assert!(size < stored.len() - payload.len() || expected == stored.len());
        }
        for at in (0..stored.len()).filter(|at| !(22..38).contains(at)) {
            let mut damaged = stored.to_vec();
            damaged[at] ^= 1;
            assert!(open(&damaged).is_err(), "byte {at}");
        }
    }
    let section = [3, 0, 1, b'a', 0];
    let stored = layout::seal(&PLAIN, WITH_DIGESTS, &section, &[0; 24], b"payload").unwrap();
    assert_eq!(open(&stored), Err(Corrupt::Tags { key: "k".into() }));
}

#[test]
fn digests_never_change() {
    let text = |digest: Digest| digest.to_string();
    assert_eq!(text(Digest::of_key("pages", "a", None)), "build:26cc3c7f4421410e");
    assert_eq!(text(Digest::of_key("pages", "a", Some(b""))), "build:aa25da561ff5063a");
    assert_eq!(text(Digest::of_code(b"abc")), "build:4649fea4941107b9");
    assert_eq!(text(Digest::of_format("2")), "build:4d8afcf5a46ebc0c");
    assert_ne!(Digest::of_key("page", "sa", None), Digest::of_key("pages", "a", None));
    // The text of a digest stands for itself, and anything else is a name.
    let known = Digest::of_code(b"abc");
    assert_eq!(Digest::of_format(&text(known)), known);
    for name in ["build:", "build:2", "build:0000000000000000", "build:4649fea4941107bx", "4649fea4941107b9", ""] {
        assert_ne!(text(Digest::of_format(name)), name);
    }
}

proptest! {
    #[test]
    fn envelope_with_digests_survives_a_round_trip(
        recorded in proptest::array::uniform3(proptest::option::of(any::<String>())), tagged: bool, claim: u64, payload: Vec<u8>,
    ) {
        let [key, serializer, compressor] = recorded.map(|name| name.map(|name| Digest::of_format(&name)));
        let recorded = Digests { key, serializer, compressor };
        let tags = if tagged { vec![tag("a", 1)] } else { Vec::new() };
        let envelope = Envelope { claim: Claim::of_number(claim), ..PLAIN };
        let stored = envelope.seal_with_digests(recorded, &tags, &payload).unwrap();
        prop_assert_eq!((digests(&stored), super::super::tags(&stored)), (recorded, tags));
        prop_assert_eq!(Envelope::open("k", stored).unwrap(), (envelope, Bytes::from(payload)));
    }
}
