//! `http-*`: requests that guests answer.

use std::path::{Path, PathBuf};

use bellwether::Runtime;
use clap::Args;
use tokio::process::Command;

use self::server::{Server, compare};
use crate::processes::this_program;
use crate::report::Report;

pub(crate) mod bare_host;
mod load;
pub(crate) mod native;
pub(crate) mod server;

/// The entry that handlers read.
pub(crate) const CACHE: &str = "pages";
pub(crate) const KEY: &str = "home";
pub(crate) const TEXT: &str = "a page that is in the cache";
pub(crate) const READ: &str = "/read/home";

/// How many requests an instance serves. That is the default of `wasmtime serve` for WASI 0.3.
const REUSE: u32 = 128;

/// The reuse that the templates show.
pub(crate) const TEMPLATE_REUSE: u32 = 1000;

/// The programs and components.
#[derive(Debug, Args)]
pub(crate) struct Parts {
    /// The program `bellwether`.
    #[arg(long, value_name = "FILE")]
    pub(crate) bellwether: Option<PathBuf>,
    /// The program `wasmtime`, for comparison.
    #[arg(long, value_name = "FILE")]
    wasmtime: Option<PathBuf>,
    /// The component of `handlers/read.py`.
    #[arg(long, value_name = "FILE")]
    http_python: Option<PathBuf>,
    /// The component of `handlers/read.ts`.
    #[arg(long, value_name = "FILE")]
    http_typescript: Option<PathBuf>,
}

/// What all cases need.
struct Bench<'a> {
    url: &'a str,
    bellwether: &'a Path,
    rounds: usize,
    report: &'a mut Report,
}

/// Measures the selected cases. `hello` is the component `bench-http`. `bench-http-0-3` and `test-http` are beside it.
pub(crate) async fn run(url: &str, hello: &Path, parts: &Parts, rounds: usize, report: &mut Report) -> anyhow::Result<()> {
    let Some(bellwether) = &parts.bellwether else {
        anyhow::bail!("the program is missing: give --bellwether");
    };
    let mut bench = Bench { url, bellwether, rounds, report };
    let wasmtime = parts.wasmtime.as_deref();
    bench.hello(&["http-hello", "http-hello-reuse", "http-hello-reuse-floor"], hello, wasmtime).await?;
    let cases = ["http-hello-0.3", "http-hello-0.3-reuse", "http-hello-0.3-reuse-floor", "http-hello-0.3-defaults"];
    let hello_0_3 = hello.with_file_name("bench_http_0_3.wasm");
    bench.hello(&cases, &hello_0_3, wasmtime).await?;
    let runtime = Runtime::builder().store(url).build().await?;
    runtime.caches().cache(CACHE).open()?.set(KEY, TEXT, None).await?;
    let handler = hello.with_file_name("test_http.wasm");
    bench.cached(&handler, &hello_0_3).await?;
    bench.cache_hit(&handler).await?;
    bench.language("http-python", parts.http_python.as_deref()).await?;
    bench.language("http-typescript", parts.http_typescript.as_deref()).await
}

