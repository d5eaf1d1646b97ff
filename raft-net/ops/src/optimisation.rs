//! Tells the user of a development build that its speed says nothing about Flotilla's.

/// Prints a note unless the program is fully optimised. The commands that serve or measure call this.
pub fn note_if_missing() {
    if env!("BUILT_WITH_OPT_LEVEL") != "3" {
        crate::note!(
            "Note: this program is not fully optimised, so it is several times slower than a release. For production \
             and benchmarks, build it with `cargo build --release -p flotilla`."
        );
    }
}
