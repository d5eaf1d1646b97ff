//! Compiles a schema and its imports into descriptors that `prost-reflect` accepts.
//!
//! The library makes protoc's checks, many of which Java's deserializer does not make: for example, that no two enums of a
//! package have a value of the same name. So each file is reduced to the layout of its bytes, in proto2, which has fewer rules.
//! The rest goes into [`Notes`].

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use prost_reflect::FileDescriptor;
use prost_reflect::prost::Message;
use prost_reflect::prost_types::field_descriptor_proto::{Label, Type};
use prost_reflect::prost_types::{
    DescriptorProto, EnumDescriptorProto, EnumValueDescriptorProto, FieldDescriptorProto, FieldOptions,
    FileDescriptorProto, MessageOptions, UninterpretedOption,
};
use protox::file::{File, FileResolver, GoogleFileResolver};

use super::{known, text};
use crate::error::Error;
use crate::source::Source;

/// The name of the schema's own file, which the registry does not keep.
const ROOT: &str = "(schema)";

/// The names and numbers of an enum, in the order of the schema. A number may have several names.
pub(super) type EnumValues = Arc<[(String, i32)]>;

/// What the reduced descriptors no longer say. Types and fields are identified by their full names.
#[derive(Default)]
pub(super) struct Notes {
    pub(super) proto3_files: BTreeSet<String>,
    /// The descriptors have these strings as bytes, so that one invalid string does not hide its record.
    pub(super) strings: BTreeSet<String>,
    /// The other name that a field may have in JSON, if the schema sets one.
    pub(super) json_names: BTreeMap<String, String>,
    pub(super) enum_values: BTreeMap<String, EnumValues>,
    /// The messages that the compiler has made for a `map<>` or a group. The registry's text does not declare them.
    pub(super) undeclared: BTreeSet<String>,
    missing_imports: Vec<String>,
}

pub(super) fn compile(source: &Source) -> Result<(FileDescriptor, Notes), Error> {
    let texts = source.references.iter().cloned().chain([(ROOT.to_owned(), source.text.clone())]).collect();
    let shared = Rc::new(RefCell::new(Notes::default()));
    let mut compiler = protox::Compiler::with_file_resolver(Files { texts, notes: shared.clone() });

    let failure = compiler.open_file(ROOT).err();
    let notes = shared.take();

    // Only the debug form of the error has the line.
    match (failure, notes.missing_imports.first()) {
        (Some(why), Some(name)) => {
            Err(Error::schema(format!("{why:?}; the import '{name}' has no reference")))
        }
        (Some(why), None) => Err(Error::schema(format!("{why:?}"))),
        (None, _) => {
            let file = compiler.descriptor_pool().get_file_by_name(ROOT);
            Ok((file.ok_or_else(|| Error::schema("it is empty"))?, notes))
        }
    }
}

/// Resolves imports to the schema's references and the well-known types, and never to a file on disk.
struct Files {
    texts: BTreeMap<String, String>,
    notes: Rc<RefCell<Notes>>,
}

impl FileResolver for Files {
    fn open_file(&self, name: &str) -> Result<File, protox::Error> {
        let notes = &mut *self.notes.borrow_mut();
        let text = self.texts.get(name).cloned().or_else(|| known::source(name));
        let mut is_from_text = false;

        let mut file = match (GoogleFileResolver::new().open_file(name), text) {
            (Ok(file), _) => file.file_descriptor_proto().clone(),
            // Some serializers register a descriptor in base64, and some registries return it like that.
            (_, Some(text)) => match STANDARD.decode(text.trim()) {
                Ok(bytes) => FileDescriptorProto::decode(&bytes[..]).map_err(protox::Error::new)?,
                Err(_) => {
                    is_from_text = true;
                    File::from_source(name, &text::simplify(&text))?.file_descriptor_proto().clone()
                }
            },
            // The import may have defined only options. If the schema needs one of its types, that is an error.
            (_, None) => {
                notes.missing_imports.push(name.to_owned());
                FileDescriptorProto::default()
            }
        };

        file.name = Some(name.to_owned());
        Reducer { is_proto3: file.syntax() == "proto3", is_from_text, notes }.file(&mut file);
        Ok(File::from_file_descriptor_proto(file))
    }
}

struct Reducer<'n> {
    is_proto3: bool,
    is_from_text: bool,
    notes: &'n mut Notes,
}

