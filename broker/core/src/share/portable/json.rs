//! The JSON of a state. State files and tagged fields contain it, so never rename a field.

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::pages::Builder;
use super::{Endings, QueueState, Stage};

#[derive(Serialize, Deserialize)]
struct Json {
    reset: u64,
    start: i64,
    /// Consecutive offsets from the start on: how many, and their stage.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    runs: Vec<(u64, Stage)>,
    #[serde(default, skip_serializing_if = "Endings::is_empty")]
    endings: Endings,
}

impl Serialize for QueueState {
    fn serialize<S: Serializer>(&self, out: S) -> Result<S::Ok, S::Error> {
        let runs = self.runs().map(|(offsets, stage)| (offsets.end.abs_diff(offsets.start), stage));
        Json { reset: self.reset, start: self.start, runs: runs.collect(), endings: self.endings.clone() }
            .serialize(out)
    }
}

impl<'a> Deserialize<'a> for QueueState {
    fn deserialize<D: Deserializer<'a>>(input: D) -> Result<Self, D::Error> {
        let Json { reset, start, runs, endings } = Json::deserialize(input)?;

        let mut state = Builder::new(reset, start);
        for (count, stage) in runs {
            state.push(state.end().saturating_add_unsigned(count), stage);
        }
        Ok(Self { endings, ..state.finish() })
    }
}
