//! What the guests of tenants print: in errors, as lines, and on the streams of the process.

use std::process::{Command, Stdio};
use std::time::Duration;

use bellwether::config::Config;
use bellwether::runtime::{GuestPolicy, Output, Plugin, Tenant};
use bellwether::{CallLimits, GuestError, GuestRun, Runtime};
use bellwether_tests::wait::PATIENCE;
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};

use crate::compiled::{code_cache, compiled};

#[allow(missing_docs, unreachable_pub, clippy::pedantic, reason = "generated code")]
mod wit {
    bellwether::wasmtime::component::bindgen!({
        inline: "package test:printer; world printer { export print: func(text: string, then: u32); }",
        exports: { default: async },
    });
}
bellwether::plugin_world!(wit::Printer, wit::PrinterPre);

/// A plugin that writes to its standard error once there is room. Unlike guests in Rust, it does not wait until that is written.
const PRINTER: &str = r#"(component
    (import "wasi:io/error@0.2.0" (instance $error (export "error" (type (sub resource)))))
    (alias export $error "error" (type $error-type))
    (import "wasi:io/streams@0.2.0" (instance $streams
        (export "output-stream" (type $output (sub resource)))
        (alias outer 1 $error-type (type $outer))
        (export "error" (type $error (eq $outer)))
        (type $variant (variant (case "last-operation-failed" (own $error)) (case "closed")))
        (export "stream-error" (type $stream-error (eq $variant)))
        (export "[method]output-stream.blocking-flush" (func
            (param "self" (borrow $output)) (result (result (error $stream-error)))))
        (export "[method]output-stream.write" (func
            (param "self" (borrow $output)) (param "contents" (list u8)) (result (result (error $stream-error)))))))
    (alias export $streams "output-stream" (type $output-type))
    (import "wasi:cli/stderr@0.2.0" (instance $stderr
        (alias outer 1 $output-type (type $outer))
        (export "output-stream" (type $output (eq $outer)))
        (export "get-stderr" (func (result (own $output))))))
    (core module $libc
        (memory (export "memory") 2)
        (func (export "realloc") (param i32 i32 i32 i32) (result i32) i32.const 1024))
    (core instance $libc (instantiate $libc))
    (core func $get (canon lower (func $stderr "get-stderr")))
    (core func $wait (canon lower (func $streams "[method]output-stream.blocking-flush") (memory (core memory $libc "memory"))))
    (core func $write (canon lower (func $streams "[method]output-stream.write") (memory (core memory $libc "memory"))))
    (core module $m
        (import "host" "get" (func $get (result i32)))
        (import "host" "wait" (func $wait (param i32 i32)))
        (import "host" "write" (func $write (param i32 i32 i32 i32)))
        (func (export "print") (param $text i32) (param $length i32) (param $then i32) (local $stream i32)
            (call $wait (local.tee $stream (call $get)) (i32.const 0))
            (call $write (local.get $stream) (local.get $text) (local.get $length) (i32.const 0))
            (if (i32.eq (local.get $then) (i32.const 1)) (then unreachable))
            (loop (br_if 0 (local.get $then)))))
    (core instance $i (instantiate $m
        (with "host" (instance (export "get" (func $get)) (export "wait" (func $wait)) (export "write" (func $write))))))
    (func (export "print") (param "text" string) (param "then" u32)
        (canon lift (core func $i "print") (memory (core memory $libc "memory")) (realloc (core func $libc "realloc")))))"#;

/// What the plugin does after it has printed.
const RETURN: u32 = 0;
const TRAP: u32 = 1;
const LOOP: u32 = 2;

async fn shop(policy: GuestPolicy) -> (Runtime, Tenant) {
    let runtime = Runtime::builder().code_cache(code_cache()).build().await.unwrap();
    let tenant = runtime.tenant("shop", policy).unwrap();
    (runtime, tenant)
}

async fn printer(tenant: &Tenant, settings: GuestRun) -> Plugin<wit::Printer> {
    tenant.load_plugin::<wit::Printer>(&wat::parse_str(PRINTER).unwrap()[..]).await.unwrap().with_settings(settings)
}

async fn print(plugin: Plugin<wit::Printer>, text: &'static str, then: u32) -> Result<(), GuestError> {
    plugin.call(move |printer, store| Box::pin(printer.call_print(store, text, then))).await
}

/// Settings whose lines arrive as `TENANT STREAM: TEXT`.
fn receiving() -> (GuestRun, UnboundedReceiver<String>) {
    let (sender, lines) = unbounded_channel();
    let run = GuestRun::default().output_lines(move |line| {
        let _ = sender.send(format!("{} {}: {}", line.tenant, if line.is_stderr { "err" } else { "out" }, line.text));
    });
    (run, lines)
}

async fn next(lines: &mut UnboundedReceiver<String>) -> String {
    tokio::time::timeout(PATIENCE, lines.recv()).await.unwrap().unwrap()
}

