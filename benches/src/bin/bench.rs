//! The benchmark program. The other files of this folder are only names of its subcommands.

fn main() -> std::process::ExitCode {
    quorate_benches::run(None)
}
