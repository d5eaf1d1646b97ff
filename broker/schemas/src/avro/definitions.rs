//! Merges a schema and its references into one schema that `apache-avro` accepts.
//!
//! Registries accept what Java's parser accepts, and the library is stricter. So names are resolved here, by Java's rules, and
//! the library gets only the attributes that affect the bytes or the JSON.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Map, Value as Json, json};

use super::names::{full_name, shown, split};
use crate::error::Error;
use crate::source::Source;

/// The attribute that a field's `default` moves to. A default is checked only when it is used.
pub(super) const DEFAULT: &str = "unchecked-default";
/// The depth of the merged schema. The library recurses once for each level.
const MAX_TYPE_DEPTH: usize = 400;
const PRIMITIVES: [&str; 8] = ["null", "boolean", "int", "long", "float", "double", "bytes", "string"];

/// What a merged schema is for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum View {
    /// Decides the JSON form of each value.
    Logical,
    /// Reads and writes the same bytes, but treats strings and logical types as plain bytes and numbers. The library would
    /// refuse a whole record because of one string that is not UTF-8, or one empty decimal.
    Physical,
}

/// The named types of a schema and its references. A definition refers to other named types only by their full names.
#[derive(Default)]
pub(super) struct Definitions {
    root: Json,
    by_name: BTreeMap<String, Json>,
    /// Includes the records whose fields are still being read.
    declared: BTreeSet<String>,
}

impl Definitions {
    pub(super) fn of(source: &Source) -> Result<Self, Error> {
        let mut definitions = Self::default();

        // The schema itself is the last text.
        for text in source.texts() {
            let typ = serde_json::from_str(text).map_err(Error::schema)?;
            definitions.root = definitions.flatten(&typ, "")?;
        }
        Ok(definitions)
    }

    /// Returns one schema, in which each named type is defined where it is first used.
    pub(super) fn merged(&self, view: View) -> Result<Json, Error> {
        let mut root = self.root.clone();
        Merge { by_name: &self.by_name, view, defined: BTreeSet::new() }.expand(&mut root, 0)?;
        Ok(root)
    }

    /// Moves the definitions within `typ` to `by_name`, and returns what remains of it.
    fn flatten(&mut self, typ: &Json, namespace: &str) -> Result<Json, Error> {
        let object = match typ {
            Json::String(name) if PRIMITIVES.contains(&name.as_str()) => return Ok(typ.clone()),
            Json::String(name) => return Ok(self.resolve(name, namespace).into()),
            Json::Array(branches) => return branches.iter().map(|it| self.flatten(it, namespace)).collect(),
            Json::Object(object) => object,
            other => return Err(Error::schema(format!("expected a type, found {other}"))),
        };

        match typ["type"].as_str() {
            Some("record" | "error" | "enum" | "fixed") => self.define(typ, namespace),
            Some("array") => Ok(json!({"type": "array", "items": self.flatten(&typ["items"], namespace)?})),
            Some("map") => Ok(json!({"type": "map", "values": self.flatten(&typ["values"], namespace)?})),
            Some(name) if PRIMITIVES.contains(&name) => Ok(with_logical_type(json!({"type": name}), object)),
            _ => self.flatten(&typ["type"], namespace),
        }
    }

    /// A short name means the type in the enclosing namespace, or else the type without a namespace.
    fn resolve(&self, name: &str, enclosing: &str) -> String {
        let nearest = full_name(name, enclosing);
        let global = full_name(name, "");

        if !self.declared.contains(&nearest) && self.declared.contains(&global) { global } else { nearest }
    }