impl Bench<'_> {
    /// The cases are: both hosts without reuse, both with it, the least host with it, and only `wasmtime serve` with it.
    async fn hello(&mut self, cases: &[&str], component: &Path, wasmtime: Option<&Path>) -> anyhow::Result<()> {
        let Some(wasmtime) = wasmtime.filter(|_| cases.iter().any(|case| self.report.wants(case))) else {
            for case in cases {
                self.report.skip(case, &"there is no program `wasmtime`: give --wasmtime");
            }
            return Ok(());
        };
        // With reuse and WASI 0.3, it also gives an instance up to 16 requests at once.
        let peer = |reuse: u32| {
            let mut command = Command::new(wasmtime);
            command
                .args(["serve", "-Scli", "--addr", "127.0.0.1:0", &format!("--max-instance-reuse-count={reuse}")])
                .arg(component);
            Server::start(command)
        };
        let servers = [
            self.serve(component, &[]).await?,
            peer(1).await?,
            self.serve(component, &[&format!("--reuse={REUSE}")]).await?,
            peer(REUSE).await?,
            self.bare_host(component).await?,
        ];
        let [ours, theirs, ours_reused, theirs_reused, bare] =
            compare(servers.each_ref().map(|server| (server, "/", "hello")), self.rounds).await?;
        let figures = [
            (ours, theirs, "`wasmtime serve`, both without reuse", "≥ 1.5 ×"),
            (ours_reused, theirs_reused, "`wasmtime serve`, both with a reuse of 128", "none"),
            (bare, theirs_reused, "`wasmtime serve`, both with a reuse of 128", "none"),
            (ours, theirs_reused, "`wasmtime serve`, which has reuse by default", "none"),
        ];
        for (case, (ours, theirs, against, goal)) in cases.iter().zip(figures) {
            self.report.print(&ours.beside(theirs, case).against(against).goal(goal))?;
        }
        Ok(())
    }

    /// The floor is the least host, which reads the entry itself and calls a handler that only says hello.
    async fn cached(&mut self, handler: &Path, hello: &Path) -> anyhow::Result<()> {
        const AGAINST: &str = "an axum service that reads the same entry";
        let cases @ [with, without, floor] = ["http-cached", "http-cached-no-reuse", "http-cached-floor"];
        if !cases.iter().any(|case| self.report.wants(case)) {
            return Ok(());
        }
        let servers =
            [self.serve(handler, &[&format!("--reuse={REUSE}")]).await?, self.serve(handler, &[]).await?, self.native().await?];
        let [reused, new, native] = servers.each_ref().map(|server| (server, READ, TEXT));
        let hello = self.bare_host(hello).await?;
        let [reused, new, native, hello] = compare([reused, new, native, (&hello, READ, "hello")], self.rounds).await?;
        self.report.print(&hello.beside(native, floor).against(AGAINST).goal("none"))?;
        self.report.print(&reused.beside(native, with).against(AGAINST).goal("none"))?;
        self.report.print(&new.beside(native, without).against(AGAINST).goal("none"))
    }

    async fn cache_hit(&mut self, handler: &Path) -> anyhow::Result<()> {
        const CASE: &str = "http-cache-hit";
        if !self.report.wants(CASE) {
            return Ok(());
        }
        let (ours, native) = (self.serve(handler, &["--http-cache", "responses"]).await?, self.native().await?);
        let [ours, native] = compare([(&ours, "/cacheable", "computed 1"), (&native, READ, TEXT)], self.rounds).await?;
        self.report.print(&ours.beside(native, CASE).against("an axum service that reads an entry").goal("≥ 0.9 ×"))
    }

    /// A handler in a language that starts slowly.
    async fn language(&mut self, case: &str, handler: Option<&Path>) -> anyhow::Result<()> {
        let Some(handler) = handler.filter(|_| self.report.wants(case)) else {
            self.report.skip(case, &format!("its component is missing: give --{case}"));
            return Ok(());
        };
        let servers = [self.serve(handler, &[&format!("--reuse={TEMPLATE_REUSE}")]).await?, self.serve(handler, &[]).await?];
        let [reused, new] = compare(servers.each_ref().map(|server| (server, READ, TEXT)), self.rounds).await?;
        self.report.print(&reused.beside(new, case).against("the same handler without reuse").goal("≥ 4 ×"))
    }

    fn serve(&self, component: &Path, more: &[&str]) -> impl Future<Output = anyhow::Result<Server>> {
        let mut command = Command::new(self.bellwether);
        command.arg("serve").arg(component).args(["--listen", "127.0.0.1:0", "--store", self.url]).args(more);
        Server::start(command)
    }

    async fn bare_host(&self, component: &Path) -> anyhow::Result<Server> {
        let mut command = this_program(&["bare-host", "--store", self.url])?;
        command.arg(component);
        Server::start(command).await
    }

    async fn native(&self) -> anyhow::Result<Server> {
        Server::start(this_program(&["native-http", "--store", self.url])?).await
    }
}
