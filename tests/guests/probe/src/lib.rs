//! A guest that runs the command in its arguments, well behaved or not, and prints a line for each result.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::print_stdout,
    reason = "a trap shows what went wrong in a test guest"
)]

mod batches;
mod caches;
mod classes;
mod contract;
mod herds;
mod imports;
mod kinds;
mod locks;
mod misbehave;
mod tags;

#[allow(missing_docs, unreachable_pub, clippy::all, clippy::pedantic, reason = "generated code")]
mod bindings {
    wit_bindgen::generate!({
        path: "../../../wit",
        world: "guest",
        with: { "bellwether:core/types@1.4.0/error": crate::contract::Error },
    });
    // Linkers for native targets reject the names of these exports.
    #[cfg(target_family = "wasm")]
    export!(Probe with_types_in self);
    #[cfg(target_family = "wasm")]
    use super::Probe;
}

/// Exit codes other than 0 and 1, which the standard library cannot return.
#[allow(missing_docs, unreachable_pub, clippy::all, clippy::pedantic, reason = "generated code")]
mod codes {
    wit_bindgen::generate!({
        inline: "
            package wasi:cli@0.3.0;
            interface exit {
                exit-with-code: func(status-code: u8);
            }
            world codes {
                import exit;
            }
        ",
    });
}

struct Probe;

impl bindings::exports::wasi::cli::run::Guest for Probe {
    async fn run() -> Result<(), ()> {
        let args: Vec<String> = std::env::args().collect();
        let args: Vec<&str> = args.iter().skip(1).map(String::as_str).collect();
        match args.as_slice() {
            ["say", words @ ..] => println!("{}", words.join(" ")),
            ["env", name] => println!("{:?}", std::env::var(name)),
            ["echo"] => println!("{}", std::io::read_to_string(std::io::stdin()).unwrap()),
            ["complain", words @ ..] => eprintln!("{}", words.join(" ")),
            ["exit", code] => std::process::exit(code.parse().unwrap()),
            ["exit-with-code", code] => codes::wasi::cli::exit::exit_with_code(code.parse().unwrap()),
            ["fail"] => return Err(()),
            ["list", directory] => println!("{:?}", std::fs::read_dir(directory).map(Iterator::count)),
            ["write", file] => println!("{:?}", std::fs::write(file, "probe")),
            ["connect", address] => println!("{:?}", std::net::TcpStream::connect(*address).map(|_| ())),
            ["lock", rest @ ..] => locks::run(rest).await,
            ["class", rest @ ..] => classes::run(rest).await,
            ["kinds", rest @ ..] => kinds::run(rest).await,
            ["cache", rest @ ..] => caches::run(rest).await,
            ["batch", rest @ ..] => batches::run(rest).await,
            ["tags", rest @ ..] => tags::run(rest).await,
            ["herd", rest @ ..] => herds::run(rest).await,
            ["import", function, end] => imports::run(function, end).await,
            ["misbehave", rest @ ..] => misbehave::run(rest).await,
            other => panic!("the probe does not know {other:?}"),
        }
        Ok(())
    }
}
