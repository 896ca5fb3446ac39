//! Programs of the system that the tests drive, installed by the system's package manager where that is allowed.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail, ensure};
use xshell::cmd;

use crate::os::IS_LINUX;
use crate::steps::Steps;

/// A program, and what its package is called by each package manager.
struct Program {
    name: &'static str,
    /// Starts it in a way that fails if it is missing.
    probe: &'static [&'static str],
    why: &'static str,
    packages: &'static [(&'static str, &'static str)],
}

const REDIS: Program = Program {
    name: "redis-server",
    probe: &["redis-server", "--version"],
    why: "the tests start servers of their own",
    packages: &[
        ("apt-get", "redis-server"),
        ("dnf", "redis"),
        ("apk", "redis"),
        ("brew", "redis"),
        ("pacman", "redis"),
        ("zypper", "redis"),
    ],
};

const VENV: Program = Program {
    name: "python3 with venv",
    probe: &["python3", "-c", "import ensurepip, venv"],
    why: "tests and the identity for aredis install Python packages",
    packages: &[
        ("apt-get", "python3-venv"),
        ("dnf", "python3"),
        ("apk", "python3"),
        ("brew", "python3"),
        ("pacman", "python"),
        ("zypper", "python3"),
    ],
};

const FAKETIME: Program = Program {
    name: "libfaketime",
    probe: &["faketime", "--version"],
    why: "tests set the clocks of clients with it",
    packages: &[
        ("apt-get", "faketime"),
        ("dnf", "libfaketime"),
        ("apk", "libfaketime"),
        ("pacman", "libfaketime"),
        ("zypper", "libfaketime"),
    ],
};

const WRK: Program = Program {
    name: "wrk",
    // It fails with `--version`.
    probe: &["sh", "-c", "command -v wrk"],
    why: "it makes the load on HTTP servers",
    packages: &[("apt-get", "wrk"), ("apk", "wrk"), ("brew", "wrk"), ("zypper", "wrk")],
};

const TMUX: Program = Program {
    name: "tmux",
    probe: &["tmux", "-V"],
    why: "`bellwether top` is tested in it",
    packages: &[("apt-get", "tmux"), ("dnf", "tmux"), ("apk", "tmux"), ("brew", "tmux"), ("pacman", "tmux"), ("zypper", "tmux")],
};

const CURL: Program = Program {
    name: "curl",
    probe: &["curl", "--version"],
    why: "the tutorial calls its service with it",
    packages: &[("apt-get", "curl"), ("dnf", "curl"), ("apk", "curl"), ("brew", "curl"), ("pacman", "curl"), ("zypper", "curl")],
};

const JAVA: Program = Program {
    name: "javac",
    probe: &["javac", "--version"],
    why: "clients for Java are generated and compiled",
    packages: &[("apt-get", "default-jdk-headless")],
};

const QEMU: Program = Program {
    name: "qemu-aarch64",
    probe: &["qemu-aarch64", "--version"],
    why: "it runs the program for AArch64",
    packages: &[("apt-get", "qemu-user")],
};

const CROSS_COMPILER: Program = Program {
    name: "aarch64-linux-gnu-gcc",
    probe: &["aarch64-linux-gnu-gcc", "--version"],
    why: "it links the program for AArch64",
    packages: &[("apt-get", "gcc-aarch64-linux-gnu")],
};

const CROSS_LIBRARY: Program = Program {
    name: "the C library for AArch64",
    probe: &["aarch64-linux-gnu-gcc", "-E", "-include", "gnu/stubs-lp64.h", "-xc", "/dev/null"],
    why: "the program for AArch64 is linked with it",
    packages: &[("apt-get", "libc6-dev-arm64-cross")],
};

/// These package managers start no service. For Debian there is [`NGINX`].
const INSTALLED_NGINX: Program = Program {
    name: "nginx",
    probe: &["nginx", "-v"],
    why: "rolling restarts are tested behind it",
    packages: &[("dnf", "nginx"), ("apk", "nginx"), ("brew", "nginx"), ("pacman", "nginx"), ("zypper", "nginx")],
};

