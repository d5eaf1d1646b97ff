//! The membership changes that the operators of a cluster request, one after the other.

use super::{MS, Micros};
use crate::rng::Rng;

/// The numbers choose the hosts and the groups.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MembershipRequest {
    /// The disk of a host is gone. The host returns after `down` with an empty one.
    NewDisk { host: u64, down: Micros },
    /// A member leaves its group. Its process is `down` meanwhile, and may not hear of it.
    Leave { group: u64, member: u64, down: Micros },
    /// Another host becomes a member. With `leaves`, it takes the place of that one.
    Join { group: u64, host: u64, leaves: Option<u64> },
}

/// Draws the requests of a seed, in their order. Most seeds have none.
pub(super) fn draw(rng: &mut Rng) -> Vec<MembershipRequest> {
    let mut requests = Vec::new();
    if !rng.chance(300) {
        return requests;
    }
    for _ in 0..rng.between(1, 3) {
        match rng.below(3) {
            0 => {
                // One disk after the other.
                let first = rng.any() >> 1;
                let disks = (0..rng.between(1, 3)).map(|next| first + next);
                requests.extend(
                    disks.map(|host| MembershipRequest::NewDisk { host, down: rng.tailed(MS, 300 * MS) }),
                );
            }
            1 => {
                let (group, member, down) = (rng.any(), rng.any(), rng.between(100, 3_000) * MS);
                requests.push(MembershipRequest::Leave { group, member, down });
            }
            _ => {
                let leaves = rng.chance(500).then(|| rng.any());
                requests.push(MembershipRequest::Join { group: rng.any(), host: rng.any(), leaves });
            }
        }
    }
    requests
}
