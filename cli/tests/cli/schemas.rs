//! The guide to schemas, with a struct and with Protobuf, while two tenants read and write on a cluster.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::fs;
use std::time::Duration;

use bellwether::config::Config;
use bellwether::{Cache, Runtime};
use bellwether_tests::Cluster;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::protobuf::compiled;
use crate::shared::component;
use crate::support::{Ended, guide_blocks, shell};

const TENANTS: [&str; 2] = ["shop", "lab"];
const NAMES: [&str; 3] = ["orders", "orders-2", "orders-3"];

/// For each tenant. Programs change the first of them during each command.
const ORDERS: u64 = 200;
const BUSY: u64 = 20;

/// One version of a serializer.
struct Version {
    package: &'static str,
    /// As in `[[stage]]`.
    settings: String,
    /// As options of `check`.
    options: Vec<String>,
}

/// A program of the first release that knows only some fields.
#[derive(Serialize, Deserialize)]
struct Counted {
    id: u64,
}

/// The type by which the guide removes a field.
#[derive(Serialize, Deserialize)]
struct WithoutCoupon {
    id: u64,
    item: String,
    note: Option<String>,
    #[serde(skip_serializing)]
    #[allow(dead_code, reason = "it is read so that updates do not keep it")]
    coupon: Option<String>,
}

/// A process with the configuration of one step.
struct Service {
    _runtime: Runtime,
    caches: [Cache; 2],
}

struct Platform {
    cluster: Cluster,
    folder: tempfile::TempDir,
    versions: [Version; 3],
    /// What each order of each tenant has to be, without its nulls.
    expected: BTreeMap<(usize, u64), Value>,
}

impl Platform {
    async fn restart(&self, writes: usize, reads: &[usize]) -> Service {
        let mut config = format!("version = 1\n[store]\nurl = '{}'\n", self.cluster.url());
        for &at in reads {
            let (name, settings) = (NAMES[at], &self.versions[at].settings);
            writeln!(config, "[[stage]]\nname = '{name}'\nfile = '{name}.wasm'\nformat = '{at}'\ndeadline = '2m'\n{settings}")
                .unwrap();
        }
        let reads: Vec<_> = reads.iter().map(|&at| NAMES[at]).collect();
        writeln!(config, "[caches.orders]\nserializer = '{}'\nreads_serializers = {reads:?}", NAMES[writes]).unwrap();
        let guest = component("example-tickets");
        for name in TENANTS {
            writeln!(config, "[guests.{name}]\ncomponent = '{}'\nprefix = '{name}:'\ncaches = ['*']", guest.display()).unwrap();
        }
        let file = self.folder.path().join("bellwether.toml");
        fs::write(&file, config).unwrap();
        let config = Config::load(file).unwrap();
        let guests = TENANTS.map(|name| config.guest(name).unwrap().clone());
        let runtime = Box::pin(config.into_builder().unwrap().pooled_instances(0).build()).await.unwrap();
        let caches = guests.map(|guest| guest.tenant(&runtime).unwrap().caches().cache("orders").open().unwrap());
        Service { _runtime: runtime, caches }
    }

    fn run(&self, script: &str) -> Ended {
        Ended::of(shell(script).current_dir(&self.folder).output().unwrap())
    }

    /// Runs one of the guide's checks with a version, and the one before it as the old build.
    fn check(&self, command: &str, version: usize) -> Ended {
        let old = self.versions[..version].last().into_iter().flat_map(|old| &old.options);
        let old = old.map(|option| option.replacen("--", "--against-", 1));
        let options: Vec<_> = self.versions[version].options.iter().cloned().chain(old).collect();
        self.run(&format!("{command} --deadline=2m {}", options.join(" ")))
    }

    async fn set(&mut self, service: &Service, at: (usize, u64), order: Value) {
        service.caches[at.0].set(at.1.to_string(), &order, Some(Duration::from_hours(1))).await.unwrap();
        self.expected.insert(at, order);
    }

    /// Runs commands, while both tenants update and read their orders.
    async fn run_in_use(&mut self, service: &Service, script: &str) -> Ended {
        let mut child = shell(script).current_dir(&self.folder).spawn().unwrap();
        while child.try_wait().unwrap().is_none() {
            for at in orders(0..BUSY) {
                let count = |order: Option<Counted>| Counted { id: order.unwrap().id + 1 };
                let id = service.caches[at.0].update(at.1.to_string(), count).await.unwrap().id;
                let expected = &mut self.expected.get_mut(&at).unwrap()["id"];
                assert_eq!(expected.as_u64(), Some(id - 1));
                *expected = id.into();
            }
            self.assert_orders(service).await;
        }
        Ended::of(child.wait_with_output().unwrap())
    }

    async fn assert_orders(&self, service: &Service) {
        for (&(tenant, number), expected) in &self.expected {
            let mut order: Value = service.caches[tenant].get(number.to_string()).await.unwrap().unwrap();
            order.as_object_mut().unwrap().retain(|_, field| !field.is_null());
            assert_eq!(&order, expected);
        }
    }
}