/// A program whose package would start a service that listens on all addresses. So Debian's package is only unpacked, in the folder of
/// the target directory that has the program's name.
pub(crate) struct Unpacked {
    pub(crate) name: &'static str,
    version_option: &'static str,
    /// Its folder within the package.
    folder: &'static str,
    /// The packages that can have it. That differs between releases of Debian.
    packages: &'static [&'static str],
}

const REGISTRY: Unpacked =
    Unpacked { name: "docker-registry", version_option: "--version", folder: "usr/bin", packages: &["docker-registry"] };
const NGINX: Unpacked = Unpacked { name: "nginx", version_option: "-v", folder: "usr/sbin", packages: &["nginx", "nginx-light"] };
pub(crate) const PROMETHEUS: Unpacked =
    Unpacked { name: "prometheus", version_option: "--version", folder: "usr/bin", packages: &["prometheus"] };
pub(crate) const PROMTOOL: Unpacked =
    Unpacked { name: "promtool", version_option: "--version", folder: "usr/bin", packages: &["prometheus", "promtool"] };

/// Installs wrk if it is missing.
pub(crate) fn ensure_wrk(steps: &Steps) -> Result<()> {
    WRK.ensure(steps)
}

/// Installs Python with `venv` if it is missing.
pub(crate) fn ensure_venv(steps: &Steps) -> Result<()> {
    VENV.ensure(steps)
}

/// Installs a JDK if it is missing.
pub(crate) fn ensure_java(steps: &Steps) -> Result<()> {
    JAVA.ensure(steps)
}

/// Installs redis-server if it is missing.
pub(crate) fn ensure_redis(steps: &Steps) -> Result<()> {
    REDIS.ensure(steps)
}

/// Installs what the tests of stores need and what is missing.
pub(crate) fn ensure_for_stores(steps: &Steps) -> Result<()> {
    [REDIS, VENV].iter().chain(IS_LINUX.then_some(&FAKETIME)).try_for_each(|program| program.ensure(steps))
}

/// Installs what builds and emulates a program for Linux on 64-bit Arm, if it is missing.
pub(crate) fn ensure_for_aarch64(steps: &Steps) -> Result<()> {
    ensure!(IS_LINUX, "qemu-user needs Linux");
    [QEMU, CROSS_COMPILER, CROSS_LIBRARY].iter().try_for_each(|program| program.ensure(steps))
}

/// Installs or unpacks everything that the tests need and that is missing.
pub(crate) fn ensure_all(steps: &Steps) -> Result<()> {
    ensure_for_stores(steps)?;
    [TMUX, WRK, CURL].iter().try_for_each(|program| program.ensure(steps))?;
    if NGINX.get(steps)?.is_none()
        && let Err(why) = INSTALLED_NGINX.ensure(steps)
    {
        Steps::note(&format!("some tests will fail: {why}"));
    }
    if IS_LINUX && REGISTRY.get(steps)?.is_none() {
        Steps::note(&format!("the tests that need {} will fail: put it on the PATH", REGISTRY.name));
    }
    Ok(())
}

impl Unpacked {
    /// The program, from the `PATH` or unpacked. `None` if it is missing on a system without Debian's packages.
    pub(crate) fn get(&self, steps: &Steps) -> Result<Option<PathBuf>> {
        let folder = steps.target().join(self.name);
        let unpacked = folder.join(self.folder).join(self.name);
        if steps.works(self.name, &[self.version_option]) {
            return Ok(Some(self.name.into()));
        }
        if unpacked.exists() {
            return Ok(Some(unpacked));
        }
        for &package in self.packages {
            if !extract(steps, &folder, &[package])? {
                return Ok(None);
            }
            if unpacked.exists() {
                return Ok(Some(unpacked));
            }
        }
        bail!("{} is not in the package {}: put it on the PATH", self.name, self.packages.join(" or "))
    }
}

