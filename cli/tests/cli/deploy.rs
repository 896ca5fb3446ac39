//! The files in `deploy/`, against the real program and a real Prometheus.

use std::io;
use std::path::Path;
use std::process::{Command, Stdio};

use bellwether_tests::Server;
use bellwether_tests::process::{Process, directory};
use reqwest::Url;
use serde_json::{Value, json};

use crate::metrics::{free_port, scrape};
use crate::shared::component;
use crate::support::{PROGRAM, bellwether, has, http_get, http_request, on, redis, run, until};

fn deployed(file: &str) -> String {
    std::fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("../deploy").join(file)).unwrap()
}

/// `serve` with two tenants, started by the command line of the systemd unit.
struct Service {
    process: Process,
    /// The unit, with the paths and the address of this test.
    unit: String,
    listen: String,
    metrics: u16,
}

impl Service {
    fn start(redis: &Server) -> Self {
        let (file, guest) = (directory().unwrap().join("bellwether.toml"), component("test-http"));
        let guest = guest.to_str().unwrap();
        let (store, listen, metrics) = (redis.url(), format!("127.0.0.1:{}", free_port()), free_port());
        let config = format!(
            "version = 1\nstore.url = '{store}'\nmetrics.tenants = 5\n\
             guests.shop = {{ component = {guest:?}, shared_prefix = true, locks = ['*'], caches = ['*'] }}\n\
             guests.trial = {{ component = {guest:?}, shared_prefix = true, locks = ['*'], caches = ['*'], quotas.requests = '1/1h' }}\n\
             [http]\nlisten = '{listen}'\ntimeout = '10m'\ncaches.responses.max_wait = '10m'\n\
             route = [{{ guest = 'shop' }}, {{ path = '/count/trial', guest = 'trial' }}, {{ path = '/wait', guest = 'shop', cache = 'responses' }}]"
        );
        std::fs::write(&file, config).unwrap();
        // The wait below is for the server, not for the compiler.
        run(&["compile", guest]).ok();
        let unit = deployed("systemd/bellwether.service")
            .replace("/usr/local/bin/bellwether", PROGRAM)
            .replace("/etc/bellwether/bellwether.toml", file.to_str().unwrap())
            .replace("127.0.0.1:9464", &format!("127.0.0.1:{metrics}"));
        let start: Vec<_> = unit.lines().find_map(|line| line.strip_prefix("ExecStart=")).unwrap().split(' ').collect();
        assert_eq!(start[0], PROGRAM);
        let process = Process::spawn(bellwether(&start[1..]).stderr(Stdio::null())).unwrap();
        until("it serves", || http_get(&listen, "/hello").is_ok_and(|response| response.contains(" 200 ")));
        Self { process, unit, listen, metrics }
    }

    /// Does what `systemctl reload` does.
    fn reload(&mut self) {
        let pid = self.process.child().id().to_string();
        for line in self.unit.lines().filter_map(|line| line.strip_prefix("ExecReload=")) {
            let output = Command::new("sh").args(["-c", line]).env("MAINPID", &pid).output().unwrap();
            assert!(output.status.success(), "{line}: {output:?}");
        }
    }

    /// Repeats a request until the metrics have this text.
    fn cause(&self, metric: &str, path: &str) {
        until(metric, || http_get(&self.listen, path).is_ok() && scrape(self.metrics).contains(metric));
    }
}

#[test]
fn systemd_unit_starts_and_reloads_serve() {
    let redis = redis();
    let mut service = Service::start(&redis);
    service.reload();
    service.cause("bellwether_config_reloads_total{outcome=\"applied\"} 1", "/hello");
}

#[test]
fn dockerfile_has_a_valid_command_line_and_our_version_of_rust() {
    let dockerfile = deployed("Dockerfile");
    let command: Vec<&str> =
        serde_json::from_str(dockerfile.lines().find_map(|line| line.strip_prefix("CMD ")).unwrap()).unwrap();
    // The arguments before `--help` are checked.
    run(&[&command[..], &["--help"]].concat()).ok();
    assert!(dockerfile.contains(concat!("/rust:", env!("CARGO_PKG_RUST_VERSION"), "-")), "{dockerfile}");
}

/// A Prometheus that scrapes ports five times a second.
struct Prometheus {
    _process: Process,
    address: String,
}

impl Prometheus {
    fn start(ports: [u16; 2]) -> Self {
        let (folder, address) = (directory().unwrap(), format!("127.0.0.1:{}", free_port()));
        let targets = ports.map(|port| format!("127.0.0.1:{port}"));
        let job = json!({ "job_name": "bellwether", "scrape_interval": "200ms", "static_configs": [{ "targets": targets }] });
        // JSON is YAML.
        std::fs::write(folder.join("prometheus.yml"), json!({ "scrape_configs": [job] }).to_string()).unwrap();
        let mut command = Command::new(std::env::var_os("BELLWETHER_TEST_PROMETHEUS").expect("it names the program"));
        command.args([
            "--config.file=prometheus.yml",
            "--storage.tsdb.path=data",
            "--log.level=error",
            "--web.listen-address",
            &address,
        ]);
        let process = Process::spawn(command.current_dir(folder)).unwrap();
        until("Prometheus is ready", || http_get(&address, "/-/ready").is_ok_and(|response| response.contains(" 200 ")));
        Self { _process: process, address }
    }

