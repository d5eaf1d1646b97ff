//! Reads many state files in their order. A damaged file is noted and skipped.

use std::collections::BTreeSet;
use std::ops::ControlFlow;

use futures_util::stream::{self, StreamExt};

use crate::folder::ClusterFolder;
use crate::object::ReadError;
use crate::state::{BrokerState, Catalog, StateFile, Writer};

/// How many state files are read at the same time.
const AT_ONCE: usize = 4;

/// The content of a state file.
pub(crate) enum Content {
    Catalog(Box<Catalog>),
    Broker(BrokerState),
}

pub(crate) struct Reader<'a> {
    folder: &'a ClusterFolder,
    /// Says which files were damaged.
    pub(crate) damaged: BTreeSet<String>,
}

impl<'a> Reader<'a> {
    pub(crate) fn new(folder: &'a ClusterFolder) -> Self {
        Self { folder, damaged: BTreeSet::new() }
    }

    /// Shows each file to `visit`, until that breaks with a result.
    pub(crate) async fn scan<T>(
        &mut self,
        files: impl IntoIterator<Item = StateFile>,
        mut visit: impl FnMut(StateFile, Content) -> ControlFlow<T>,
    ) -> Result<Option<T>, ReadError> {
        let folder = self.folder;
        let reads = stream::iter(files).map(async |file| (file, read(folder, file).await));
        let mut reads = reads.buffered(AT_ONCE);

        while let Some((file, content)) = reads.next().await {
            match content {
                Ok(Some(content)) => {
                    if let ControlFlow::Break(found) = visit(file, content) {
                        return Ok(Some(found));
                    }
                }
                Ok(None) => {}
                Err(error @ ReadError::Damaged { .. }) => drop(self.damaged.insert(error.to_string())),
                Err(error) => return Err(error),
            }
        }
        Ok(None)
    }
}

async fn read(folder: &ClusterFolder, file: StateFile) -> Result<Option<Content>, ReadError> {
    Ok(match file.writer {
        Writer::Catalog => folder.read_state(&file).await?.map(Content::Catalog),
        Writer::Broker(_) => folder.read_state(&file).await?.map(Content::Broker),
    })
}

/// Breaks a scan once a condition holds.
pub(crate) fn until(is_done: bool) -> ControlFlow<()> {
    if is_done { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
}
