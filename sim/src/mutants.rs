//! Declares the known bugs of a tier in one table. The core's bugs are edits in `sim/mutated` instead.

#[cfg(test)]
mod page;

/// Makes the enum `Mutant` from a table. The doc comment of a row is the story of the bug.
///
/// In the full tier, each row also has a `Workload`, and may add a `Feature` with `+`.
macro_rules! mutants {
    ($(
        $(#[doc = $story:literal])+
        $variant:ident = $number:literal, $name:literal,
            invariant: $invariant:literal, origin: $origin:literal;
    )+) => {
        /// A known bug.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Mutant {
            $($(#[doc = $story])+ $variant,)+
        }

        impl Mutant {
            /// All bugs of this tier.
            pub const ALL: &[Self] = &[$(Self::$variant),+];

            /// The bug with this number, if this tier has it.
            pub fn numbered(number: u16) -> Option<Self> {
                match number {
                    $($number => Some(Self::$variant),)+
                    _ => None,
                }
            }

            /// The number, name, story, origin and invariant of the bug.
            pub fn info(self) -> &'static raft_core_mutated::mutant::MutantInfo {
                match self {
                    $(Self::$variant => &const {
                        raft_core_mutated::mutant::MutantInfo {
                            number: $number,
                            name: $name,
                            story: concat!($($story),+).trim_ascii(),
                            origin: $origin,
                            invariant: $invariant,
                            is_membership: false,
                        }
                    },)+
                }
            }
        }
    };

    ($(
        $(#[doc = $story:literal])+
        $variant:ident = $number:literal, $name:literal,
            workload: $workload:ident $(+ $feature:ident)*, invariant: $invariant:literal, origin: $origin:literal;
    )+) => {
        mutants! {
            $($(#[doc = $story])+ $variant = $number, $name, invariant: $invariant, origin: $origin;)+
        }

        impl Mutant {
            /// The workload that every seed runs with this bug.
            pub fn workload(self) -> Workload {
                match self {
                    $(Self::$variant => Workload::$workload,)+
                }
            }

            /// Whether the bug shows only with this feature.
            pub(crate) fn needs(self, feature: Feature) -> bool {
                let needed: &[Feature] = match self {
                    $(Self::$variant => &[$(Feature::$feature),*],)+
                };
                needed.contains(&feature)
            }
        }
    };
}
pub(crate) use mutants;