#[tokio::test]
async fn panic_message_reaches_the_error_although_output_is_discarded() {
    let (_runtime, tenant) = shop(GuestPolicy::default().call_limits(CallLimits::default().output(0))).await;
    let program = tenant.load(compiled("test-hostile")).await.unwrap();
    let handler = tenant.load_http(compiled("test-http")).await.unwrap();
    let mut response = handler.handle(http::Request::get("http://shop.test/trap").body(String::new()).unwrap()).await;
    for (error, end) in [
        (program.run(GuestRun::default().args(["panic"])).await.unwrap_err(), ": on request"),
        (response.extensions_mut().remove::<GuestError>().unwrap(), ": on purpose"),
    ] {
        let GuestError::Trapped { message, .. } = &error else { panic!("{error}") };
        assert!(message.ends_with(end) && !message.contains(char::is_control), "{message:?}");
    }
}

#[tokio::test]
async fn trap_of_a_plugin_has_only_the_output_of_its_own_call() {
    let (_runtime, tenant) = shop(GuestPolicy::default()).await;
    let mut instance = printer(&tenant, GuestRun::default()).await.start().await.unwrap();
    instance.call(|printer, store| Box::pin(printer.call_print(store, "earlier\n", RETURN))).await.unwrap();
    let error = instance.call(|printer, store| Box::pin(printer.call_print(store, "the cause\n", TRAP))).await.unwrap_err();
    assert!(error.to_string().ends_with("; it printed: the cause"), "{error}");
}

#[tokio::test]
async fn output_lines_name_the_stream_and_the_tenant_of_a_configured_guest() {
    let ((runtime, _), (run, mut lines)) = (shop(GuestPolicy::default()).await, receiving());
    let file = compiled("test-hostile");
    let config =
        Config::parse(&format!("version = 1\n[guests.reports]\nprefix = 'r:'\ncomponent = '{}'", file.display())).unwrap();
    let reports = config.guest("reports").unwrap();
    let of_tenant = reports.tenant(&runtime).unwrap().load(reports.source()).await.unwrap();
    let own = runtime.unlisted_tenant(reports.name(), reports.policy().clone()).unwrap();
    for guest in [of_tenant, own.load(reports.source()).await.unwrap()] {
        for (args, line) in [(["open", "0"], "reports out: all 0 opened"), (["fail", "größe\r"], "reports err: größe")] {
            guest.run(run.clone().args(args)).await.unwrap();
            assert_eq!(lines.try_recv().unwrap(), line);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn output_lines_of_instances_stay_apart_and_the_last_arrives_however_they_end() {
    let ((_runtime, tenant), (run, mut lines)) = (shop(GuestPolicy::default()).await, receiving());
    let plugin = printer(&tenant, run).await;
    let mut idle = plugin.start().await.unwrap();
    for text in ["rem", "oved"] {
        idle.call(move |printer, store| Box::pin(printer.call_print(store, text, RETURN))).await.unwrap();
    }
    print(plugin.clone(), "returned", RETURN).await.unwrap();
    print(plugin.clone(), "trapped", TRAP).await.unwrap_err();
    let endless = tokio::spawn(print(plugin, "running\ndropped", LOOP));
    for text in ["returned", "trapped", "running"] {
        assert_eq!(next(&mut lines).await, format!("shop err: {text}"));
    }
    endless.abort();
    assert_eq!(next(&mut lines).await, "shop err: dropped");
    tenant.remove().await;
    assert_eq!(next(&mut lines).await, "shop err: removed");
}

/// An ignored test of this file as a process of its own.
fn child(test: &str) -> Command {
    let mut command = Command::new(std::env::current_exe().unwrap());
    command.args(["--exact", &format!("tenants::output::{test}"), "--ignored"]).stderr(Stdio::piped());
    command
}

#[test]
fn output_of_ended_calls_is_written_before_the_exit() {
    let ended = child("print_and_exit").output().unwrap();
    assert_eq!(String::from_utf8_lossy(&ended.stderr), "line\n".repeat(100), "{ended:?}");
}

#[tokio::test]
#[ignore = "child process"]
async fn print_and_exit() {
    let (runtime, tenant) = shop(GuestPolicy::default()).await;
    let plugin = printer(&tenant, GuestRun::default().stderr(Output::Inherit)).await;
    // Nothing can be written until the calls have ended.
    let stderr = std::io::stderr().lock();
    for _ in 0..100 {
        print(plugin.clone(), "line\n", RETURN).await.unwrap();
    }
    drop(stderr);
    runtime.wait_idle().await;
    std::process::exit(0);
}

#[test]
fn output_that_nobody_reads_is_bounded_across_calls_and_does_not_hold_up_the_end() {
    let mut process = child("print_unread").stdout(Stdio::piped()).spawn().unwrap();
    let _unread = process.stderr.take();
    let report = String::from_utf8(process.wait_with_output().unwrap().stdout).unwrap();
    assert!(report.contains(" 1 passed"), "{report}");
}

#[tokio::test]
#[ignore = "child process"]
async fn print_unread() {
    let limits = CallLimits::default().deadline(Duration::from_secs(2));
    let (runtime, tenant) = shop(GuestPolicy::default().call_limits(limits)).await;
    let plugin = printer(&tenant, GuestRun::default().stderr(Output::Inherit)).await;
    let text: &str = "x".repeat(64 << 10).leak();
    let twenty_mib = async {
        for _ in 0..320 {
            print(plugin.clone(), text, RETURN).await?;
        }
        Ok(())
    };
    let end: Result<(), GuestError> = twenty_mib.await;
    assert!(matches!(end, Err(GuestError::Deadline { .. })), "{end:?}");
    tokio::time::timeout(PATIENCE, runtime.wait_idle()).await.unwrap();
}