fn orders(numbers: std::ops::Range<u64>) -> impl Iterator<Item = (usize, u64)> {
    numbers.flat_map(|number| [(0, number), (1, number)])
}

async fn follow_the_guide(folder: tempfile::TempDir, versions: [Version; 3]) {
    let [check] = guide_blocks("schemas.md", "Write the first version", "sh");
    let [compare, rewrite] = guide_blocks("schemas.md", "Add a field", "sh");
    for (name, version) in NAMES.iter().zip(&versions) {
        fs::copy(component(version.package), folder.path().join(format!("{name}.wasm"))).unwrap();
    }
    let mut platform =
        Platform { cluster: Cluster::start_without_replicas().unwrap(), folder, versions, expected: BTreeMap::new() };

    platform.check(&check, 0).ok();
    let first = platform.restart(0, &[0]).await;
    for at in orders(0..ORDERS) {
        platform.set(&first, at, json!({ "id": at.1, "item": TENANTS[at.0], "coupon": "secret-code" })).await;
    }
    let noted = json!({ "id": 1, "item": "tea", "coupon": "secret-code", "note": "fragile" });
    assert!(first.caches[0].set("1", &noted, None).await.unwrap_err().to_string().contains("note"));

    // The schema gains a field.
    let compared = platform.check(&compare, 1);
    assert!(compared.status == 1 && compared.stdout.contains("`.note` is lost"), "{compared:?}");
    let reads_both = platform.restart(0, &[0, 1]).await;
    let second = platform.restart(1, &[0, 1]).await;
    platform.set(&second, (0, 1), noted).await;
    let of_old_writer = reads_both.caches[0].update("1", |_: Option<Counted>| Counted { id: 0 }).await;
    assert!(of_old_writer.is_err_and(|why| why.to_string().contains("note")));
    platform.assert_orders(&reads_both).await;
    let refused = platform.run_in_use(&second, "bellwether cache rewrite --config bellwether.toml").await;
    assert!(refused.status == 65 && format!("{refused:?}").contains("--accept-added-fields"), "{refused:?}");
    let moved = platform.run_in_use(&second, &rewrite).await;
    assert!(moved.status == 0 && moved.stdout.contains("`.note` is added"), "{moved:?}");
    fs::remove_file(platform.folder.path().join("orders.wasm")).unwrap();
    platform.assert_orders(&platform.restart(1, &[1]).await).await;

    // The schema loses a field.
    let compared =
        platform.check(&compare.replace("orders-2", "orders-3").replace("orders.", "orders-2.").replace("coupon", "note"), 2);
    assert!(compared.status == 1 && compared.stdout.contains("cannot share a `format`"), "{compared:?}");
    let third = platform.restart(2, &[1, 2]).await;
    let of_new_writer = third.caches[0].update("1", |_: Option<Counted>| Counted { id: 0 }).await;
    assert!(of_new_writer.is_err_and(|why| why.to_string().contains("coupon")));
    for at in orders(0..BUSY) {
        platform.set(&third, at, json!({ "id": at.1, "item": "tea", "note": "fragile" })).await;
    }
    for command in rewrite.lines() {
        let refused = platform.run_in_use(&third, command).await;
        assert!(refused.status == 65 && !format!("{refused:?}").contains("secret-code"), "{refused:?}");
    }
    for at in orders(BUSY..ORDERS) {
        third.caches[at.0].update(at.1.to_string(), |order: Option<WithoutCoupon>| order.unwrap()).await.unwrap();
        platform.expected.get_mut(&at).unwrap().as_object_mut().unwrap().remove("coupon");
    }
    assert!(!platform.run("bellwether cache list --config bellwether.toml").ok().contains("orders-2"));
    platform.assert_orders(&platform.restart(2, &[2]).await).await;
}

#[tokio::test]
async fn schema_of_a_struct_gains_a_field_and_loses_one() {
    let later = |number| Version {
        package: "test-orders",
        settings: format!("settings.version = {number}"),
        options: vec![format!("--setting=version={number}")],
    };
    let first = Version { package: "example-orders", settings: String::new(), options: Vec::new() };
    follow_the_guide(tempfile::tempdir().unwrap(), [first, later(2), later(3)]).await;
}

#[tokio::test]
async fn schema_of_protobuf_gains_a_field_and_loses_one() {
    let (folder, coupon, note) = (tempfile::tempdir().unwrap(), "optional string coupon = 3;", "optional string note = 4;");
    let versions = [(1, coupon, ""), (2, coupon, note), (3, "reserved 3;", note)].map(|(number, coupon, note)| {
        let schema =
            format!("syntax = 'proto3'; package shop; message Order {{ uint64 id = 1; string item = 2; {coupon} {note} }}");
        fs::copy(compiled(&schema).path().join("shop.pb"), folder.path().join(format!("{number}.pb"))).unwrap();
        Version {
            package: "stage-protobuf",
            settings: format!("settings = {{ descriptor_set = {{ file = '{number}.pb' }}, message = 'shop.Order' }}"),
            options: vec![format!("--setting-file=descriptor_set={number}.pb"), "--setting=message=shop.Order".to_owned()],
        }
    });
    follow_the_guide(folder, versions).await;
}
