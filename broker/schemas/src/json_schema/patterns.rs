//! Removes the patterns that the validator cannot check, such as those with a lookahead or a backreference.
//!
//! Without a pattern, a subschema accepts more values. That must never make the whole schema refuse a valid record, as it would
//! within `not`, `if` or `oneOf`. So those keywords are weakened too, wherever they may depend on a removed pattern.

use std::collections::BTreeSet;

use boon::{Compiler, Draft, Schemas};
use serde_json::{Map, Value as Json, json};

/// The keywords whose members are subschemas under names that the user has chosen.
const NAMED_SUBSCHEMAS: [&str; 6] =
    ["properties", "patternProperties", "definitions", "$defs", "dependencies", "dependentSchemas"];
/// The keywords that contain data, and no subschema.
const DATA: [&str; 4] = ["const", "enum", "default", "examples"];
const REFERENCES: [&str; 3] = ["$ref", "$dynamicRef", "$recursiveRef"];

/// Returns the patterns that it has removed from a schema and its references.
pub(super) fn remove_unsupported(documents: &mut [&mut Json]) -> BTreeSet<String> {
    let mut unsupported = BTreeSet::new();

    for document in documents.iter_mut() {
        visit(document, &mut |schema, _| {
            let names = schema.get("patternProperties").and_then(Json::as_object).into_iter().flatten();
            let patterns =
                names.map(|(name, _)| name.as_str()).chain(schema.get("pattern").and_then(Json::as_str));

            unsupported.extend(patterns.filter(|pattern| !is_supported(pattern)).map(str::to_owned));
            false
        });
    }

    if !unsupported.is_empty() {
        for document in documents {
            visit(document, &mut |schema, changed| weaken(schema, changed, &unsupported));
        }
    }
    unsupported
}

fn is_supported(pattern: &str) -> bool {
    let url = "registry:///pattern";
    let mut compiler = Compiler::new();
    compiler.set_default_draft(Draft::V7);

    compiler.add_resource(url, json!({"pattern": pattern})).is_ok()
        && compiler.compile(url, &mut Schemas::new()).is_ok()
}

/// Gets a schema, and its keywords whose subschemas may accept more than before. Returns whether the schema itself may.
type Visitor<'v> = dyn FnMut(&mut Map<String, Json>, &[String]) -> bool + 'v;

/// Calls the visitor for each subschema of `json`, from the innermost outwards.
fn visit(json: &mut Json, visitor: &mut Visitor<'_>) -> bool {
    let schema = match json {
        Json::Array(schemas) => return visit_all(schemas.iter_mut(), visitor),
        Json::Object(schema) => schema,
        _ => return false,
    };

    let mut changed = Vec::new();
    for (keyword, value) in schema.iter_mut().filter(|(keyword, _)| !DATA.contains(&keyword.as_str())) {
        let has_changed = match value {
            Json::Object(named) if NAMED_SUBSCHEMAS.contains(&keyword.as_str()) => {
                visit_all(named.values_mut(), visitor)
            }
            _ => visit(value, visitor),
        };
        changed.extend(has_changed.then(|| keyword.clone()));
    }
    visitor(schema, &changed)
}

fn visit_all<'j>(schemas: impl Iterator<Item = &'j mut Json>, visitor: &mut Visitor<'_>) -> bool {
    schemas.fold(false, |has_changed, schema| visit(schema, visitor) | has_changed)
}

fn weaken(schema: &mut Map<String, Json>, changed: &[String], unsupported: &BTreeSet<String>) -> bool {
    // The target of a reference may contain a removed pattern.
    let mut has_changed =
        !changed.is_empty() || REFERENCES.iter().any(|keyword| schema.contains_key(*keyword));

    if schema.get("pattern").and_then(Json::as_str).is_some_and(|pattern| unsupported.contains(pattern)) {
        schema.remove("pattern");
        has_changed = true;
    }

    if let Some(Json::Object(by_pattern)) = schema.get_mut("patternProperties")
        && by_pattern.keys().any(|pattern| unsupported.contains(pattern))
    {
        by_pattern.retain(|pattern, _| !unsupported.contains(pattern));
        // Any property may be one of those that the pattern allowed.
        schema.insert("additionalProperties".to_owned(), true.into());
        has_changed = true;
    }

    for keyword in changed {
        match keyword.as_str() {
            "not" | "if" => drop(schema.remove(keyword)),
            "contains" => drop(schema.remove("maxContains")),
            "oneOf" => {
                let alternatives = schema.remove("oneOf").unwrap_or_default();
                schema.entry("anyOf").or_insert(alternatives);
            }
            _ => {}
        }
    }

    // A removed condition no longer evaluates the members that it has covered.
    if has_changed {
        schema
            .retain(|keyword, _| !["unevaluatedProperties", "unevaluatedItems"].contains(&keyword.as_str()));
    }
    has_changed
}
