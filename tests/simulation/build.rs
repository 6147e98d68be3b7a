//! Names `syn2`, so that cargo does not report it as unused. The manifest says why it is there.

use syn2 as _;

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
}
