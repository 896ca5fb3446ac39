//! The program behind `cargo xtask chaos`.

fn main() -> anyhow::Result<()> {
    bellwether_chaos::cli::main()
}
