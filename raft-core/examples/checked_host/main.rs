//! Runs the conformance suite on a small host with slow writes and restarts.
//!
//! `cargo run -p raft-core --example checked_host`
//!
//! To run other random histories, pass the first seed and the seed after the last: `... checked_host 1000 2000`.

mod host;

use std::error::Error;

use host::MemoryHost;
use raft_core::conformance;

fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    match arguments.as_slice() {
        [] => conformance::check::<MemoryHost>()?,
        [first, end] => (first.parse()?..end.parse()?).try_for_each(conformance::check_seed::<MemoryHost>)?,
        _ => return Err("usage: checked_host [FIRST_SEED END_SEED]".into()),
    }
    println!("the host obeys all rules");
    Ok(())
}
