//! What is expensive to make, and is therefore made once for all tests.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, LazyLock, Mutex, OnceLock};

use bellwether_tests::Cluster;

use crate::support::run;

/// The file of a component, once its code is in the code cache. Tests that start together would otherwise each compile it.
pub(crate) fn component(package: &str) -> PathBuf {
    static FILES: Mutex<BTreeMap<String, Arc<OnceLock<PathBuf>>>> = Mutex::new(BTreeMap::new());
    let file = Arc::clone(FILES.lock().unwrap().entry(package.to_owned()).or_default());
    let compile = || {
        let file = bellwether_tests::component(package).unwrap();
        // Some components are refused on purpose. The test judges that.
        run(&["compile", file.to_str().unwrap()]);
        file
    };
    file.get_or_init(compile).clone()
}

/// The address of a cluster for tests that cause no fault, and that look only at caches or tenants of their own.
pub(crate) fn cluster_url() -> String {
    static CLUSTER: LazyLock<Cluster> = LazyLock::new(|| Cluster::start().unwrap());
    CLUSTER.url()
}
