//! Two processes of the service on a cluster, and the sender of webhooks.

use std::fs::{self, File};
use std::io::{BufRead as _, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};

use axum::body::{Body, to_bytes};
use axum::http::Request;
use bellwether_tests::Cluster;
use bellwether_tests::process::Process;
use bellwether_tests::wait::PATIENCE;
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioExecutor;
use ring::hmac;
use serde_json::json;
use tempfile::TempDir;

use crate::{credential, webhook_secret};

const LOGS: [&str; 2] = ["first.log", "second.log"];

pub(crate) struct Services {
    /// With their URLs.
    processes: [(Process, String); 2],
    client: Client<HttpConnector, Body>,
    folder: TempDir,
    _cluster: Cluster,
}

impl Services {
    /// They have the example's configuration, with this plugin and this address of the upstream.
    pub(crate) fn start(plugin: &Path, upstream: &str) -> Self {
        let (cluster, folder) = (Cluster::start_without_replicas().unwrap(), tempfile::tempdir().unwrap());
        let file = |name| folder.path().join(name);
        fs::write(file("bellwether.toml"), include_str!("../../../bellwether.toml").replace("127.0.0.1:8081", upstream)).unwrap();
        fs::write(file("ada.secret"), webhook_secret("ada") + "\n").unwrap();
        fs::copy(plugin, file("connector.wasm")).unwrap();
        let start = |log| {
            let mut command = Command::new(env!("CARGO_BIN_EXE_example-connector"));
            command.arg(file("bellwether.toml")).env("BELLWETHER_STORE", cluster.url()).env("LISTEN", "127.0.0.1:0");
            command.env("BOB_WEBHOOK_SECRET", webhook_secret("bob"));
            command.env("ADA_CREDENTIAL", credential("ada")).env("BOB_CREDENTIAL", credential("bob"));
            command.stdout(Stdio::piped()).stderr(File::create(file(log)).unwrap());
            let mut process = Process::spawn(&mut command).unwrap();
            let Some(Ok(line)) = BufReader::new(process.child().stdout.as_mut().unwrap()).lines().next() else {
                panic!("the service did not start: {}", fs::read_to_string(file(log)).unwrap());
            };
            (process, line.trim_start_matches("listening on ").to_owned())
        };
        Self { processes: LOGS.map(start), client: Client::builder(TokioExecutor::new()).build_http(), folder, _cluster: cluster }
    }

    /// The status and the body of the answer to a webhook that has the signature of `signer`.
    pub(crate) async fn deliver(&self, process: usize, tenant: &str, signer: &str, id: &str) -> String {
        let body = json!({ "id": id, "tenant": tenant, "text": "Grüße" }).to_string();
        let signature = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, webhook_secret(signer).as_bytes()), body.as_bytes());
        let url = format!("{}/hooks/{tenant}", self.processes[process % 2].1);
        let request = Request::post(url).header("x-signature", hex::encode(signature)).body(body.into()).unwrap();
        let response = tokio::time::timeout(PATIENCE, self.client.request(request)).await.unwrap().unwrap();
        let (status, text) = (response.status(), to_bytes(Body::new(response.into_body()), 100).await.unwrap());
        format!("{} {}", status.as_u16(), String::from_utf8_lossy(&text))
    }

    /// What both processes and their plugins have printed.
    pub(crate) fn log(&self) -> String {
        LOGS.map(|log| fs::read_to_string(self.folder.path().join(log)).unwrap()).concat()
    }

    /// The same without the lines of each forwarded event.
    pub(crate) fn remarks(&self) -> String {
        self.log().lines().filter(|line| !line.contains(" the event ")).take(20).collect::<Vec<_>>().join("\n")
    }
}
