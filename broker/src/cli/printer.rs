//! Prints the records of `flotilla consume` as its flags say.

use std::collections::BTreeSet;
use std::io::{self, IsTerminal, Write};

use broker_core::record::Content;
use broker_schemas::{DecodedRecord, Decoder};
use flotilla_ops::note;

use super::args::ConsumeArgs;
use super::failure::{Failure, printable};
use super::format::{Format, write_json};

/// How many different reasons for an undecoded record it tells.
const MAX_WARNINGS: usize = 10;

pub(super) struct Printer<'a> {
    topic: &'a str,
    /// `None` for JSON.
    format: Option<Format>,
    is_terminal: bool,
    decoder: Option<Decoder>,
    /// The reasons that it has told.
    warned: BTreeSet<String>,
}

impl<'a> Printer<'a> {
    pub(super) fn new(args: &'a ConsumeArgs) -> Result<Self, Failure> {
        let format = (!args.at.json).then(|| args.format.clone().unwrap_or_default());
        let registry = if args.raw { None } else { args.schemas.load_for_command().map_err(Failure::new)? };
        let (is_terminal, decoder) = (io::stdout().is_terminal(), registry.map(Decoder::new));
        Ok(Self { topic: &args.topic, format, is_terminal, decoder, warned: BTreeSet::new() })
    }

    pub(super) fn print(&mut self, out: &mut impl Write, partition: i32, record: &Content) -> io::Result<()> {
        let decoded = self.decode(partition, record);
        match &self.format {
            Some(format) => format.write(out, self.is_terminal, (self.topic, partition), record, &decoded),
            None => write_json(out, partition, record, &decoded),
        }
    }

    fn decode(&mut self, partition: i32, record: &Content) -> DecodedRecord {
        let Some(decoder) = &mut self.decoder else { return DecodedRecord::default() };
        let (has_key, has_value) = self.format.as_ref().map_or((true, true), Format::parts);
        let key = record.key.as_deref().filter(|_| has_key);
        let value = record.value.as_deref().filter(|_| has_value);
        let decoded = decoder.decode(key, value, record.headers());

        for (part, why) in decoded.parts().filter_map(|(part, it)| Some((part, it.json.as_ref().err()?))) {
            if self.warned.len() < MAX_WARNINGS && self.warned.insert(why.to_string()) {
                let (offset, why) = (record.offset.as_i64(), printable(&why.to_string()));
                note!(
                    "Warning: partition {partition}, offset {offset}: the {part} is printed as bytes, because {why}"
                );
                if self.warned.len() == MAX_WARNINGS {
                    note!(
                        "Warning: further decoding errors are not shown. With --json, each record includes its error."
                    );
                }
            }
        }
        decoded
    }
}
