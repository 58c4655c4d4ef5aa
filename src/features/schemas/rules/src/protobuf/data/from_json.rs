//! Encodes JSON as a message. It accepts Protobuf's own JSON, and all that [`to_json`](super::to_json) prints. Like
//! Google's libraries, it writes the fields in the order of their numbers.
//!
//! The bytes of a key choose its partition, so a value must get the same bytes in all releases.

use super::scalars::{self, Key, unexpected};
use super::types::{Field, Message, Shape, Types};
use super::well_known::{Form, JsonType, Time, mask_paths};
use super::wire::{Item, default_of, put, take_item};
use super::{TYPE_URL, UNKNOWN};
use crate::data::{BYTES_OF_STEP, Fault, MAX_DEPTH, Members, Part, Steps, members};
use crate::shortened;
use prost::encoding::WireType;
use prost_reflect::Kind;
use serde_json::value::RawValue;
use std::collections::BTreeMap;

pub(super) fn parse(
    types: &Types,
    message: usize,
    part: Part,
    text: &str,
    steps: &mut Steps,
) -> Result<Vec<u8>, Fault> {
    let json: &RawValue =
        serde_json::from_str(text).map_err(|error| Fault::new(format!("it is not JSON: {error}")))?;
    Parser { types, part, steps }.message(&types[message], json.get(), 0)
}

struct Parser<'a> {
    types: &'a Types,
    part: Part,
    steps: &'a mut Steps,
}

