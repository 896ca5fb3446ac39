//! How a native test answers requests and settings.

use std::any::TypeId;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use http::{Request, Response};

use super::RequestError;
use crate::testing::{Host, set_answer};

type Answered = Result<Response<Vec<u8>>, RequestError>;

struct Requests(Box<dyn Fn(Request<Vec<u8>>) -> Answered + Send + Sync>);

#[derive(Default)]
struct Settings(Mutex<BTreeMap<String, String>>);

/// Gives each further request of [`send`](crate::system::send) to `answer`. An error stands for a failure of the network.
///
/// An answer that calls [`advance`](crate::testing::advance) stands for a slow server: [`send_within`](crate::system::send_within) counts
/// that time.
///
/// ```
/// use bellwether_guest::system::http::{Request, Response};
/// use bellwether_guest::system::{send, setting};
/// use bellwether_guest::testing::{answer_requests, set_setting};
///
/// set_setting("upstream", "http://api.test");
/// answer_requests(|request| Ok(Response::new(request.uri().path().into())));
/// let response = send(Request::get(setting("upstream")? + "/token").body("")?)?;
/// assert_eq!(response.body(), b"/token");
/// # Ok::<_, Box<dyn std::error::Error>>(())
/// ```
pub fn answer_requests(answer: impl Fn(Request<Vec<u8>>) -> Result<Response<Vec<u8>>, RequestError> + Send + Sync + 'static) {
    set_answer(Requests(Box::new(answer)));
}

/// Gives [`setting`](crate::system::setting) a value, which has priority over the environment of the process.
pub fn set_setting(name: &str, value: &str) {
    let host = Host::current();
    host.answers().entry(TypeId::of::<Settings>()).or_insert_with(|| Arc::new(Settings::default()));
    if let Some(settings) = host.answer::<Settings>() {
        settings.0.lock().unwrap_or_else(PoisonError::into_inner).insert(name.to_owned(), value.to_owned());
    }
}

pub(super) fn setting(name: &str) -> Option<String> {
    Host::current().answer::<Settings>()?.0.lock().unwrap_or_else(PoisonError::into_inner).get(name).cloned()
}

pub(super) fn exchange(request: Request<Vec<u8>>, host: String, limit: Option<Duration>) -> Answered {
    let platform = Host::current();
    let Some(answer) = platform.answer::<Requests>() else {
        return Err(RequestError::Failed { host, why: "a test sends nothing: call `testing::answer_requests`".to_owned() });
    };
    // Real time does not count, so that a slow machine has the same result.
    let before = platform.runtime.skipped();
    let response = answer.0(request);
    let taken = platform.runtime.skipped().saturating_sub(before);
    if limit.is_some_and(|limit| taken > limit) { Err(RequestError::TimedOut { host }) } else { response }
}