impl Reducer<'_> {
    fn file(&mut self, file: &mut FileDescriptorProto) {
        if self.is_proto3 {
            self.notes.proto3_files.insert(file.name().to_owned());
            file.syntax = None;
        }
        file.options = None;
        file.source_code_info = None;
        file.service.clear();

        // Each import counts once, and shows its own imports too.
        file.dependency.sort();
        file.dependency.dedup();
        file.public_dependency = (0..).take(file.dependency.len()).collect();
        file.weak_dependency.clear();

        let package = file.package().to_owned();
        self.extensions(&mut file.extension, &package);
        file.enum_type.iter_mut().for_each(|inner| self.enumeration(inner, &package));
        file.message_type.iter_mut().for_each(|inner| self.message(inner, &package));
    }

    fn message(&mut self, message: &mut DescriptorProto, scope: &str) {
        let name = within(scope, message.name());
        let options = message.options.take().unwrap_or_default();

        // The parser sets `map_entry` for a `map<>`, and leaves the option uninterpreted where the text has it.
        let is_entry = options.map_entry.or_else(|| flag(&options.uninterpreted_option)) == Some(true)
            && has_key_and_value(message);
        if is_entry {
            message.options = Some(MessageOptions { map_entry: Some(true), ..MessageOptions::default() });
        }
        if self.is_from_text {
            let groups = message.field.iter().filter(|field| field.r#type() == Type::Group);
            self.notes.undeclared.extend(groups.map(|field| within(&name, field.type_name())));
            self.notes.undeclared.extend(options.map_entry.map(|_| name.clone()));
        }

        message.reserved_name.clear();
        message.reserved_range.clear();
        message.extension_range.iter_mut().for_each(|range| range.options = None);
        message.oneof_decl.iter_mut().for_each(|oneof| oneof.options = None);

        for field in &mut message.field {
            self.field(field, &name, is_entry && field.number() == 1);
        }
        self.extensions(&mut message.extension, &name);
        message.enum_type.iter_mut().for_each(|inner| self.enumeration(inner, &name));
        message.nested_type.iter_mut().for_each(|inner| self.message(inner, &name));
    }

    /// Removes the definitions of custom options.
    fn extensions(&mut self, extensions: &mut Vec<FieldDescriptorProto>, scope: &str) {
        extensions.retain(|field| !field.extendee().trim_start_matches('.').starts_with("google.protobuf."));
        extensions.iter_mut().for_each(|field| self.field(field, scope, false));
    }

    fn field(&mut self, field: &mut FieldDescriptorProto, scope: &str, is_map_key: bool) {
        let name = within(scope, field.name());

        if field.r#type() == Type::String && !is_map_key {
            field.set_type(Type::Bytes);
            self.notes.strings.insert(name.clone());
        }

        let options = field.options.take().unwrap_or_default();
        let packed = options.packed.or_else(|| flag(&options.uninterpreted_option)).unwrap_or(self.is_proto3);
        field.options = packed.then(|| FieldOptions { packed: Some(true), ..FieldOptions::default() });

        // Two fields may share a JSON name, such as `tx_id` and `txId`.
        if let Some(json_name) = field.json_name.replace(field.name().to_owned()) {
            self.notes.json_names.insert(name, json_name);
        }
        field.default_value = None;
        field.proto3_optional = None;
    }

    /// Leaves only the number of the default, under a name that nothing else can have.
    fn enumeration(&mut self, enumeration: &mut EnumDescriptorProto, scope: &str) {
        let values: EnumValues =
            enumeration.value.iter().map(|it| (it.name().to_owned(), it.number())).collect();
        let default = EnumValueDescriptorProto {
            name: Some(format!("{}(default)", enumeration.name())),
            number: Some(values.first().filter(|_| !self.is_proto3).map_or(0, |(_, number)| *number)),
            options: None,
        };

        self.notes.enum_values.insert(within(scope, enumeration.name()), values);
        *enumeration =
            EnumDescriptorProto { name: enumeration.name.take(), value: vec![default], ..Default::default() };
    }
}

fn within(scope: &str, name: &str) -> String {
    if scope.is_empty() { name.to_owned() } else { format!("{scope}.{name}") }
}

/// The value of `packed` or `map_entry`, which are the only options that `text` leaves to be interpreted.
fn flag(options: &[UninterpretedOption]) -> Option<bool> {
    options.last().map(|option| option.identifier_value() == "true")
}

/// The library panics on the entry of a map that has another form.
fn has_key_and_value(message: &DescriptorProto) -> bool {
    let field =
        |number| message.field.iter().find(|it| it.number() == number && it.label() != Label::Repeated);
    let is_key = |key: &FieldDescriptorProto| {
        key.type_name().is_empty()
            && ![Type::Double, Type::Float, Type::Bytes, Type::Group, Type::Message, Type::Enum]
                .contains(&key.r#type())
    };

    message.field.len() == 2 && field(1).is_some_and(is_key) && field(2).is_some()
}
