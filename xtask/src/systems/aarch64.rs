//! The program for Linux on `AArch64`, which runs the README's plugin under qemu-user.
//!
//! The program is built without optimisation, and started twice. The first process compiles the plugin and must return 40. The
//! second must return 41, because the first sale is in Redis. The preloaded library `spawn_in_qemu.c` puts the compiler's process
//! under the emulator too, so the kernel needs no setting.
//!
//! The check installs Debian's emulator and cross compiler, and is skipped if it cannot get them. Emulation on x86-64 misses faults
//! from Arm's weaker memory ordering or larger pages.

use std::net::{Ipv4Addr, TcpListener};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use xshell::cmd;

use crate::steps::Steps;
use crate::{components, system_packages, toolchain};

const PLUGIN: &str = "example-tickets";
const TARGET: &str = "aarch64-unknown-linux-gnu";
const COMPILER: &str = "aarch64-linux-gnu-gcc";

/// Where the packages of the cross compiler put the C library.
const LIBRARIES: &str = "/usr/aarch64-linux-gnu";

/// The cheapest build: it has neither optimisation nor debug information.
const PROFILE: &str = "demo";

/// The emulated compiler needs minutes, which is more than its default limit.
const CONFIG: &str = "version = 1
code = { directory = 'code', compile_time = '20m' }
guest = { locks = ['*'], caches = ['*'] }
";

/// Runs the check.
pub(crate) fn check(steps: &Steps) -> Result<()> {
    const TITLE: &str = "the README's plugin on an emulated AArch64";
    if let Err(why) = system_packages::ensure_for_aarch64(steps).and_then(|()| toolchain::ensure_target(steps, TARGET)) {
        steps.skip(TITLE, &why.to_string());
        return Ok(());
    }
    let shell = steps.shell();
    let plugin = components::build(steps, &[PLUGIN])?.of(PLUGIN);
    steps.step("building the program for AArch64", || {
        let build = cmd!(shell, "cargo build --profile {PROFILE} --package bellwether-cli --target {TARGET}");
        Ok(build.env("CARGO_TARGET_AARCH64_UNKNOWN_LINUX_GNU_LINKER", COMPILER).run()?)
    })?;
    steps.step(TITLE, || sell_tickets(steps, &plugin))
}

/// The first process compiles the plugin. The second loads that code, and can know of the first sale only from Redis.
fn sell_tickets(steps: &Steps, plugin: &Path) -> Result<()> {
    let (shell, folder) = (steps.shell(), steps.shell().create_temp_dir()?);
    let program = steps.target().join(TARGET).join(PROFILE).join("bellwether");
    let (preload, config) = (folder.path().join("spawn_in_qemu.so"), folder.path().join("bellwether.toml"));
    cmd!(shell, "{COMPILER} -Wall -Werror -shared -fPIC -o {preload} xtask/src/systems/spawn_in_qemu.c").run()?;
    shell.write_file(&config, CONFIG)?;
    let redis = Redis::start(steps, folder.path())?;
    let store = format!("redis://127.0.0.1:{}", redis.port);
    for expected in ["ok(40)", "ok(41)"] {
        let call = cmd!(shell, "qemu-aarch64 -E LD_PRELOAD={preload} {program} call --config {config} --store {store} {plugin}");
        // The caller's settings could name a real store for locks.
        let call = call.env_clear().env("PATH", shell.var("PATH")?).env("QEMU_LD_PREFIX", LIBRARIES);
        let printed = call.arg(r#"sell("Hamlet")"#).read()?;
        ensure!(printed == expected, "the plugin returned {printed:?}, and not {expected:?}");
        Steps::note(&printed);
    }
    Ok(())
}

/// A server on a free port, which is killed when dropped. The harness of the tests would make every chore wait for its build.
struct Redis {
    process: Child,
    port: String,
}

impl Redis {
    fn start(steps: &Steps, folder: &Path) -> Result<Self> {
        let port = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?.local_addr()?.port().to_string();
        let (shell, log) = (steps.shell(), folder.join("redis.log"));
        let mut server = Command::from(cmd!(shell, "redis-server --bind 127.0.0.1 --port {port} --dir {folder} --logfile {log}"));
        // Cargo sets it for the compiler, and Redis has the same allocator.
        let process = server.env_remove("MALLOC_CONF").stdin(Stdio::null()).spawn().context("cannot start redis-server")?;
        let (mut redis, end) = (Self { process, port }, Instant::now() + Duration::from_mins(1));
        loop {
            let printed = shell.read_file(&log).unwrap_or_default();
            if printed.contains("Ready to accept connections") {
                return Ok(redis);
            }
            ensure!(redis.process.try_wait()?.is_none() && Instant::now() < end, "redis-server has not started:\n{printed}");
            std::thread::sleep(Duration::from_millis(20));
        }
    }
}

impl Drop for Redis {
    fn drop(&mut self) {
        // It may have ended by itself.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}
