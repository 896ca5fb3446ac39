//! Runs the same commands as a program, a plugin and an HTTP handler.
#![cfg(target_family = "wasm")]
#![allow(clippy::unwrap_used, clippy::panic, reason = "a test guest fails by trapping")]

use wasip2::http::types::{Fields, IncomingRequest, OutgoingBody, OutgoingResponse, ResponseOutparam};

mod commands;

mod bindings {
    #![allow(missing_docs, unreachable_pub, reason = "generated code")]
    #![allow(clippy::pedantic, clippy::allow_attributes_without_reason, reason = "generated code")]

    wit_bindgen::generate!({ path: "wit" });
}

struct AnyKind;

wasip2::cli::command::export!(AnyKind);
bindings::export!(AnyKind with_types_in bindings);
wasip2::http::proxy::export!(AnyKind);

impl wasip2::exports::cli::run::Guest for AnyKind {
    fn run() -> Result<(), ()> {
        println!("{}", commands::perform(&wasip2::cli::environment::get_arguments()[1]));
        Ok(())
    }
}

impl bindings::Guest for AnyKind {
    fn perform(commands: String) -> String {
        commands::perform(&commands)
    }
}

impl wasip2::exports::http::incoming_handler::Guest for AnyKind {
    fn handle(request: IncomingRequest, out: ResponseOutparam) {
        let commands = String::from_utf8(request.headers().get("commands").concat()).unwrap();
        let answer = commands::perform(&commands);
        let response = OutgoingResponse::new(Fields::new());
        let body = response.body().unwrap();
        ResponseOutparam::set(out, Ok(response));
        body.write().unwrap().blocking_write_and_flush(answer.as_bytes()).unwrap();
        OutgoingBody::finish(body, None).unwrap();
    }
}