/// The folder of this name in the target directory, with the files of these packages. `None` on a system without Debian's packages.
pub(crate) fn unpack(steps: &Steps, name: &str, packages: &[&'static str]) -> Result<Option<PathBuf>> {
    let (shell, folder) = (steps.shell(), steps.target().join(name));
    // Written last: without it, an interrupted download is repeated.
    let (done, list) = (folder.join("packages"), packages.join("\n"));
    if shell.read_file(&done).ok().as_ref() != Some(&list) {
        if !extract(steps, &folder, packages)? {
            return Ok(None);
        }
        shell.write_file(done, list)?;
    }
    Ok(Some(folder))
}

/// Replaces the folder with the files of these packages. Returns whether the system has Debian's packages.
fn extract(steps: &Steps, folder: &Path, packages: &[&'static str]) -> Result<bool> {
    let Some(install) = packages.first().and_then(|package| Install::with(steps, "apt-get", package)) else { return Ok(false) };
    let shell = steps.shell();
    shell.remove_path(folder)?;
    let _there = shell.push_dir(shell.create_dir(folder)?);
    let download = || cmd!(shell, "apt-get download {packages...}").run();
    if download().is_err() {
        if install.allowed {
            Install { update: None, command: vec!["apt-get", "update"], ..install }.run(steps)?;
        }
        download().with_context(|| format!("could not download {}: run `sudo apt-get update`", packages.join(", ")))?;
    }
    for package in shell.read_dir(folder)? {
        cmd!(shell, "dpkg --extract {package} .").run()?;
    }
    Ok(true)
}

impl Program {
    fn ensure(&self, steps: &Steps) -> Result<()> {
        if self.is_there(steps) {
            return Ok(());
        }
        let Some(install) = self.packages.iter().find_map(|&(manager, package)| Install::with(steps, manager, package)) else {
            bail!("{} is missing ({}), and no package manager is known here: install it", self.name, self.why);
        };
        if !install.allowed {
            bail!("{} is missing ({}), and this user may not install it: run `{}`", self.name, self.why, install.line());
        }
        Steps::note(&format!("{} is missing ({}); installing it", self.name, self.why));
        install.run(steps).with_context(|| format!("could not install {}: run `{}`", self.name, install.line()))?;
        if self.is_there(steps) { Ok(()) } else { bail!("{} is still missing after `{}`", self.name, install.line()) }
    }

    fn is_there(&self, steps: &Steps) -> bool {
        self.probe.split_first().is_some_and(|(program, args)| steps.works(program, args))
    }
}

/// How a package manager installs one package.
struct Install {
    /// Lists that are to be fetched first, if the manager has any.
    update: Option<Vec<&'static str>>,
    command: Vec<&'static str>,
    sudo: bool,
    allowed: bool,
}

impl Install {
    /// `None` if this manager is not there.
    fn with(steps: &Steps, manager: &'static str, package: &'static str) -> Option<Self> {
        if !steps.works(manager, &["--version"]) {
            return None;
        }
        let mut command = vec![manager];
        command.extend(match manager {
            "apt-get" => ["install", "--yes", "--no-install-recommends"].as_slice(),
            "apk" => &["add"],
            "pacman" => &["-S", "--noconfirm"],
            "zypper" => &["--non-interactive", "install"],
            "dnf" => &["install", "--assumeyes"],
            _ => &["install"],
        });
        command.push(package);
        let update = (manager == "apt-get").then(|| vec!["apt-get", "update"]);
        // Homebrew refuses to run as root; all others need to be.
        let sudo = manager != "brew" && !is_root(steps);
        let allowed = !sudo || steps.works("sudo", &["--non-interactive", "true"]);
        Some(Self { update, command, sudo, allowed })
    }

    fn run(&self, steps: &Steps) -> Result<()> {
        for command in self.update.iter().chain([&self.command]) {
            let sudo = self.sudo.then_some(["sudo", "--non-interactive", "--preserve-env=DEBIAN_FRONTEND"]).into_iter().flatten();
            let line: Vec<&str> = sudo.chain(command.iter().copied()).collect();
            let Some((program, args)) = line.split_first() else { continue };
            let shell = steps.shell();
            cmd!(shell, "{program} {args...}").env("DEBIAN_FRONTEND", "noninteractive").run()?;
        }
        Ok(())
    }

    /// The one line that a person would type.
    fn line(&self) -> String {
        let sudo = if self.sudo { "sudo " } else { "" };
        self.update
            .iter()
            .chain([&self.command])
            .map(|command| format!("{sudo}{}", command.join(" ")))
            .collect::<Vec<_>>()
            .join(" && ")
    }
}

fn is_root(steps: &Steps) -> bool {
    let shell = steps.shell();
    cmd!(shell, "id -u").quiet().read().is_ok_and(|id| id.trim() == "0")
}
