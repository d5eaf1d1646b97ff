//! Parses schemas without the checks that `apache-avro` makes and registries or other implementations do not.

use apache_avro::validator::{
    EnumSymbolNameValidator, RecordFieldNameValidator, SchemaNameValidator, SchemaNamespaceValidator,
};
use apache_avro::{AvroResult, Schema as Type, validator};
use serde_json::Value as Json;

use crate::error::Error;
use crate::source::Source;

/// The attribute that a field's `default` moves to. It is checked when it is used.
pub(super) const DEFAULT: &str = "unchecked-default";

/// The schema, and the types of its references.
pub(super) fn parse(source: &Source) -> Result<(Type, Vec<Type>), Error> {
    // These hold for the whole process, and fail if they are set already.
    let _ = validator::set_schema_name_validator(Box::new(AnyName));
    let _ = validator::set_schema_namespace_validator(Box::new(AnyName));
    let _ = validator::set_enum_symbol_name_validator(Box::new(AnyName));
    let _ = validator::set_record_field_name_validator(Box::new(AnyName));
    let mut references = Vec::new();
    for (_, text) in &source.references {
        // Two schemas can refer to a third by different names.
        let text = relaxed(text)?;
        if !references.contains(&text) {
            references.push(text);
        }
    }
    Type::parse_str_with_list(&relaxed(&source.text)?, references).map_err(Error::schema)
}

fn relaxed(text: &str) -> Result<String, Error> {
    let mut typ = serde_json::from_str(text).map_err(Error::schema)?;
    relax(&mut typ);
    Ok(typ.to_string())
}

/// A `uuid` in a string may then have any form, and a `duration` is its bytes.
fn relax(typ: &mut Json) {
    match typ {
        Json::Array(types) => types.iter_mut().for_each(relax),
        Json::Object(object) => {
            object.retain(|key, _| !["doc", "aliases", "order"].contains(&key.as_str()));
            if object.get("logicalType").is_some_and(|name| name == "duration")
                || object.get("type").is_some_and(|name| name == "string")
            {
                object.remove("logicalType");
            }
            if let Some(default) = object.remove("default") {
                object.insert(DEFAULT.to_owned(), default);
            }
            for key in ["type", "fields", "items", "values"] {
                object.get_mut(key).into_iter().for_each(relax);
            }
        }
        _ => {}
    }
}

/// Java accepts letters of any script, and long accepted any namespace, such as Debezium's `db-1.public`.
struct AnyName;

impl SchemaNameValidator for AnyName {
    /// Returns where the name begins, after its namespace.
    fn validate(&self, full_name: &str) -> AvroResult<usize> {
        Ok(full_name.rfind('.').map_or(0, |dot| dot + 1))
    }
}

impl SchemaNamespaceValidator for AnyName {
    fn validate(&self, _: &str) -> AvroResult<()> {
        Ok(())
    }
}

impl EnumSymbolNameValidator for AnyName {
    fn validate(&self, _: &str) -> AvroResult<()> {
        Ok(())
    }
}

impl RecordFieldNameValidator for AnyName {
    fn validate(&self, _: &str) -> AvroResult<()> {
        Ok(())
    }
}
