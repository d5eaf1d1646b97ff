//! JSON Schema. Its payloads are JSON already, so the schema is compiled only to check what is sent.

mod patterns;

use std::collections::{BTreeMap, BTreeSet};

use boon::{Compiler, Draft, ErrorKind, InstanceToken, SchemaIndex, Schemas, UrlLoader, ValidationError};
use serde::de::IgnoredAny;
use serde_json::Value;

use crate::error::Error;
use crate::source::Source;

/// The base of relative references in a schema without `$id`.
const ROOT_URL: &str = "registry:///";

pub(crate) fn decode(payload: &[u8]) -> Result<String, Error> {
    let text = std::str::from_utf8(payload).map_err(Error::record)?;
    serde_json::from_str::<IgnoredAny>(text).map_err(Error::record)?;
    // Within strings, line breaks are escaped.
    Ok(text.trim().replace(['\n', '\r'], " "))
}

pub(crate) struct Validator {
    schemas: Schemas,
    root: SchemaIndex,
    /// The patterns that are not checked.
    pub(crate) skipped_patterns: BTreeSet<String>,
}

impl Validator {
    pub(crate) fn compile(source: &Source) -> Result<Self, Error> {
        let parse = |text: &str| serde_json::from_str(text).map_err(Error::schema);
        let mut root = parse(&source.text)?;
        let mut references = BTreeMap::new();
        for (name, text) in &source.references {
            references.insert(name.clone(), parse(text)?);
        }

        let mut documents: Vec<&mut Value> = references.values_mut().chain([&mut root]).collect();
        let skipped_patterns = patterns::remove_unsupported(&mut documents);

        let mut compiler = Compiler::new();
        // As in Confluent's registry.
        compiler.set_default_draft(Draft::V7);
        compiler.use_loader(Box::new(References(references)));

        let invalid = |why: boon::CompileError| Error::schema(format_args!("{why:#}"));
        let mut schemas = Schemas::new();
        compiler.add_resource(ROOT_URL, root).map_err(invalid)?;
        let root = compiler.compile(ROOT_URL, &mut schemas).map_err(invalid)?;
        Ok(Self { schemas, root, skipped_patterns })
    }

    pub(crate) fn check(&self, json: &Value) -> Result<(), Error> {
        self.schemas.validate(json, self.root).map_err(|error| {
            let ValidationError { instance_location, kind, .. } = deepest(&error);
            let named = match kind {
                ErrorKind::Required { want } => {
                    want.first().map(|name| Error::mismatch("it is missing").in_field(name))
                }
                _ => None,
            };
            let within = |error: Error, token: &InstanceToken<'_>| match token {
                InstanceToken::Prop(name) => error.in_field(name),
                InstanceToken::Item(index) => error.in_item(*index),
            };
            instance_location.tokens.iter().rev().fold(named.unwrap_or_else(|| Error::mismatch(kind)), within)
        })
    }
}

/// Of several alternatives, the one that fits furthest is most likely meant.
fn deepest<'e, 's, 'v>(error: &'e ValidationError<'s, 'v>) -> &'e ValidationError<'s, 'v> {
    let rank = |cause: &&ValidationError<'_, '_>| {
        (cause.instance_location.tokens.len(), !matches!(cause.kind, ErrorKind::Type { .. }))
    };
    error.causes.iter().rev().map(deepest).max_by_key(rank).unwrap_or(error)
}

/// Resolves `$ref` to the schema's references, and never to a file or another server.
struct References(BTreeMap<String, Value>);

impl UrlLoader for References {
    fn load(&self, url: &str) -> Result<Value, Box<dyn std::error::Error>> {
        let is_meant =
            |name: &str| url == name || url.ends_with(&format!("/{}", name.trim_start_matches(['.', '/'])));
        let found = self.0.iter().filter(|(name, _)| is_meant(name)).max_by_key(|(name, _)| name.len());
        Ok(found.ok_or("it is not among the schema's references")?.1.clone())
    }
}