impl Parser<'_> {
    fn message(&mut self, message: &Message, json: &str, depth: usize) -> Result<Vec<u8>, Fault> {
        check_depth(depth)?;
        // Each level reads the text again.
        self.steps.spend(4 + json.len() / BYTES_OF_STEP)?;
        let json_type = JsonType::of(json);
        match message.form {
            Form::Value => self.field(&message.fields[json_type as usize], json, depth),
            Form::Collection => self.field(&message.fields[0], json, depth),
            Form::Any => self.any(message, object(json)?, depth),
            _ if json_type == JsonType::Object => self.members(message, object(json)?, depth),
            Form::Wrapper => self.field(&message.fields[0], json, depth),
            Form::Time(form) => time(message, form, json).ok_or_else(|| unexpected(form.expected(), json)),
            Form::FieldMask => {
                field_mask(message, json).ok_or_else(|| unexpected("paths in camel case, with commas", json))
            }
            Form::Object | Form::Empty => {
                Err(unexpected(&format!("an object for {}", message.descriptor.full_name()), json))
            }
        }
    }

    fn members(
        &mut self,
        message: &Message,
        mut object: Members<'_>,
        depth: usize,
    ) -> Result<Vec<u8>, Fault> {
        let unknown = object.remove(UNKNOWN);
        let mut given = by_place(message, &object)?;
        given.retain(|place, json| *json != "null" || self.can_hold_null(&message.fields[*place]));
        check_oneofs(given.keys().map(|place| &message.fields[*place]))?;
        let mut out = Vec::new();
        for (place, json) in &given {
            let field = &message.fields[*place];
            out.extend(self.field(field, json, depth).map_err(|fault| fault.in_field(&field.name))?);
        }
        message.check_required(|place| given.contains_key(&place))?;
        if let Some(json) = unknown {
            out.extend(self.unknown_fields(message, json)?);
        }
        Ok(out)
    }

    /// For other fields, null means that they are not set.
    fn can_hold_null(&self, field: &Field) -> bool {
        let is_value = field.message.is_some_and(|inner| self.types[inner].form == Form::Value);
        !field.is_repeated() && (is_value || scalars::is_null(&field.kind))
    }

    /// The bytes must not have a field of the schema, because it would replace the value that the JSON shows.
    fn unknown_fields(&mut self, message: &Message, json: &str) -> Result<Vec<u8>, Fault> {
        let bytes = unknown_bytes(json)?;
        let mut rest = &bytes[..];
        while !rest.is_empty() {
            let item = take_item(message, &mut rest, self.steps).map_err(|fault| fault.in_field(UNKNOWN))?;
            if let Item::One(value) | Item::Packed(value) = item {
                let name = &message.fields[value.place].name;
                return Err(Fault::new(format!("it has the field {name} of this schema")).in_field(UNKNOWN));
            }
        }
        Ok(bytes)
    }

    /// All values of a field, with their keys.
    fn field(&mut self, field: &Field, json: &str, depth: usize) -> Result<Vec<u8>, Fault> {
        match field.shape {
            Shape::Implicit | Shape::Optional | Shape::Required => {
                Ok(with_key(field, &self.value(field, json, depth)?))
            }
            Shape::List { is_packed } => self.list(field, is_packed, json, depth),
            Shape::Map { entry } => self.map(field, &self.types[entry], json, depth + 1),
        }
    }

    /// One value, without its key.
    fn value(&mut self, field: &Field, json: &str, depth: usize) -> Result<Vec<u8>, Fault> {
        self.steps.spend(4)?;
        match field.message {
            Some(inner) => self.message(&self.types[inner], json, depth + 1),
            None => scalars::parse(field, json),
        }
    }

    fn list(&mut self, field: &Field, is_packed: bool, json: &str, depth: usize) -> Result<Vec<u8>, Fault> {
        let items: Vec<&RawValue> = serde_json::from_str(json).map_err(|_| unexpected("an array", json))?;
        let mut out = Vec::new();
        let mut packed = Vec::new();
        for (index, item) in items.into_iter().enumerate() {
            let bytes = self.value(field, item.get(), depth).map_err(|fault| fault.in_item(index))?;
            match is_packed {
                true => packed.extend(bytes),
                false => put(field.number, field.wire_type, &bytes, &mut out),
            }
        }
        if !packed.is_empty() {
            put(field.number, WireType::LengthDelimited, &packed, &mut out);
        }
        Ok(out)
    }

    fn map(&mut self, field: &Field, entry: &Message, json: &str, depth: usize) -> Result<Vec<u8>, Fault> {
        let mut entries = BTreeMap::new();
        for (name, json) in object(json)? {
            let (key, bytes) =
                self.entry(entry, &name, json, depth).map_err(|fault| fault.in_field(&name))?;
            if entries.insert(key, bytes).is_some() {
                return Err(given_twice(&name));
            }
        }
        Ok(entries.values().flat_map(|bytes| with_key(field, bytes)).collect())
    }

    fn entry(
        &mut self,
        entry: &Message,
        name: &str,
        json: &str,
        depth: usize,
    ) -> Result<(Key, Vec<u8>), Fault> {
        check_depth(depth)?;
        let of_key = &entry.fields[0];
        let of_value = &entry.fields[1];
        let key = if of_key.kind == Kind::String { name.into() } else { scalars::parse(of_key, name)? };
        let value = self.value(of_value, json, depth)?;
        // Google's libraries write both fields of an entry, even with their default values.
        let mut out = Vec::new();
        put(of_key.number, of_key.wire_type, &key, &mut out);
        put(of_value.number, of_value.wire_type, &value, &mut out);
        Ok((Key::of(of_key, &key)?, out))
    }

    fn any(&mut self, any: &Message, mut object: Members<'_>, depth: usize) -> Result<Vec<u8>, Fault> {
        let url = match object.remove(TYPE_URL) {
            Some(json) => {
                scalars::string(json).ok_or_else(|| unexpected("a URL", json).in_field(TYPE_URL))?
            }
            None if self.part == Part::Key && object.contains_key(UNKNOWN) => return Err(bytes_in_key()),
            None if object.is_empty() || object.contains_key(UNKNOWN) => {
                return self.members(any, object, depth);
            }
            None => return Err(Fault::new("it is missing").in_field(TYPE_URL)),
        };
        let content = match (object.get(UNKNOWN), self.types.at_url(&url)) {
            (_, None) if self.part == Part::Key => return Err(unknown_type_in_key(&url)),
            (Some(_), _) if object.len() == 1 && self.part == Part::Key => return Err(bytes_in_key()),
            (Some(json), _) if object.len() == 1 => unknown_bytes(json)?,
            (_, Some(inner)) => self.content_of_any(inner, object, depth + 1)?,
            (_, None) => {
                let why = format!("the schema and its imports have no message {:?}", shortened(&url, 200));
                return Err(Fault::new(why).in_field(TYPE_URL));
            }
        };
        Ok([with_key(&any.fields[0], url.as_bytes()), with_key(&any.fields[1], &content)].concat())
    }

    fn content_of_any(
        &mut self,
        inner: &Message,
        object: Members<'_>,
        depth: usize,
    ) -> Result<Vec<u8>, Fault> {
        check_depth(depth)?;
        if inner.form.is_ordinary() || (inner.form == Form::Empty && object.is_empty()) {
            return self.members(inner, object, depth);
        }
        match object.get("value") {
            Some(json) if object.len() == 1 => {
                self.message(inner, json, depth).map_err(|fault| fault.in_field("value"))
            }
            _ => Err(Fault::new(format!("expected exactly the members {TYPE_URL} and value"))),
        }
    }
}

