//! Tests the assumption behind every search: replicas with the same fingerprint react alike.
//!
//! When a step leads to a known state of a replica, both replicas get all possible inputs, and all messages that were ever sent to
//! that replica.

use super::input::Input;
use super::replica::{Packet, Replica};
use super::steps::Model;
use crate::invariant::{Checked, ensure};

impl Model {
    /// Gives all inputs to two replicas with the same fingerprint, and compares the results.
    pub(super) fn compare(&mut self, number: u32, other: &Replica) -> Checked {
        let (from, to) = self.summaries[number as usize].offers;
        let first = self.replicas[number as usize].clone();
        let offers = self.offers[from as usize..to as usize].to_vec();
        let mut tries: Vec<(Input, Option<Packet>)> =
            offers.into_iter().map(|(input, _)| (input, None)).collect();
        for (message, packet) in (0..).zip(self.packets.all()).filter(|(_, packet)| packet.to == first.number)
        {
            for is_late in [false, true] {
                tries.push((Input::Deliver { message, is_late }, Some(packet.clone())));
            }
        }
        for (input, packet) in tries {
            let one = self.setting.step(&first, input, packet.as_ref(), &mut self.logs);
            let two = self.setting.step(other, input, packet.as_ref(), &mut self.logs);
            let is_same = match (&one, &two) {
                (Ok((a, x)), Ok((b, y))) => {
                    a.fingerprint() == b.fingerprint() && x.sent == y.sent && x.led == y.led
                }
                (Err(a), Err(b)) => a == b,
                _ => false,
            };
            ensure!(
                is_same,
                S1,
                u64::from(first.number),
                "has two states with one fingerprint that differ after {input:?}"
            );
        }
        self.twins += 1;
        Ok(())
    }
}
