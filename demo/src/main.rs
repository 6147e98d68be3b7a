//! The program `quorate-demo`: the same as `quorate demo`, without the rest of the command.

use std::env;
use std::process::ExitCode;

use clap::{CommandFactory as _, Parser};
use quorate_demo::DemoOptions;

#[derive(Parser)]
#[command(name = "quorate-demo", version, max_term_width = 100)]
struct Arguments {
    #[command(flatten)]
    options: DemoOptions,
}

fn main() -> ExitCode {
    if env::args_os().nth(1).is_some_and(|word| word == "internal-node") {
        return ExitCode::from(quorate_demo::run_node());
    }
    let Arguments { options } = Arguments::parse();
    if let Err(error) = options.check() {
        error.format(&mut Arguments::command()).exit();
    }
    let program = env::current_exe().map_or_else(|_| "quorate-demo".into(), Into::into);
    ExitCode::from(quorate_demo::run(&options, &[program], None))
}