    /// Waits until a query has data, and returns the labels of its first series.
    fn labels(&self, query: &str) -> Value {
        let url = Url::parse_with_params("http://prometheus/", [("query", query)]).unwrap();
        let mut labels = Value::Null;
        until(&format!("there is data for {query}"), || {
            let response = http_get(&self.address, &format!("/api/v1/query?{}", url.query().unwrap())).unwrap();
            let mut answer: Value = serde_json::from_str(response.split_once("\r\n\r\n").unwrap().1).unwrap();
            assert_eq!(answer["status"], "success", "{query}: {answer}");
            labels = answer["data"]["result"].get_mut(0).map_or(Value::Null, |series| series["metric"].take());
            !labels.is_null()
        });
        labels
    }
}

/// Makes all that happen which the dashboard and the alerts are about. `serve` has no guest that keeps a lock for long, so the
/// returned `lock` loses one.
fn cause_everything(service: &mut Service, redis: &mut Server, lock_metrics: u16) -> Process {
    let (store, address) = (redis.url(), format!("127.0.0.1:{lock_metrics}"));
    let args = ["lock", "nightly", "--lease", "6s", "--grace", "10m", "--store", &store, "--metrics", &address];
    let mut lock = bellwether(&[&args[..], &["--", "sh", "-c", "trap '' TERM; read line"]].concat());
    let lock = Process::spawn(lock.stdin(Stdio::piped())).unwrap();
    until("the lock is held", || has(redis, "nightly"));
    redis.command::<()>(&["DEL", "nightly"]).unwrap();

    on(&store, &["acquire", "busy", "--lease", "10m"]).ok();
    // The first waits for the lock, and the second for the first one's response.
    let waiting = [(); 2].map(|()| http_request(&service.listen, "/wait/busy").unwrap());
    service.reload();
    until("a response breaks off", || {
        let _ = http_get(&service.listen, "/trap-later");
        scrape(service.metrics).contains("bellwether_http_incomplete_responses_total")
    });
    service.cause("bellwether_cache_writes_total", "/count/home");
    service.cause("bellwether_tenant_refusals_total", "/count/trial");
    until("both waits are long", || scrape(service.metrics).lines().filter(|line| line.contains("_long_waits{")).count() >= 2);
    on(&store, &["locks", "break", "busy", "--yes"]).ok();
    for stream in waiting {
        assert!(io::read_to_string(stream).unwrap().contains("waited"));
    }

    redis.kill();
    service.cause("bellwether_store_failures_total", "/read/any");
    service.cause("bellwether_store_down", "/read/any");
    redis.restart().unwrap();
    service.cause("bellwether_fallbacks_total", "/read/any");
    lock
}

#[test]
#[ignore = "needs Prometheus: `cargo xtask release-check dashboard` runs it"]
fn prometheus_has_data_for_every_query_of_the_dashboard_and_every_metric_of_the_alerts() {
    let (mut redis, lock_metrics) = (redis(), free_port());
    let mut service = Service::start(&redis);
    let prometheus = Prometheus::start([service.metrics, lock_metrics]);
    let _lock = cause_everything(&mut service, &mut redis, lock_metrics);

    let dashboard: Value = serde_json::from_str(&deployed("grafana/dashboard.json")).unwrap();
    let fill = |query: &str| query.replace("$__rate_interval", "5m").replace("$job", "bellwether").replace("$instance", ".+");
    for variable in dashboard["templating"]["list"].as_array().unwrap().iter().filter(|variable| variable["type"] == "query") {
        let arguments = variable["query"].as_str().unwrap().strip_prefix("label_values(").unwrap().trim_end_matches(')');
        let (selector, label) = arguments.rsplit_once(", ").unwrap();
        assert!(prometheus.labels(&fill(selector))[label].is_string(), "{variable}");
    }
    let panels = dashboard["panels"].as_array().unwrap().iter().filter(|panel| panel["type"] != "row");
    let targets: Vec<_> = panels.flat_map(|panel| panel["targets"].as_array().unwrap()).collect();
    assert!(!targets.is_empty());
    for target in targets {
        let labels = prometheus.labels(&fill(target["expr"].as_str().unwrap()));
        for label in target["legendFormat"].as_str().unwrap().split("{{").skip(1) {
            assert!(labels[label.split_once("}}").unwrap().0].is_string(), "{labels} for {target}");
        }
    }

    let alerts = deployed("prometheus/alerts.yml");
    let words = alerts.split(|letter: char| !letter.is_ascii_alphanumeric() && letter != '_');
    let metrics: Vec<_> = words.filter(|word| word.starts_with("bellwether_") || word.starts_with("process_")).collect();
    assert!(!metrics.is_empty());
    for metric in metrics {
        prometheus.labels(metric);
    }
}
