//! The counts that must not rise. Lower a bound together with its count. A commit that raises one says why.

/// The most round trips, allocations and stored bytes of a call. Allocations have a little room, and the others have none.
/// On a busy machine, a plugin has about three more.
type Call = (&'static str, [u32; 3]);

/// The default run checks these.
const EVERYDAY: [Call; 5] = [
    ("cache-compute-hit", [1, 15, 394]),
    ("cache-compute-miss-first", [3, 51, 394]),
    ("cache-update", [2, 28, 54]),
    ("lock-acquire-release", [2, 19, 58]),
    ("plugin-readme-whole", [5, 252, 295]),
];

const FURTHER: [Call; 4] = [
    ("cache-compute-miss", [2, 49, 394]),
    ("cache-compute-miss-tagged", [3, 131, 502]),
    ("plugin-readme", [5, 244, 229]),
    ("plugin-readme-reuse", [5, 146, 229]),
];

/// Cases that are a count themselves.
const SINGLE: [(&str, u32); 1] = [("cache-encrypted-size", 394)];

/// A count is a mean of 16 calls. On a very slow machine, those usually meet one of the library's periodic checks of the server.
const TOLERANCE: f64 = 0.2;

#[derive(Debug)]
pub(super) struct Bound {
    pub(super) case: String,
    pub(super) most: u32,
}

impl Bound {
    pub(super) fn allows(&self, count: f64) -> bool {
        count <= f64::from(self.most) + TOLERANCE
    }
}

pub(super) fn everyday() -> impl Iterator<Item = Bound> {
    EVERYDAY.into_iter().flat_map(of_call)
}

pub(super) fn all() -> impl Iterator<Item = Bound> {
    let single = SINGLE.map(|(case, most)| Bound { case: case.to_owned(), most });
    everyday().chain(FURTHER.into_iter().flat_map(of_call)).chain(single)
}

fn of_call((call, bounds): Call) -> impl Iterator<Item = Bound> {
    let kinds = ["round-trips", "allocations", "stored"];
    kinds.into_iter().zip(bounds).map(move |(kind, most)| Bound { case: format!("{call}-{kind}"), most })
}
