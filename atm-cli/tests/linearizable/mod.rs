//! The bank is linearizable: three ATMs that die, freeze and are cut off answer like one bank that never does.
//!
//! The simulator checks every answer against the log that the replicas agreed on. Here that log is inside real
//! processes, so the test knows only what clients are told. It searches for an order of their commands that explains
//! every answer.
//!
//! `ATM_SECONDS=120` repeats this for two minutes, each time with another bank and another seed.

mod client;
mod history;
mod ledger;
mod search;
mod search_tests;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use client::{Atm, Client, Clock};
use tokio::runtime::Runtime;

use crate::support::Atms;

/// Two at each ATM.
const CLIENTS: u64 = 6;
/// How many requests and answers pass between two faults.
const TICKS: u64 = 120;

#[test]
fn one_order_of_all_commands_explains_every_answer_while_atms_die_freeze_and_are_cut_off() {
    let seconds = std::env::var("ATM_SECONDS").map_or(0, |seconds| seconds.parse().expect("a number"));
    let end = Instant::now() + Duration::from_secs(seconds);
    loop {
        let mut atms = Atms::start();
        check_answers_during_faults(&mut atms);
        if Instant::now() >= end {
            break;
        }
    }
}

/// Each ATM that leads fails in another way. The search for an order takes too long for a history with many unknown
/// outcomes, so there are only three faults.
fn check_answers_during_faults(atms: &mut Atms) {
    let seed = std::env::var("PROPTEST_RNG_SEED").map_or(1, |seed| seed.parse::<u64>().expect("a number"));
    println!("the clients choose their commands by seed {seed}");
    let (runtime, clock, stop) =
        (Runtime::new().unwrap(), Clock::default(), Arc::new(AtomicBool::new(false)));
    let clients: Vec<_> = (0..CLIENTS)
        .map(|number| {
            let home = number as usize % 3;
            let atms = [home + 1, (home + 1) % 3 + 1].map(|id| {
                let (identity, data) = atms.control(id);
                Atm { identity, data }
            });
            let client = Client { atms, clock: clock.clone(), random: seed.wrapping_add(number) };
            runtime.spawn(client.run(stop.clone()))
        })
        .collect();
    let work = || runtime.block_on(clock.wait(TICKS));

    work();
    let dead = atms.leader();
    atms.kill(dead);
    work();
    atms.spawn(dead);
    work();
    let frozen = atms.leader();
    atms.freeze(frozen);
    work();
    atms.thaw(frozen);
    work();
    let cut = atms.leader();
    atms.exec(cut, "cut");
    work();
    atms.exec(cut, "heal");
    work();

    stop.store(true, Ordering::Relaxed);
    let mut history = Vec::new();
    for client in clients {
        history.extend(runtime.block_on(client).unwrap());
    }
    let unknown = history.iter().filter(|request| request.answer.is_none()).count();
    println!("{} commands, {unknown} of them with an unknown outcome", history.len());
    if let Err(unexplained) = search::check(&history) {
        panic!("{unexplained}");
    }
}
