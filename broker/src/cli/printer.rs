//! Prints the records of `flotilla consume` as its flags say.

use std::io::{self, IsTerminal, Write};

use broker_core::record::Content;

use super::args::ConsumeArgs;
use super::format::{Format, write_json};

pub(super) struct Printer<'a> {
    topic: &'a str,
    /// `None` for JSON.
    format: Option<Format>,
    is_terminal: bool,
}

impl<'a> Printer<'a> {
    pub(super) fn new(args: &'a ConsumeArgs) -> Self {
        let format = (!args.at.json).then(|| args.format.clone().unwrap_or_default());
        Self { topic: &args.topic, format, is_terminal: io::stdout().is_terminal() }
    }

    pub(super) fn print(&self, out: &mut impl Write, partition: i32, record: &Content) -> io::Result<()> {
        match &self.format {
            Some(format) => format.write(out, self.is_terminal, (self.topic, partition), record),
            None => write_json(out, partition, record),
        }
    }
}
