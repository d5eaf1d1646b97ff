//! Passes the profile's optimisation level to the crate, which `cfg!` cannot tell.

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    println!("cargo::rustc-env=BUILT_WITH_OPT_LEVEL={}", std::env::var("OPT_LEVEL").unwrap_or_default());
}
