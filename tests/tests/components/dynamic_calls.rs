//! Plugins that are called by name, with JSON.

use std::time::Duration;

use bellwether::guest::Grant;
use bellwether::runtime::{AnyWorld, CallLimits, DynamicCallError, GuestPolicy, Plugin, PluginFunction, TenantQuotas};
use bellwether::{GuestError, Runtime, Tenant};
use bellwether_tests::component;
use http::{Request, StatusCode, header};
use http_body_util::BodyExt as _;
use tower::ServiceExt as _;

const QUOTA: u64 = 16 << 20;

async fn load(runtime: &Runtime) -> (Tenant, Plugin<AnyWorld>) {
    let policy = GuestPolicy::default().grant(Grant::all()).tenant_quotas(TenantQuotas::default().memory(QUOTA));
    let tenant = runtime.tenant("a", policy).unwrap();
    let plugin = tenant.load_plugin(component("test-json").unwrap()).await.unwrap();
    (tenant, plugin)
}

fn request(function: &str, arguments: String) -> Request<String> {
    Request::post(format!("/{function}")).header(header::CONTENT_TYPE, "application/json").body(arguments).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn dynamic_call_follows_the_present_build() {
    let runtime = Runtime::builder().build().await.unwrap();
    let (_tenant, plugin) = load(&runtime).await;
    let (functions, service) = (plugin.functions(), plugin.http());
    let names: Vec<_> = functions.iter().map(PluginFunction::name).collect();
    assert_eq!(names, ["count", "crash", "echo.bytes", "echo.checked", "echo.value", "zeros"]);
    assert_eq!(plugin.call_json("count", "{}").await.unwrap(), "1");
    assert!(matches!(plugin.call_json("zeros", "{}").await, Err(DynamicCallError::Argument { path, .. }) if path == "count"));
    assert!(matches!(plugin.call_json("crash", "{}").await, Err(DynamicCallError::Guest(GuestError::Trapped { .. }))));

    plugin.replace_async(component("example-tickets").unwrap()).await.unwrap();
    assert_eq!(plugin.call_json("count", "{}").await, Err(DynamicCallError::UnknownFunction("count".to_owned())));
    let response = service.oneshot(request("sell", r#"{"show": "Hamlet"}"#.to_owned())).await.unwrap();
    assert_eq!(response.into_body().collect().await.unwrap().to_bytes(), r#"{"ok":40}"#);
}

#[tokio::test(flavor = "multi_thread")]
async fn dynamic_results_that_are_not_read_count_for_their_tenant() {
    let runtime = Runtime::builder().build().await.unwrap();
    let (tenant, plugin) = load(&runtime).await;
    let (service, arguments) = (plugin.http(), format!(r#"{{"data": "{}"}}"#, "AAAA".repeat(250_000)));
    let mut unread = Vec::new();
    for _ in 0..40 {
        unread.push(service.handle(request("echo.bytes", arguments.clone())).await);
    }
    let served = unread.iter().filter(|response| response.status() == StatusCode::OK).count() as u64;
    assert!((1..=QUOTA / 1_000_000).contains(&served) && tenant.usage().memory >= served * 990_000, "{served}");
    drop(unread);
    assert_eq!(tenant.usage().memory, 0);
    assert_eq!(service.handle(request("echo.bytes", arguments)).await.status(), StatusCode::OK);
}

#[tokio::test(flavor = "multi_thread")]
async fn dynamic_result_counts_for_its_tenant_beside_the_memory_of_its_guest() {
    let runtime = Runtime::builder().build().await.unwrap();
    let (tenant, plugin) = load(&runtime).await;
    let (service, mut unread) = (plugin.http(), Vec::new());
    // The guest's memory takes a quarter of the quota or a little more, and each JSON another quarter.
    for _ in 0..5 {
        unread.push(service.handle(request("zeros", r#"{"count": 3300000}"#.to_owned())).await);
    }
    assert_eq!(unread.iter().map(|response| response.status().as_u16()).collect::<Vec<_>>(), [200, 200, 500, 500, 500]);
    drop(unread);
    assert_eq!(tenant.usage().memory, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn dynamic_arguments_are_not_read_beyond_the_deadline() {
    let runtime = Runtime::builder().build().await.unwrap();
    let tenant = runtime.tenant("a", GuestPolicy::default()).unwrap();
    let plugin: Plugin<AnyWorld> = tenant.load_plugin(component("test-json").unwrap()).await.unwrap();
    tenant.set_policy(GuestPolicy::default().call_limits(CallLimits::default().deadline(Duration::from_millis(50)))).unwrap();
    // Only a reader that gets to the end finds the wrong item.
    let end = plugin.call_json("echo.bytes", format!(r#"{{"data": [{}256]}}"#, "0,".repeat(30_000_000))).await;
    assert!(matches!(end, Err(DynamicCallError::Guest(GuestError::Deadline { .. }))), "{end:?}");
}
