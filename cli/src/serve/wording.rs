//! The settings in the library's messages, as an operator of `serve` types them.

/// Words of the library, and what the log of `serve` has in their place.
pub(super) const WORDING: &[(&str, &str)] = &[
    ("`http_response`", "`--timeout` or `timeout` under [http]"),
    ("`http_concurrency`", "`--concurrency` or `concurrency` under [http]"),
    ("`http_body`", "`--max-body` or `max_body` under [http]"),
    // Only a reload removes a tenant here, and only the end of the program shuts the runtime down.
    (": add it again with `Runtime::tenant`, and use the new handle", " by a reload"),
    (": use another runtime", ""),
];
