//! The full names of Avro types, as Java's parser forms and accepts them.

use apache_avro::validator::{
    EnumSymbolNameValidator, RecordFieldNameValidator, SchemaNameValidator, SchemaNamespaceValidator,
};
use apache_avro::{AvroResult, validator};

/// Stands for the empty namespace. The library would move a type without a namespace into that of the enclosing record.
const NO_NAMESPACE: &str = "(none)";

/// The name that the library gets for a type. A name with a dot contains its own namespace.
pub(super) fn full_name(name: &str, namespace: &str) -> String {
    let (namespace, name) = name.rsplit_once('.').unwrap_or((namespace, name));
    let namespace = if namespace.is_empty() { NO_NAMESPACE } else { namespace };

    format!("{namespace}.{name}")
}

/// The namespace and the short name of a [`full_name`].
pub(super) fn split(full_name: &str) -> (&str, &str) {
    full_name.rsplit_once('.').unwrap_or((NO_NAMESPACE, full_name))
}

/// A [`full_name`] as the schema has it.
pub(super) fn shown(full_name: &str) -> &str {
    match split(full_name) {
        (NO_NAMESPACE, name) => name,
        _ => full_name,
    }
}

/// Turns off the library's checks of names, for the whole process. Calls after the first have no effect.
pub(super) fn accept_any() {
    let _ = validator::set_schema_name_validator(Box::new(AnyName));
    let _ = validator::set_schema_namespace_validator(Box::new(AnyName));
    let _ = validator::set_enum_symbol_name_validator(Box::new(AnyName));
    let _ = validator::set_record_field_name_validator(Box::new(AnyName));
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
