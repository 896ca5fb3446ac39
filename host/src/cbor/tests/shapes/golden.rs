//! The bytes that are written now, and those that releases wrote where they differ.
//!
//! "Remapped" is a build with `--remap-path-prefix` for the sources of serde. d172a53 wrote the same bytes as 85c1061.

use super::*;

const V4: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 1);

fn id() -> Id {
    Id("a".into())
}

#[track_caller]
fn assert_golden<T: Data>(value: &T, now: &str, earlier: &[&str]) {
    assert_eq!(ValueFormat::Cbor.write(value), Ok(hex(now)));
    for bytes in earlier.iter().chain([&now]) {
        assert_eq!(from_slice::<T>(&hex(bytes)).as_ref(), Ok(value), "{bytes}");
    }
}

#[test]
fn golden_bytes_of_compact_shapes_stay_valid() {
    assert_golden(&Plain { field: (IP, id()) }, "a1656669656c6482a16256348418c00002014161", &[]);
    assert_golden(&Adjacent::Newtype((IP, id())), "a26474797065674e65777479706567636f6e74656e7482a16256348418c00002014161", &[]);
    assert_golden(&Untagged::Struct { field: SocketAddr::from((IP, 80)) }, "a1656669656c64a1625634828418c00002011850", &[]);
}

#[test]
fn golden_bytes_of_flattened_fields_stay_valid() {
    assert_golden(
        &flat(IP, Plain { field: IP }),
        "bf636f776e693139322e302e322e31656669656c64693139322e302e322e31646c617374693139322e302e322e31ff",
        &[
            // 6000e5e
            "bf636f776ea16256348418c0000201656669656c64693139322e302e322e31646c617374a16256348418c0000201ff",
            // 6000e5e, remapped; 85c1061
            "bf636f776ea16256348418c0000201656669656c64a16256348418c0000201646c617374a16256348418c0000201ff",
        ],
    );
    assert_golden(&flat(1, Plain { field: (V4, id()) }), "bf636f776e01656669656c6482693139322e302e322e316161646c61737401ff", &[]);
    assert_golden(
        &flat((V4, id()), Plain { field: 1 }),
        "bf636f776e82693139322e302e322e316161656669656c6401646c61737482693139322e302e322e316161ff",
        &[
            // 6000e5e; 6000e5e, remapped; 85c1061
            "bf636f776e828418c00002014161656669656c6401646c617374828418c00002014161ff",
        ],
    );
}

#[test]
fn golden_bytes_of_tags_stay_valid() {
    assert_golden(
        &Internal::Struct { field: IP },
        "a2647479706566537472756374656669656c64693139322e302e322e31",
        &[
            // 85c1061
            "a2647479706566537472756374656669656c64a16256348418c0000201",
        ],
    );
    assert_golden(
        &Internal::Struct { field: (V4, id()) },
        "a2647479706566537472756374656669656c6482693139322e302e322e316161",
        &[],
    );
    assert_golden(
        &Internal::Plain(Plain { field: IP }),
        "a2647479706565506c61696e656669656c64693139322e302e322e31",
        &[
            // 6000e5e, remapped; 85c1061
            "a2647479706565506c61696e656669656c64a16256348418c0000201",
        ],
    );
    assert_golden(
        &Internal::Map([("k".to_owned(), IP)].into()),
        "a26474797065634d6170616b693139322e302e322e31",
        &[
            // 6000e5e, remapped; 85c1061
            "a26474797065634d6170616ba16256348418c0000201",
        ],
    );
    assert_golden(
        &Named { field: (IP, id()) },
        "a26474797065654e616d6564656669656c6482693139322e302e322e316161",
        &[
            // 6000e5e; 6000e5e, remapped; 85c1061
            "a26474797065654e616d6564656669656c6482a16256348418c00002014161",
        ],
    );
}

#[test]
fn golden_bytes_of_a_hand_written_struct_stay_valid() {
    #[derive(Debug, PartialEq, Deserialize)]
    struct Login {
        user: String,
        from: IpAddr,
    }
    // All releases, for a `Serialize` that begins with a bare `str`.
    let bytes = hex("a2 6475736572 63616461 6466726f6d a1625634 8418c0000201");
    assert_eq!(from_slice(&bytes), Ok(Login { user: "ada".into(), from: IP }));
}

#[test]
fn golden_bytes_that_their_own_release_could_not_read_are_an_error() {
    // 6000e5e, remapped; 85c1061
    let bytes = hex("bf636f776e01656669656c64828418c00002014161646c61737401ff");
    assert!(from_slice::<Flat<u8, Plain<(Ipv4Addr, Id)>>>(&bytes).is_err());
}
