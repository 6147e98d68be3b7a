//! `bench large` as a program of its own, which released pages name.

fn main() -> std::process::ExitCode {
    quorate_benches::run(Some("large"))
}