    fn define(&mut self, typ: &Json, enclosing: &str) -> Result<Json, Error> {
        let name =
            typ["name"].as_str().ok_or_else(|| Error::schema("a record, enum or fixed has no name"))?;
        let name = full_name(name, typ["namespace"].as_str().unwrap_or(enclosing));
        self.declared.insert(name.clone());

        let definition = match (typ["type"].as_str(), typ.as_object()) {
            (Some("enum"), _) => json!({"type": "enum", "name": name, "symbols": typ["symbols"]}),
            (Some("fixed"), Some(object)) => {
                with_logical_type(json!({"type": "fixed", "name": name, "size": typ["size"]}), object)
            }
            _ => json!({"type": "record", "name": name, "fields": self.fields(typ, &name)?}),
        };

        // Confluent's registry repeats a definition from a reference in the schema that uses it.
        let layout = without_defaults(definition.clone());
        match self.by_name.insert(name.clone(), definition).map(without_defaults) {
            Some(earlier) if earlier != layout => {
                Err(Error::schema(format!("the type {} has two different definitions", shown(&name))))
            }
            _ => Ok(name.into()),
        }
    }

    fn fields(&mut self, record: &Json, name: &str) -> Result<Vec<Json>, Error> {
        let missing = || Error::schema(format!("the record {} has no list of fields", shown(name)));
        let (namespace, _) = split(name);
        let mut fields = Vec::new();

        for field in record["fields"].as_array().ok_or_else(missing)? {
            let mut flat = json!({"name": field["name"], "type": self.flatten(&field["type"], namespace)?});
            if let Some(default) = field.get("default") {
                flat[DEFAULT] = default.clone();
            }
            fields.push(flat);
        }
        Ok(fields)
    }
}

/// Copies the logical type of `original`, if it has a JSON form of its own. A `uuid` in a string is shown as that string,
/// whatever it contains, and a `duration` as its bytes.
fn with_logical_type(mut typ: Json, original: &Map<String, Json>) -> Json {
    let has_form = match original.get("logicalType").and_then(Json::as_str) {
        None | Some("duration") => false,
        Some("uuid") => typ["type"] == "fixed",
        Some(_) => typ["type"] != "string",
    };
    if !has_form {
        return if typ["type"] == "fixed" { typ } else { typ["type"].take() };
    }

    for key in ["logicalType", "precision", "scale"] {
        if let Some(value) = original.get(key) {
            typ[key] = value.clone();
        }
    }
    typ
}

fn without_defaults(mut definition: Json) -> Json {
    let fields = definition.get_mut("fields").and_then(Json::as_array_mut);
    for field in fields.into_iter().flatten().filter_map(Json::as_object_mut) {
        field.remove(DEFAULT);
    }
    definition
}

struct Merge<'d> {
    by_name: &'d BTreeMap<String, Json>,
    view: View,
    defined: BTreeSet<String>,
}

impl Merge<'_> {
    fn expand(&mut self, typ: &mut Json, depth: usize) -> Result<(), Error> {
        if depth > MAX_TYPE_DEPTH {
            return Err(Error::schema(format!(
                "its types are nested more than {MAX_TYPE_DEPTH} levels deep"
            )));
        }

        if let Json::String(name) = typ
            && !PRIMITIVES.contains(&name.as_str())
            && self.defined.insert(name.clone())
        {
            let undefined = || Error::schema(format!("the type {} is not defined", shown(name)));
            *typ = self.by_name.get(name).ok_or_else(undefined)?.clone();
        }

        match typ {
            Json::String(name) if name == "string" && self.view == View::Physical => *typ = "bytes".into(),
            Json::Array(branches) => {
                // A union may contain bytes only once, so a string beside them stays a string.
                let has_bytes = branches.iter().any(|branch| branch == "bytes" || branch["type"] == "bytes");
                for branch in branches.iter_mut().filter(|branch| !has_bytes || **branch != "string") {
                    self.expand(branch, depth + 1)?;
                }
            }
            Json::Object(object) => self.expand_members(object, depth + 1)?,
            _ => {}
        }
        Ok(())
    }

    fn expand_members(&mut self, object: &mut Map<String, Json>, depth: usize) -> Result<(), Error> {
        if self.view == View::Physical && object.get("logicalType").is_some_and(|name| name != "big-decimal")
        {
            object.remove("logicalType");
        }

        for (key, member) in object {
            match (key.as_str(), member) {
                ("items" | "values", inner) => self.expand(inner, depth)?,
                ("fields", Json::Array(fields)) => {
                    fields.iter_mut().try_for_each(|field| self.expand(&mut field["type"], depth))?;
                }
                _ => {}
            }
        }
        Ok(())
    }
}