fn object(json: &str) -> Result<Members<'_>, Fault> {
    if json.starts_with('{') { members(json) } else { Err(unexpected("an object", json)) }
}

fn check_depth(depth: usize) -> Result<(), Fault> {
    if depth < MAX_DEPTH { Ok(()) } else { Err(Fault::too_deep()) }
}

/// Without its type, the content of an `Any` cannot get the one form that equal keys need.
fn unknown_type_in_key(url: &str) -> Fault {
    Fault::new(format!(
        "an Any in a key needs its type {:?}, or equal keys could differ; import the type in the key's schema, or, \
         if the topic has keys already, send their bytes without encoding",
        shortened(url, 100)
    ))
}

fn bytes_in_key() -> Fault {
    Fault::new(
        "an Any in a key must fit its type, or equal keys could differ; give the fields of that type, or send the \
         key's bytes without encoding",
    )
}

fn given_twice(name: &str) -> Fault {
    Fault::new("it is given twice").in_field(name)
}

/// The JSON of an object's members, by the places of their fields.
fn by_place<'j>(message: &Message, object: &Members<'j>) -> Result<BTreeMap<usize, &'j str>, Fault> {
    let mut given = BTreeMap::new();
    for (name, json) in object {
        let place = match message.places.get(name) {
            Some(Some(place)) => *place,
            Some(None) => {
                return Err(Fault::new(
                    "several fields have this name in JSON; use the other name of the field",
                )
                .in_field(name));
            }
            None => return Err(Fault::new("the schema has no such field").in_field(name)),
        };
        if given.insert(place, *json).is_some() {
            return Err(given_twice(&message.fields[place].name));
        }
    }
    Ok(given)
}

fn check_oneofs<'f>(given: impl Iterator<Item = &'f Field>) -> Result<(), Fault> {
    let mut chosen = BTreeMap::new();
    for field in given {
        if let Some(other) = field.oneof.and_then(|oneof| chosen.insert(oneof, &field.name)) {
            return Err(Fault::new(format!("its oneof already has the field {other}")).in_field(&field.name));
        }
    }
    Ok(())
}

fn unknown_bytes(json: &str) -> Result<Vec<u8>, Fault> {
    scalars::from_base64(json).ok_or_else(|| unexpected("bytes in base64", json).in_field(UNKNOWN))
}

/// One value as a field. Empty if a reader assumes this value anyway.
fn with_key(field: &Field, bytes: &[u8]) -> Vec<u8> {
    let mut out = Vec::new();
    if field.shape != Shape::Implicit || bytes != default_of(field) {
        put(field.number, field.wire_type, bytes, &mut out);
    }
    out
}

fn time(message: &Message, form: Time, json: &str) -> Option<Vec<u8>> {
    let mut out = Vec::new();
    for (field, number) in message.fields.iter().zip(form.numbers(&scalars::string(json)?)?) {
        out.extend(with_key(field, &scalars::integer_bytes(field, number)?));
    }
    Some(out)
}

fn field_mask(message: &Message, json: &str) -> Option<Vec<u8>> {
    let text = scalars::string(json)?;
    Some(mask_paths(&text)?.flat_map(|path| with_key(&message.fields[0], path.as_bytes())).collect())
}
