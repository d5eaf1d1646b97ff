//! The partition that a simulated restore fills.

use std::collections::BTreeMap;

use broker_core::link::{CheckedCopy, CopyStep, LinkState};
use broker_core::record::{Batches, Content, Offset, contents};
use bytes::Bytes;

#[derive(Debug, Default)]
pub(crate) struct Restored {
    pub(crate) state: LinkState,
    pub(crate) records: BTreeMap<Offset, Content>,
}

impl Restored {
    /// Applies a step of a replay. Fails if a real partition would refuse the step.
    pub(crate) fn take(&mut self, step: &CopyStep, bytes: Bytes) -> Result<(), String> {
        if step.from != self.state.end {
            return Err(format!("is restored with {step:?}, at offset {}", self.state.end));
        }

        let bytes = CheckedCopy::parse(bytes).map_err(|why| why.to_string())?.bytes;
        let chunk = CopyStep::decode(&bytes).map(|(_, chunk)| bytes.slice_ref(chunk)).unwrap_or_default();
        for batch in Batches::new(chunk).flatten().filter(|batch| !batch.header().is_control()) {
            batch.check_crc().map_err(|why| why.to_string())?;
            let records: Result<Vec<_>, _> = contents(&batch, u64::MAX).and_then(Iterator::collect);
            self.records
                .extend(records.map_err(|why| why.to_string())?.into_iter().map(|it| (it.offset, it)));
        }

        self.state = self.state.after(step);
        self.records = self.records.split_off(&self.state.start);
        Ok(())
    }
}
