//! The program `quorate`.

mod allocator;
#[cfg(all(target_os = "linux", target_env = "gnu"))]
mod name_services;

use std::env;
use std::process::ExitCode;

fn main() -> ExitCode {
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    if cfg!(target_feature = "crt-static") {
        name_services::use_built_in();
    }
    let program = env::current_exe().map_or_else(|_| "quorate".into(), Into::into);
    ExitCode::from(quorate_cli::run(env::args_os(), &[program]))
}
